// A value that many objects have alike, such as their recipients or the stores that hold them: its
// copies are one instance, which takes as much room as a pointer in each. Reads like the value
// itself; whoever changes one gets an instance of its own. A value belongs to one thread at a time;
// copies of it may be used and destroyed on others.
#pragma once

#include <fmt/format.h>

#include <atomic>
#include <concepts>
#include <initializer_list>
#include <string>
#include <string_view>
#include <type_traits>
#include <unordered_set>
#include <utility>

#include "absl/hash/hash.h"

namespace catalog {

template <typename T>
class Shared {
 public:
  using value_type = typename T::value_type;
  using const_iterator = typename T::const_iterator;

  Shared() = default;  // as T()
  // Implicit: it stands where a T could.
  template <typename U>
  requires(std::convertible_to<U, T> && !std::same_as<std::remove_cvref_t<U>, Shared>)
      Shared(U&& value)  // NOLINT(bugprone-forwarding-reference-overload): it is constrained
      : Shared(T(std::forward<U>(value)), Made()) {}
  Shared(std::initializer_list<value_type> values) requires(!std::same_as<T, std::string>)
      : Shared(T(values), Made()) {}
  Shared(const Shared& other) : instance_(other.instance_) {
    if (instance_ != nullptr) instance_->owners.fetch_add(1, std::memory_order_relaxed);
  }
  Shared(Shared&& other) noexcept : instance_(std::exchange(other.instance_, nullptr)) {}
  Shared& operator=(Shared other) noexcept {
    std::swap(instance_, other.instance_);
    return *this;
  }
  ~Shared() { clear(); }

  const T& operator*() const {
    static const T nothing;
    return instance_ == nullptr ? nothing : instance_->value;
  }
  const T* operator->() const { return &**this; }
  operator const T&() const { return **this; }
  operator std::string_view() const requires std::same_as<T, std::string> { return **this; }

  bool empty() const { return instance_ == nullptr; }
  size_t size() const { return (*this)->size(); }
  const_iterator begin() const { return (*this)->begin(); }
  const_iterator end() const { return (*this)->end(); }
  template <typename Key>
  bool contains(const Key& key) const {
    return (*this)->contains(key);
  }

  template <typename... Args>
  void insert(Args&&... args) {
    T changed = **this;
    changed.insert(std::forward<Args>(args)...);
    *this = std::move(changed);
  }
  template <typename Key>
  void erase(const Key& key) {
    T changed = **this;
    changed.erase(key);
    *this = std::move(changed);
  }
  void clear() {
    Instance* last = std::exchange(instance_, nullptr);
    if (last != nullptr && last->owners.fetch_sub(1, std::memory_order_acq_rel) == 1) delete last;
  }

  friend bool operator==(const Shared& a, const Shared& b) {
    return a.instance_ == b.instance_ || *a == *b;
  }
  template <typename U>
  requires(!std::same_as<U, Shared>) friend bool operator==(const Shared& a, const U& b) {
    return *a == b;
  }

 private:
  struct Made {};
  // Not std::shared_ptr, which takes two pointers in each of millions of objects.
  struct Instance {
    explicit Instance(T&& of) : value(std::move(of)) {}
    const T value;
    std::atomic<size_t> owners = 1;
  };
  Shared(T&& value, Made) : instance_(value.empty() ? nullptr : new Instance(std::move(value))) {}

  Instance* instance_ = nullptr;  // none when empty
};

// Makes equal values one. It keeps what it has met until it is destroyed.
template <typename T>
class SharedPool {
 public:
  void Join(Shared<T>* value) {
    if (!value->empty()) *value = *met_.insert(*value).first;
  }

 private:
  struct Hash {
    size_t operator()(const Shared<T>& value) const { return absl::Hash<T>()(*value); }
  };
  std::unordered_set<Shared<T>, Hash> met_;
};

}  // namespace catalog

// Since version 10, fmt does not use implicit conversions.
template <>
struct fmt::formatter<catalog::Shared<std::string>> : formatter<std::string_view> {
  auto format(const catalog::Shared<std::string>& text, format_context& context) const {
    return formatter<std::string_view>::format(*text, context);
  }
};
