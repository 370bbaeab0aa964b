// Whether a trouble that is met again and again is worth another line in the log.
#pragma once

#include <string>
#include <string_view>

namespace maintenance {

// One thread.
class News {
 public:
  // Whether `trouble`, empty for none, is another one than the last time. Figures, names that begin
  // with one (of objects) and what a server numbers its answers with make no other trouble of it.
  bool Is(std::string_view trouble);

 private:
  std::string last_;
};

}  // namespace maintenance
