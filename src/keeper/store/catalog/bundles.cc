#include "catalog/bundles.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <charconv>
#include <iterator>
#include <tuple>

#include "catalog/bundle_order.h"
#include "catalog/coverage.h"
#include "catalog/timetable.h"

namespace catalog {
namespace {

Time DateOfBundle(const Object& bundle) { return SeenOf(bundle).to; }

bool KeysAreRecorded(const Object& bundle) { return !bundle.encryptions->empty(); }

std::vector<std::string> LostPrograms(const Object& bundle, const Object& before) {
  std::vector<std::string> lost;
  if (bundle.programs->empty()) return lost;
  std::ranges::set_difference(*before.programs, *bundle.programs, std::back_inserter(lost));
  std::erase(lost, kNoProgram);
  return lost;
}

std::string LossText(const Object& bundle, const Object& before) {
  const std::vector<std::string> lost = LostPrograms(bundle, before);
  return lost.empty() ? fmt::format("it has {} of {} files", bundle.key_count, before.key_count)
                      : fmt::format("it lacks the files that start {}", fmt::join(lost, ", "));
}

// Whether a new writer is an earlier one with a new state directory, as each run of a CronJob is.
bool TakesPlaceOf(const Object& first, const HostBundles& earlier) {
  const Object& last = *earlier.all.back();
  const bool lost_program =
      !first.programs->contains(std::string(kNoProgram)) && !LostPrograms(first, last).empty();
  return !first.host->empty() && *first.host == *last.host &&
         PlaceInOrder(last) <= PlaceInOrder(first) &&
         (first.plain_sha256 == last.plain_sha256 || !first.strain.empty() || lost_program ||
          !earlier.Whole(&last));
}

// Judges it by the last whole one.
void AppendBundle(const Object* bundle, HostBundles* host) {
  const Object* const whole = host->last_whole;
  if (!bundle->strain.empty()) {
    host->incomplete[bundle] =
        bundle->strain +
        "; put the files back, or correct `bundle.paths` and the mounts of the keeper's pod";
  } else if (whole != nullptr && bundle->note.empty() && HasShrunk(*bundle, *whole)) {
    host->incomplete[bundle] =
        fmt::format("{}; put them back, or if that is intended, `annotate` {} with the reason",
                    LossText(*bundle, *whole), bundle->name);
  } else {
    host->last_whole = bundle;
  }
  host->all.push_back(bundle);
}

// The last of the bundles that `serves` and is dated up to `at`; else the first after it.
const Object* NearestBundle(const HostBundles& host, Time at, const Dating& date_of,
                            const std::function<bool(const Object*)>& serves) {
  const Object* before = nullptr;
  const Object* after = nullptr;
  for (const Object* bundle : host.all) {
    if (!serves(bundle)) continue;
    if (date_of(*bundle) <= at) {
      before = bundle;
    } else if (after == nullptr) {
      after = bundle;
    }
  }
  return before != nullptr ? before : after;
}

}  // namespace

uint64_t NumberOfBundle(const Object& bundle) {
  const std::string& name = bundle.FirstName();
  const size_t at = name.rfind("Z-");
  uint64_t number = 0;
  if (at != std::string::npos) std::from_chars(&name[at + 2], name.data() + name.size(), number);
  return number;
}

KeyNames KeysNotIn(const Object& bundle, KeyNames needed) {
  // A key's name may have colons, at the first of which a value's prefix may have been cut.
  std::erase_if(needed, [&](const std::string& prefix) {
    return std::ranges::any_of(*bundle.encryptions, [&](const std::string& key) {
      return key.starts_with(prefix) || prefix.starts_with(key);
    });
  });
  return needed;
}

bool HasShrunk(const Object& bundle, const Object& before) {
  return !LostPrograms(bundle, before).empty() ||
         (KeysAreRecorded(bundle) && 2 * bundle.key_count < before.key_count);
}

std::vector<HostBundles> BundlesByHost(const Inventory& inventory) {
  std::map<std::string, HostBundles> by_writer;
  for (const Object& object : inventory.objects) {
    if (object.kind != Kind::kBundle || !Usable(object)) continue;
    by_writer[*object.writer].all.push_back(&object);
  }
  const auto order = [&](const Object* bundle) {
    const uint64_t number = NumberOfBundle(*bundle);
    const auto timeline = number >= kBundleNumberMin
                              ? inventory.timelines.end()
                              : std::ranges::find(inventory.timelines, bundle->timeline);
    return std::tuple(timeline - inventory.timelines.begin(), number, DateOfBundle(*bundle));
  };
  std::vector<HostBundles> writers;
  for (auto& [id, writer] : by_writer) {
    std::ranges::stable_sort(writer.all, {}, order);
    writers.push_back(std::move(writer));
  }
  std::ranges::stable_sort(writers, {},
                           [](const HostBundles& one) { return PlaceInOrder(*one.all.front()); });

  std::vector<HostBundles> hosts;
  for (const HostBundles& writer : writers) {
    HostBundles* host = nullptr;
    for (HostBundles& earlier : hosts) {
      if (!TakesPlaceOf(*writer.all.front(), earlier)) continue;
      if (host == nullptr || PlaceInOrder(*earlier.all.back()) > PlaceInOrder(*host->all.back()))
        host = &earlier;
    }
    if (host == nullptr) host = &hosts.emplace_back();
    for (const Object* bundle : writer.all) AppendBundle(bundle, host);
  }
  return hosts;
}

std::set<const Object*> BundlesFor(const HostBundles& host, const KeyNames& keys, Time at,
                                   const Dating& date_of) {
  std::set<const Object*> needed;
  const auto take = [&](const std::function<bool(const Object*)>& serves) {
    const Object* const nearest = NearestBundle(host, at, date_of, serves);
    if (nearest != nullptr) needed.insert(nearest);
    return nearest != nullptr;
  };
  const auto decrypts = [&](const Object* bundle) { return KeysNotIn(*bundle, keys).empty(); };
  take([](const Object*) { return true; });
  take([&](const Object* bundle) { return host.Whole(bundle); });
  if (take([&](const Object* bundle) { return host.Whole(bundle) && decrypts(bundle); })) {
    return needed;
  }
  if (take(decrypts)) return needed;

  for (const std::string& key : keys) {
    take([&](const Object* bundle) { return KeysNotIn(*bundle, {key}).empty(); });
  }
  // Any bundle of an earlier release may be the only one with these keys.
  std::set<std::string> contents;
  for (const Object* bundle : host.all) {
    if (!KeysAreRecorded(*bundle) && contents.insert(bundle->plain_sha256).second) {
      needed.insert(bundle);
    }
  }
  return needed;
}

std::vector<const Object*> BundlesToTry(const HostBundles& host, const KeyNames& keys,
                                        std::optional<Time> replayed_to) {
  const Object* const in_force =
      replayed_to.has_value()
          ? NearestBundle(host, *replayed_to, DateOfBundle, [](const Object*) { return true; })
          : nullptr;
  const auto rank = [&](const Object* bundle) {
    const auto lacks = [&](const KeyNames& names) {
      return KeysAreRecorded(*bundle) && !KeysNotIn(*bundle, names).empty();
    };
    const bool lacks_any = lacks(keys);
    return std::tuple(lacks_any, !lacks_any && in_force != nullptr && lacks(*in_force->encryptions),
                      !host.Whole(bundle));
  };
  std::vector<const Object*> bundles(host.all.rbegin(), host.all.rend());
  std::ranges::stable_sort(bundles, {}, rank);
  return bundles;
}

std::vector<Risk> BundleRisks(const Inventory& inventory, const Object* snapshot, Time every,
                              Time now) {
  const std::vector<HostBundles> hosts = BundlesByHost(inventory);
  KeyNames lacking = snapshot == nullptr ? KeyNames() : *snapshot->encryptions;
  Time newest{0};
  for (const HostBundles& host : hosts) {
    newest = std::max(newest, DateOfBundle(*host.all.back()));
    if (!KeysAreRecorded(*host.all.back())) lacking.clear();
    for (const Object* bundle : host.all) lacking = KeysNotIn(*bundle, std::move(lacking));
  }

  std::vector<Risk> risks;
  for (const HostBundles& host : hosts) {
    const Object* const last = host.all.back();
    if (newest - DateOfBundle(*last) > 2 * every) continue;
    if (last->renew_by_seconds > 0 &&
        std::cmp_less_equal(last->renew_by_seconds, now / std::chrono::seconds(1))) {
      risks.push_back({RiskKind::kBundleExpires,
                       fmt::format("a certificate of host {} has expired or is about to, and a "
                                   "recovery could not renew it",
                                   *last->host),
                       "renew what `bundle check` names; then, on that host, run",
                       {Remedy::kTakeBundle}});
    }
    if (host.Whole(last)) continue;
    risks.push_back({RiskKind::kBundleIncomplete,
                     fmt::format("the newest bundle of host {} is incomplete", *last->host),
                     host.incomplete.at(last) + "; then, on that host, run",
                     {Remedy::kTakeBundle}});
  }
  if (!lacking.empty()) {
    risks.push_back(
        {RiskKind::kBundleLacksKey,
         fmt::format("no bundle has the key for values that begin with `{}`", *lacking.begin()),
         "add the encryption configuration to `bundle.paths`, and run",
         {Remedy::kTakeBundle}});
  }
  return risks;
}

}  // namespace catalog
