// Keeps HTTP/1.1 connections open between requests, which saves their handshakes. Blocks, so never
// for a loop. Thread-safe.
#pragma once

#include <deque>
#include <memory>
#include <mutex>
#include <string>

#include "net/http_client.h"

namespace net {

class HttpPool {
 public:
  // The references outlive the pool.
  HttpPool(const HttpClientOptions& options, const Interrupt& interrupt)
      : options_(options), interrupt_(interrupt) {}

  // As FetchOnce, but `request` must be idempotent: it is sent again if a kept connection turns out
  // to be closed.
  absl::StatusOr<HttpAnswer> Fetch(const base::Url& url, const HttpRequest& request,
                                   base::Duration timeout, size_t body_bytes_max);

 private:
  struct Idle {
    std::string url;
    base::Duration since{};
    std::unique_ptr<HttpClient> client;
  };

  // Null if there is none.
  std::unique_ptr<HttpClient> Take(const std::string& url);
  void Keep(std::string url, std::unique_ptr<HttpClient> client);

  const HttpClientOptions& options_;
  const Interrupt& interrupt_;
  std::mutex mutex_;
  std::deque<Idle> idle_;  // guarded by mutex_; the oldest first
};

}  // namespace net
