#include "base/metrics.h"

#include <gtest/gtest.h>
#include <prometheus/text_serializer.h>

#include <limits>

namespace base {
namespace {

TEST(Metrics, WritesThePageOfTheLibrarysSerializer) {
  using Limits = std::numeric_limits<double>;
  const std::vector<double> bounds = Metrics::Exponential(0.0001, 2, 20);
  for (const MetricLabels& labels : {MetricLabels(), MetricLabels{{"a", "x\n\"\\"}, {"b", ""}}}) {
    for (const double value :
         {0.0, 7.0, -7.0, 0.1, 1.0 / 3, 1e-7, 1e15, 1e16, 1.8446744073709552e19, Limits::infinity(),
          -Limits::infinity(), Limits::quiet_NaN()}) {
      Metrics metrics;
      metrics.Counter("c", "A counter.", labels).Increment(value);
      metrics.Gauge("g", "", labels).Set(value);
      metrics.Histogram("h", "A histogram.", bounds, labels).Observe(value);

      prometheus::Registry plain;
      prometheus::BuildCounter()
          .Name("c")
          .Help("A counter.")
          .Register(plain)
          .Add(labels)
          .Increment(value);
      prometheus::BuildGauge().Name("g").Register(plain).Add(labels).Set(value);
      prometheus::BuildHistogram()
          .Name("h")
          .Help("A histogram.")
          .Register(plain)
          .Add(labels, bounds)
          .Observe(value);
      EXPECT_EQ(metrics.Scrape(), prometheus::TextSerializer().Serialize(plain.Collect()));
    }
  }
}

}  // namespace
}  // namespace base
