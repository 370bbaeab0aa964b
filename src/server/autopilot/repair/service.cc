#include "repair/service.h"

#include <algorithm>
#include <string>
#include <utility>

#include "base/bytes.h"
#include "base/log.h"
#include "base/status.h"
#include "net/loop.h"
#include "repair/fingerprints.h"
#include "repair/voucher.h"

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
      if (result.ok()) return done(*std::move(result));
      RespondWithError(*x, absl::IsUnauthenticated(result.status()) ? 403 : 500,
                       base::Message(result.status()));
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
  const auto membership = member_.membership();
  const cluster::Member* const found =
      base::ParseHexId(exchange->header("X-Server-From"), &from) ? membership->Find(from) : nullptr;
  if (found == nullptr || from == member_.id())
    return RespondWithError(*exchange, 403, "the sender is not a member of this cluster");

  // Both ids are public, and the db has everything that auth protects. Names may need resolving.
  OnWorker(
      worker_, exchange,
      [this, caller = exchange->connection(), claimed = *found,
       token = std::string(exchange->header(kTokenHeader)),
       policy = member_.auth().policy()]() -> absl::StatusOr<bool> {
        absl::Status known = CheckCaller(caller, claimed, own_, *policy);
        if (!known.ok() && !token.empty())
          known = CheckToken(token, claimed.peer_urls, own_.client, stopping_);
        if (known.ok()) return true;
        LOG_WARN("refused a repair request", {"remote-peer-id", base::IdToHex(claimed.id)},
                 {"remote-addr", caller.remote_address}, {"common-name", caller.common_name},
                 {"error", known});
        return known;
      },
      [this, exchange, from](bool /*known*/) {
        if (!member_.trust().MayRepair(from))
          return RespondWithError(*exchange, 503, "its data is disputed");
        if (exchange->path() == kStatePath) return SendState(exchange);
        if (const member::Fitness fitness = member_.status().fitness; !member::MaySendDb(fitness)) {
          // Otherwise the check at start waits for a quorum, which may need the caller.
          member_.trust().OnSnapshotWithheld(from);
          return RespondWithError(*exchange, 503, member::FitnessText(fitness));
        }
        LOG_INFO("sending the db to a member that is repairing itself",
                 {"remote-peer-id", base::IdToHex(from)},
                 {"remote-addr", exchange->connection().remote_address},
                 {"common-name", exchange->connection().common_name});
        std::make_shared<DbResponse>(worker_, exchange)->Start(member_.backend());
      });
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
