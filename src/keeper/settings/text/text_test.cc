#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <chrono>
#include <cstdio>
#include <string>
#include <utility>

#include "base/status.h"
#include "base/time_text.h"
#include "text/escape.h"
#include "text/format.h"
#include "text/times.h"

namespace text {
namespace {

using std::chrono::hours;
using std::chrono::seconds;
using testing::HasSubstr;

base::Duration Utc(const char* time) { return *base::ParseRfc3339(time); }

// Central Europe in 2026.
seconds Berlin(seconds time) {
  return hours(time >= Utc("2026-03-29T01:00:00Z") && time < Utc("2026-10-25T01:00:00Z") ? 2 : 1);
}

std::string Read(const std::string& typed) {
  const auto time = ParseTime(typed, Utc("2026-12-25T20:00:00Z"), Berlin);
  return time.ok() ? base::Rfc3339(*time, 1) : std::string(base::Message(time.status()));
}

TEST(Counted, AgreesWithItsNumber) {
  EXPECT_EQ(Counted(0, "key"), "0 keys");
  EXPECT_EQ(Counted(1, "copy", "copies"), "1 copy");
  EXPECT_EQ(Counted(1200, "copy", "copies"), "1,200 copies");
}

TEST(Escape, LeavesNothingThatATerminalObeys) {
  EXPECT_EQ(Escape("/a\x1b[2J\n\t\x7f\xff"), R"(/a\x1b[2J\n\t\x7f\xff)");
  EXPECT_EQ(Escape("\xc2\x9b"), R"(\xc2\x9b)");
  EXPECT_EQ(Escape("/größe/日本 \\n"), "/größe/日本 \\n");
  EXPECT_EQ(EscapeLines("a\r\nb\n"), "a\\r\nb\n");
  EXPECT_EQ(EscapeJson("[\n\"\xc2\x9b\x7fö\"]"), "[\n\"\\u009b\\u007fö\"]");
}

TEST(ShellQuote, BashReadsBackEveryByte) {
  std::string all;
  for (int byte = 1; byte < 256; ++byte) all += static_cast<char>(byte);
  for (const std::string& raw : {all, std::string("it's $HOME `id` \\ * ~ !"), std::string()}) {
    const std::string quoted = ShellQuote(raw);
    EXPECT_EQ(Escape(quoted), quoted);
    std::FILE* shell = ::popen(("bash -c " + ShellQuote("printf %s. " + quoted)).c_str(), "r");
    ASSERT_NE(shell, nullptr);
    std::string printed(1024, '\0');
    printed.resize(std::fread(printed.data(), 1, printed.size(), shell));
    EXPECT_EQ(::pclose(shell), 0);
    EXPECT_EQ(printed, raw + ".");
  }
  EXPECT_EQ(ShellQuote("m1=https://10.0.0.1:2380"), "m1=https://10.0.0.1:2380");
}

TEST(ParseTime, ReadsWhatPeopleType) {
  const std::pair<const char*, const char*> cases[] = {
      {"now", "2026-12-25T20:00:00.0Z"},
      {"2026-12-25T18:23:39.5+01:00", "2026-12-25T17:23:39.5Z"},
      {"2026-12-25 18:23", "2026-12-25T17:23:00.0Z"},
      {"2026-07-01 18:23", "2026-07-01T16:23:00.0Z"},
      {"2026-12-25", "2026-12-24T23:00:00.0Z"},
      {"18:23", "2026-12-25T17:23:00.0Z"},
      {"23:50", "2026-12-24T22:50:00.0Z"},
      {" 8:23:01 UTC\n", "2026-12-25T08:23:01.0Z"},
      {"2026-12-25T18:23Z", "2026-12-25T18:23:00.0Z"},
      {"2026-12-25T18:23:39+0530", "2026-12-25T12:53:39.0Z"},
      {"2026-12-25 18:23:39 -0800 PST", "2026-12-26T02:23:39.0Z"},
      {"20261225T182339Z", "2026-12-25T18:23:39.0Z"},
      {"@1798223019.5", "2026-12-25T18:23:39.5Z"},
      {"yesterday 14:00", "2026-12-24T13:00:00.0Z"},
      {"Yesterday", "2026-12-23T23:00:00.0Z"},
      {"today 23:30Z", "2026-12-25T23:30:00.0Z"},
      {"today 1:00 +05:00", "2026-12-25T20:00:00.0Z"},
      {"tuesday", "2026-12-21T23:00:00.0Z"},
      {"sat 9:00", "2026-12-19T08:00:00.0Z"},
      {"friday 20:59", "2026-12-25T19:59:00.0Z"},
      {"friday 21:01", "2026-12-18T20:01:00.0Z"},
      {"10m ago", "2026-12-25T19:50:00.0Z"},
      {"10 minutes ago", "2026-12-25T19:50:00.0Z"},
      {"1h30m ago", "2026-12-25T18:30:00.0Z"},
      {"1 day, 1.5 hours ago", "2026-12-24T18:30:00.0Z"}};
  for (const auto& [typed, meant] : cases) EXPECT_EQ(Read(typed), meant) << typed;
}

TEST(ParseTime, RefusesWhatItWouldHaveToGuess) {
  for (const char* typed : {"", "z", "ago", "tomorrow", "tueday", "yesterday 2026-12-24",
                            "monday 24:30", "1 month ago", "5ms ago", "10 ago", "25:00",
                            "999999999d ago", "2026-02-30", "18:23 CET", "@99999999999"}) {
    EXPECT_THAT(Read(typed), HasSubstr("invalid time")) << typed;
  }
  EXPECT_THAT(Read("2026-03-29 02:30"), HasSubstr("skipped"));
  EXPECT_THAT(Read("2026-10-25 02:30"), HasSubstr("twice; add +02:00 or +01:00"));
}

TEST(TimeWithZone, ShowsLocalTimeAndUtc) {
  EXPECT_EQ(TimeWithZone(Utc("2026-12-25T23:30:00Z"), Berlin),
            "2026-12-26 00:30:00 +01:00 (2026-12-25T23:30:00Z)");
}

TEST(ParseRevision, NamesTheAmbiguityOfDigitsFromABackupsName) {
  EXPECT_EQ(*ParseRevision("17"), 17);
  EXPECT_EQ(*ParseRevision("0000000000000007"), 7);
  EXPECT_EQ(*ParseRevision("18:23"), std::nullopt);
  EXPECT_THAT(std::string(base::Message(ParseRevision("0000000000000017").status())),
              HasSubstr("write 23 for that one, or 17"));
  EXPECT_THAT(std::string(base::Message(ParseRevision("00000000000000ff").status())),
              HasSubstr("write 255"));
}

TEST(ParseNamedRevision, TellsADigestFromOtherUsesOfTheAtSign) {
  EXPECT_EQ(ParseNamedRevision("17")->value().digest, 0);
  EXPECT_EQ(ParseNamedRevision("17@00000000000000ff")->value().revision, 17);
  EXPECT_EQ(ParseNamedRevision("17@00000000000000ff")->value().digest, 255);
  for (const char* other : {"@1798223019", "@1234567890123456", "rolebinding/ann@example.com"})
    EXPECT_FALSE(ParseNamedRevision(other)->has_value()) << other;
  for (const char* bad : {"17@", "17@ff", "17@0000000000000000", "17@00000000000000ff@"})
    EXPECT_FALSE(ParseNamedRevision(bad).ok()) << bad;
}

}  // namespace
}  // namespace text
