// The end of each precompiled header.
#pragma once

#include <chrono>

// <chrono> includes <format>, whose formatter GCC then instantiates in every unit, at a second
// each. The library has a copy, and makes these same declarations itself for C++20.
#if _GLIBCXX_RELEASE == 16
namespace std::__format {
extern template _Sink_iter<char> __do_vformat_to<char, 1>(_Sink_iter<char>, string_view,
                                                          format_context&);
extern template _Sink_iter<wchar_t> __do_vformat_to<wchar_t, 1>(_Sink_iter<wchar_t>, wstring_view,
                                                                wformat_context&);
}  // namespace std::__format
#endif
