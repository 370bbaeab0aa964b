#include "base/metrics.h"

#include <fmt/format.h>
#include <prometheus/metric_family.h>

#include <cmath>
#include <cstdint>
#include <initializer_list>
#include <iterator>
#include <string_view>
#include <utility>

#include "base/check.h"

namespace base {
namespace {

// Writes what prometheus::TextSerializer does, which spends most of a scrape in iostreams.
class MetricsPage {
 public:
  void Add(const prometheus::MetricFamily& family) {
    using Type = prometheus::MetricType;
    const bool is_counter = family.type == Type::Counter;
    const bool is_histogram = family.type == Type::Histogram;
    CHECK(is_counter || is_histogram || family.type == Type::Gauge);
    const std::string_view type = is_counter ? "counter" : is_histogram ? "histogram" : "gauge";
    if (!family.help.empty()) Append({"# HELP ", family.name, " ", family.help, "\n"});
    Append({"# TYPE ", family.name, " ", type, "\n"});
    for (const prometheus::ClientMetric& metric : family.metric) {
      SetLabels(metric);
      if (is_histogram) {
        AddHistogram(family.name, metric.histogram);
      } else {
        AddLine(family.name, "", is_counter ? metric.counter.value : metric.gauge.value);
      }
    }
  }

  std::string Take() { return std::move(text_); }

 private:
  void Append(std::initializer_list<std::string_view> pieces) {
    for (const std::string_view piece : pieces) text_ += piece;
  }

  void AppendNumber(double number) {
    constexpr double kPlainIntegerMax = 1e15;
    if (std::isnan(number)) {
      text_ += "Nan";
    } else if (std::isinf(number)) {
      text_ += number < 0 ? "-Inf" : "+Inf";
    } else if (std::abs(number) < kPlainIntegerMax && number == std::trunc(number)) {
      text_ += fmt::format_int(static_cast<int64_t>(number)).c_str();
    } else {
      fmt::format_to(std::back_inserter(text_), "{:.16g}", number);
    }
  }

  void SetLabels(const prometheus::ClientMetric& metric) {
    const auto needs_escape = [](char c) { return c == '\n' || c == '\\' || c == '"'; };
    labels_.clear();
    for (const auto& label : metric.label) {
      if (!labels_.empty()) labels_ += ',';
      labels_.append(label.name).append("=\"");
      for (const char c : label.value) {
        if (needs_escape(c)) labels_ += '\\';
        labels_ += c == '\n' ? 'n' : c;
      }
      labels_ += '"';
    }
  }

  void AddLine(std::string_view name, std::string_view suffix, double value) {
    if (labels_.empty()) {
      Append({name, suffix, " "});
    } else {
      Append({name, suffix, "{", labels_, "} "});
    }
    AppendNumber(value);
    text_ += '\n';
  }

  // The last bucket of a prometheus::Histogram is that of +Inf.
  void AddHistogram(std::string_view name, const prometheus::ClientMetric::Histogram& histogram) {
    AddLine(name, "_count", static_cast<double>(histogram.sample_count));
    AddLine(name, "_sum", histogram.sample_sum);
    for (const auto& bucket : histogram.bucket) {
      Append({name, "_bucket{", labels_, labels_.empty() ? "le=\"" : ",le=\""});
      AppendNumber(bucket.upper_bound);
      Append({"\"} ", fmt::format_int(bucket.cumulative_count).c_str(), "\n"});
    }
  }

  std::string text_;
  std::string labels_;  // of the series at hand
};

}  // namespace

// "Merge": asking again for a family by name gives the same family, so labelled children may be
// made anywhere.
Metrics::Metrics()
    : registry_(
          std::make_shared<prometheus::Registry>(prometheus::Registry::InsertBehavior::Merge)) {}

prometheus::Counter& Metrics::Counter(const std::string& name, const std::string& help,
                                      const MetricLabels& labels) {
  return prometheus::BuildCounter().Name(name).Help(help).Register(*registry_).Add(labels);
}

prometheus::Gauge& Metrics::Gauge(const std::string& name, const std::string& help,
                                  const MetricLabels& labels) {
  return prometheus::BuildGauge().Name(name).Help(help).Register(*registry_).Add(labels);
}

prometheus::Histogram& Metrics::Histogram(const std::string& name, const std::string& help,
                                          const std::vector<double>& buckets,
                                          const MetricLabels& labels) {
  return prometheus::BuildHistogram()
      .Name(name)
      .Help(help)
      .Register(*registry_)
      .Add(labels, buckets);
}

void Metrics::OnScrape(std::function<void()> collect) {
  const std::lock_guard lock(mutex_);
  collectors_.push_back(std::move(collect));
}

std::string Metrics::Scrape() {
  {
    const std::lock_guard lock(mutex_);
    for (const auto& collect : collectors_) collect();
  }
  MetricsPage page;
  for (const prometheus::MetricFamily& family : registry_->Collect()) page.Add(family);
  return page.Take();
}

std::vector<double> Metrics::Exponential(double start, double factor, int count) {
  std::vector<double> bounds;
  double bound = start;
  for (int i = 0; i < count; ++i, bound *= factor) bounds.push_back(bound);
  return bounds;
}

}  // namespace base
