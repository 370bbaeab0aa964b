#include "base/cpus.h"

#include <sched.h>

#include <algorithm>
#include <array>
#include <cmath>
#include <cstdint>
#include <cstdlib>
#include <sstream>

#include "base/go_text.h"

namespace base {
namespace {

std::optional<double> QuotaAt(const std::string& dir, bool v2, FileReader read) {
  std::istringstream numbers(v2 ? read(dir + "/cpu.max")
                                : read(dir + "/cpu.cfs_quota_us") + " " +
                                      read(dir + "/cpu.cfs_period_us"));
  int64_t quota_us = 0;  // "max" or -1 without a quota
  int64_t period_us = 0;
  if (!(numbers >> quota_us >> period_us) || quota_us <= 0 || period_us <= 0) return std::nullopt;
  return static_cast<double>(quota_us) / static_cast<double>(period_us);
}

unsigned CpusOfAffinity() {
  std::array<cpu_set_t, 8> mask{};  // the kernel refuses one that is too small for the host
  if (::sched_getaffinity(0, sizeof mask, mask.data()) != 0) return 1;
  return static_cast<unsigned>(CPU_COUNT_S(sizeof mask, mask.data()));
}

double WantedCpus() {
  const char* variable = std::getenv("GOMAXPROCS");
  const int64_t given = ParseGoInt(variable == nullptr ? "" : variable).value_or(0);
  if (given > 0) return static_cast<double>(given);
  const std::optional<double> quota = CgroupCpuQuota(ReadOrEmpty);
  return std::min<double>(CpusOfAffinity(), std::ceil(quota.value_or(kCpusMax)));
}

}  // namespace

std::optional<double> CgroupCpuQuota(FileReader read) { return CgroupLimit("cpu", QuotaAt, read); }

unsigned UsableCpus() {
  static const auto cpus = static_cast<unsigned>(std::clamp<double>(WantedCpus(), 1, kCpusMax));
  return cpus;
}

}  // namespace base
