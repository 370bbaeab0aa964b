#include "repair/service.h"

#include <algorithm>
#include <string>
#include <utility>

#include "base/bytes.h"
#include "base/log.h"
#include "base/status.h"
#include "net/loop.h"
#include "repair/fingerprints.h"

namespace repair {
namespace {

using ExchangePtr = std::shared_ptr<net::HttpExchange>;

void RespondWithError(net::HttpExchange& exchange, int code, std::string_view text) {
  if (exchange.started()) return exchange.Abort();
  exchange.Respond(code, "text/plain; charset=utf-8", fmt::format("{}\n", text));
}

// Runs `work` on the worker, and then `done` with its value on the loop of the exchange.
template <typename Work, typename Done>
void OnWorker(api::TaskLane& worker, const ExchangePtr& exchange, Work work, Done done) {
  const bool posted = worker.Post([held = exchange, work = std::move(work),
                                   done = std::move(done)]() mutable {
    auto result = work();
    net::Loop& loop = held->loop();
    loop.Post([x = std::move(held), result = std::move(result), done = std::move(done)]() mutable {
      if (x->aborted()) return;
      if (!result.ok()) return RespondWithError(*x, 500, base::Message(result.status()));
      done(*std::move(result));
    });
  });
  if (!posted) RespondWithError(*exchange, 503, "too many repair requests");
}

// Sends an image of the db: the worker reads a piece whenever the connection has taken the last.
class DbResponse : public std::enable_shared_from_this<DbResponse> {
 public:
  DbResponse(api::TaskLane& worker, ExchangePtr exchange)
      : worker_(worker), exchange_(std::move(exchange)) {}

  void Start(mvcc::Backend& backend) {
    OnWorker(
        worker_, exchange_, [&backend] { return backend.Image(); },
        [self = shared_from_this()](std::unique_ptr<mvcc::BackendImage> image) {
          self->exchange_->AddHeader(kIndexHeader, base::IdToHex(image->consistent_index()));
          self->exchange_->AddHeader("Content-Length", std::to_string(image->size_bytes()));
          self->exchange_->Start(200);
          self->image_ = std::move(image);
          self->SendNextPiece();
        });
  }

 private:
  static constexpr uint64_t kPieceBytes = 1 << 20;

  void SendNextPiece() {
    if (offset_ == image_->size_bytes()) return exchange_->End();
    OnWorker(
        worker_, exchange_, [this] { return ReadPiece(); },
        [self = shared_from_this()](std::string piece) {
          self->exchange_->Write(std::move(piece));
          self->exchange_->NotifyWhenDrained(kPieceBytes, [self] { self->SendNextPiece(); });
        });
  }

  absl::StatusOr<std::string> ReadPiece() {
    std::string piece(std::min(kPieceBytes, image_->size_bytes() - offset_), '\0');
    RETURN_IF_ERROR(image_->Read(offset_, piece.data(), piece.size()));
    offset_ += piece.size();
    return piece;
  }

  api::TaskLane& worker_;
  const ExchangePtr exchange_;
  std::unique_ptr<mvcc::BackendImage> image_;
  uint64_t offset_ = 0;  // the worker's while it reads, the loop's in between
};

}  // namespace

void Service::OnRequest(std::shared_ptr<net::HttpExchange> exchange) {
  const std::string_view path = exchange->path();
  if (path != kStatePath && path != kDbPath) return next_.OnRequest(std::move(exchange));
  if (exchange->method() != "GET") return RespondWithError(*exchange, 405, "Method Not Allowed");

  // The same conditions as for a stream of raft messages.
  if (exchange->header("X-Etcd-Cluster-ID") != base::IdToHex(member_.cluster_id()))
    return RespondWithError(*exchange, 412, "cluster ID mismatch");
  uint64_t from = 0;
  if (!base::ParseHexId(exchange->header("X-Server-From"), &from) || from == member_.id() ||
      member_.membership()->Find(from) == nullptr) {
    return RespondWithError(*exchange, 403, "the sender is not a member of this cluster");
  }
  // Both ids are public, and the db has everything that auth protects.
  if (member_.auth().enabled() && !exchange->connection().verified_client_certificate)
    return RespondWithError(*exchange, 403, "with auth enabled, repair needs peer certificates");

  if (path == kStatePath) return SendState(exchange);
  LOG_INFO("sending the db to a member that is repairing itself",
           {"remote-peer-id", base::IdToHex(from)});
  std::make_shared<DbResponse>(worker_, std::move(exchange))->Start(member_.backend());
}

void Service::SendState(const std::shared_ptr<net::HttpExchange>& exchange) {
  const uint64_t index = member_.backend().consistent_index();
  OnWorker(
      worker_, exchange, [this] { return FingerprintsOf(*member_.backend().View()); },
      [exchange, index](const Fingerprints& fingerprints) {
        exchange->AddHeader(kIndexHeader, base::IdToHex(index));
        exchange->Respond(200, "application/octet-stream", EncodeFingerprints(fingerprints));
      });
}

}  // namespace repair
