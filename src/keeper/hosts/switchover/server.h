// Through the API, Engram 0.4.0 and etcd 3.7.3 both call themselves "3.7.3". Only the metrics, the
// output of --version and an image's tag tell them apart, and this reads those three. Pure
// functions, thread-safe.
#pragma once

#include <compare>
#include <optional>
#include <string>
#include <string_view>

namespace switchover {

struct Version {
  unsigned first = 0, second = 0, patch = 0;

  // Without the patch. Members agree on the lowest of these, and none opens data of a higher one.
  Version Series() const { return {first, second, 0}; }
  std::string SeriesText() const;  // "3.6"
  friend auto operator<=>(const Version&, const Version&) = default;
};
// Of "3.6.5", "v3.6.5" and "3.6.5-0". All zero if the text begins with none.
Version VersionOf(std::string_view text);

inline constexpr Version kOldestSeries{3, 6, 0};
inline constexpr Version kOldestVersion{3, 6, 5};  // beside which Engram runs
inline constexpr Version kEngramSeries{3, 7, 0};

struct Server {
  std::string engram;  // its release, "0.4.0"; empty: it is etcd
  std::string etcd;    // the version that clients see, "3.7.3"

  Version Series() const { return VersionOf(etcd).Series(); }
  // An image's tag need not have etcd's patch version, so that is not compared.
  bool IsLike(const Server& other) const {
    return engram == other.engram && Series() == other.Series();
  }
  std::string Text() const;  // "Engram 0.4.0", "etcd 3.6.5"
};
// Nothing if the text is of neither server.
std::optional<Server> ServerOfMetrics(std::string_view page);
std::optional<Server> ServerOfVersionOutput(std::string_view output);

// The only form that kubeadm can be told: REPOSITORY/etcd:TAG, with a version as the tag.
struct ImageName {
  std::string repository;
  std::string tag;  // with its "@sha256:...", if it has one
  Server server;

  std::string Text() const { return repository + "/etcd:" + tag; }
};
std::optional<ImageName> ParseImageName(std::string_view name);

}  // namespace switchover
