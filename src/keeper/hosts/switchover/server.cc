#include "switchover/server.h"

#include <fmt/format.h>

#include <charconv>

namespace switchover {
namespace {

constexpr size_t kVersionBytesMax = 64;

// What follows `label`, up to one of `ends`. Empty if the label is not there.
std::string WordAfter(std::string_view text, std::string_view label, std::string_view ends) {
  const size_t at = text.find(label);
  if (at == std::string_view::npos) return "";
  const std::string_view rest = text.substr(at + label.size(), kVersionBytesMax);
  return std::string(rest.substr(0, rest.find_first_of(ends)));
}

std::optional<Server> IfKnown(Server server) {
  if (VersionOf(server.etcd) == Version()) return std::nullopt;
  return server;
}

}  // namespace

std::string Version::SeriesText() const { return fmt::format("{}.{}", first, second); }

Version VersionOf(std::string_view text) {
  if (text.starts_with('v')) text.remove_prefix(1);
  Version version;
  for (unsigned* const part : {&version.first, &version.second, &version.patch}) {
    const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), *part);
    if (error != std::errc()) return {};
    text.remove_prefix(static_cast<size_t>(end - text.data()));
    if (part == &version.patch) break;
    if (!text.starts_with('.')) return {};
    text.remove_prefix(1);
  }
  return version;
}

std::string Server::Text() const { return engram.empty() ? "etcd " + etcd : "Engram " + engram; }

std::optional<Server> ServerOfMetrics(std::string_view page) {
  return IfKnown({.engram = WordAfter(page, "\nengram_version{version=\"", "\""),
                  .etcd = WordAfter(page, "\netcd_server_version{server_version=\"", "\"")});
}

std::optional<Server> ServerOfVersionOutput(std::string_view output) {
  return IfKnown({.engram = WordAfter(output, "Go Version: none (Engram ", ")"),
                  .etcd = WordAfter(output, "etcd Version: ", "\r\n")});
}

std::optional<ImageName> ParseImageName(std::string_view name) {
  constexpr std::string_view kImage = "/etcd:";
  const size_t at = name.rfind(kImage);
  if (at == std::string_view::npos || at == 0) return std::nullopt;
  const std::string_view tag = name.substr(at + kImage.size());
  const Version version = VersionOf(tag);
  if (version == Version()) return std::nullopt;
  return ImageName{.repository = std::string(name.substr(0, at)),
                   .tag = std::string(tag),
                   .server = {.engram = WordAfter(tag, "-engram.", "@"),
                              .etcd = fmt::format("{}.{}", version.SeriesText(), version.patch)}};
}

}  // namespace switchover
