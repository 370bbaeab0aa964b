#include "model_network.h"

#include <fmt/format.h>

#include <algorithm>
#include <optional>

#include "base/check.h"
#include "base/status.h"
#include "client/methods.h"
#include "proto/rpc.pb.h"

namespace keeper_sim {
namespace {

namespace pb = etcdserverpb;
using google::protobuf::MessageLite;

absl::Status NoLeader() { return absl::UnavailableError("etcdserver: no leader"); }
absl::Status NotForLearner() {
  return absl::FailedPreconditionError("etcdserver: rpc not supported for learner");
}

void Fill(const std::string& key, const Value& value, mvccpb::KeyValue* kv) {
  kv->set_key(key);
  kv->set_value(value.bytes);
  kv->set_create_revision(value.create_revision);
  kv->set_mod_revision(value.mod_revision);
  kv->set_version(value.version);
  kv->set_lease(value.lease);
}

// One process's connection to one host.
struct Link {
  ModelCluster& real;
  const Gate& gate;
  size_t member = 0;

  ModelCluster& cluster() const { return real.At(member); }
  Condition condition() const { return cluster().member(member).condition; }
  const Replica& replica() const { return cluster().ReplicaOf(member); }
  bool KnowsLeader() const {
    return cluster().HasQuorum() && condition() != Condition::kPartitioned;
  }
  absl::Status Reach() const {
    RETURN_IF_ERROR(gate());
    const bool listens = condition() != Condition::kDown && condition() != Condition::kAbsent;
    return listens ? absl::OkStatus() : absl::UnavailableError("Connection refused");
  }
  // Whether it serves a call that goes through raft.
  absl::Status ReachQuorum() const {
    if (condition() == Condition::kLearner) return NotForLearner();
    if (!KnowsLeader()) return NoLeader();
    return condition() == Condition::kLagging
               ? absl::DeadlineExceededError("context deadline exceeded")
               : absl::OkStatus();
  }
  void Fill(pb::ResponseHeader* header) const {
    header->set_cluster_id(cluster().eras().back().cluster_id);
    header->set_member_id(cluster().member(member).id);
    header->set_revision(replica().revision);
  }
};

// A stream whose Read never waits.
class ModelStream : public client::Stream {
 public:
  explicit ModelStream(const Link& link)
      : link_(link),
        cluster_(&link.cluster()),
        era_(cluster_->era()),
        id_(cluster_->member(link.member).id) {}

  void WritesDone() override {}
  ReadResult Read(MessageLite* message, base::Duration) override {
    if (!end_.has_value()) {
      absl::Status reached = link_.Reach();
      if (&link_.cluster() != cluster_ || cluster_->era() != era_ ||
          cluster_->member(link_.member).id != id_) {
        reached = absl::UnavailableError("Connection reset by peer");
      }
      if (!reached.ok()) end_ = reached;
    }
    return end_.has_value() ? ReadResult::kEnd : Next(message);
  }
  absl::Status Finish() override { return end_.value_or(absl::OkStatus()); }
  void Cancel() override { End(absl::CancelledError("context canceled")); }

 protected:
  virtual ReadResult Next(MessageLite* message) = 0;
  ReadResult End(const absl::Status& status) {
    if (!end_.has_value()) end_ = status;
    return ReadResult::kEnd;
  }
  const Link& link() const { return link_; }

 private:
  const Link link_;
  // The process that it was opened to.
  const ModelCluster* const cluster_;
  const size_t era_;
  const uint64_t id_;
  std::optional<absl::Status> end_;
};

class WatchStream final : public ModelStream {
 public:
  using ModelStream::ModelStream;

  absl::Status Write(const MessageLite& message) override {
    next_ = static_cast<const pb::WatchRequest&>(message).create_request().start_revision();
    return absl::OkStatus();
  }

 private:
  ReadResult Next(MessageLite* message) override {
    if (!link().KnowsLeader()) return End(NoLeader());
    const Replica& replica = link().replica();
    if (next_ > replica.revision) return ReadResult::kTimeout;
    auto& response = static_cast<pb::WatchResponse&>(*message);
    response.Clear();
    link().Fill(response.mutable_header());
    if (next_ < replica.compacted) {
      response.set_canceled(true);
      response.set_compact_revision(replica.compacted);
      return ReadResult::kMessage;
    }

    for (auto row = std::ranges::lower_bound(replica.rows, next_, {}, &Row::revision);
         row != replica.rows.end(); ++row) {
      mvccpb::Event& event = *response.add_events();
      mvccpb::KeyValue& kv = *event.mutable_kv();
      kv.set_key(row->key);
      kv.set_mod_revision(row->revision);
      const std::optional<Value>& value = row->value;
      if (!value.has_value()) {
        event.set_type(mvccpb::Event::DELETE);
        continue;
      }
      Fill(row->key, *value, &kv);
    }
    next_ = replica.revision + 1;
    return ReadResult::kMessage;
  }

  int64_t next_ = 0;
};

class SnapshotStream final : public ModelStream {
 public:
  using ModelStream::ModelStream;

  absl::Status Write(const MessageLite&) override {
    if (link().condition() == Condition::kLearner) return NotForLearner();
    bytes_ = link().cluster().ServeSnapshot(link().member);
    return absl::OkStatus();
  }

 private:
  ReadResult Next(MessageLite* message) override {
    constexpr size_t kPieceBytes = 16 << 10;
    if (bytes_.empty()) return End(absl::OkStatus());
    auto& response = static_cast<pb::SnapshotResponse&>(*message);
    response.set_blob(bytes_.substr(0, kPieceBytes));
    bytes_.erase(0, kPieceBytes);
    response.set_remaining_bytes(bytes_.size());
    return ReadResult::kMessage;
  }

  std::string bytes_;  // not sent yet
};

class ModelClient final : public client::Client {
 public:
  ModelClient(const Link& link, std::vector<std::string> endpoints, NetworkLies lies)
      : link_(link), endpoints_(std::move(endpoints)), lies_(lies) {}

  absl::Status CallRaw(std::string_view method, const MessageLite& request, MessageLite* response,
                       const client::CallOptions&) override {
    RETURN_IF_ERROR(link_.Reach());
    if (method == client::kStatus.name) return Status(static_cast<pb::StatusResponse*>(response));
    if (method == client::kMemberList.name) {
      return MemberList(static_cast<pb::MemberListResponse*>(response));
    }
    if (method == client::kAuthStatus.name) return link_.ReachQuorum();
    if (method == client::kLeaseTimeToLive.name) {
      static_cast<pb::LeaseTimeToLiveResponse*>(response)->set_grantedttl(3600);
      return link_.ReachQuorum();
    }
    if (method == client::kHashKV.name) return absl::UnimplementedError("the model has no hash");
    CHECK(method == client::kRange.name);
    return Range(static_cast<const pb::RangeRequest&>(request),
                 static_cast<pb::RangeResponse*>(response));
  }

  absl::StatusOr<std::unique_ptr<client::Stream>> OpenStream(std::string_view method,
                                                             const client::CallOptions&) override {
    RETURN_IF_ERROR(link_.Reach());
    if (method == client::kWatchMethod) return std::make_unique<WatchStream>(link_);
    CHECK(method == client::kSnapshotMethod);
    return std::make_unique<SnapshotStream>(link_);
  }

  const std::vector<std::string>& endpoints() const override { return endpoints_; }

 private:
  absl::Status Status(pb::StatusResponse* response) const {
    link_.Fill(response->mutable_header());
    if (const auto leader = link_.cluster().Leader(); leader.has_value() && link_.KnowsLeader()) {
      response->set_leader(link_.cluster().member(*leader).id);
    }
    response->set_raftindex(link_.replica().raft_index);
    response->set_version("3.7.3");
    response->set_islearner(link_.condition() == Condition::kLearner);
    return absl::OkStatus();
  }

  absl::Status Range(const pb::RangeRequest& request, pb::RangeResponse* response) const {
    if (!lies_.stale_reads && !request.serializable()) RETURN_IF_ERROR(link_.ReachQuorum());
    const Replica& replica = link_.replica();
    const int64_t revision = request.revision() > 0 ? request.revision() : replica.revision;
    if (revision < replica.compacted) {
      return absl::OutOfRangeError("etcdserver: mvcc: required revision has been compacted");
    }
    if (revision > replica.revision) {
      return absl::OutOfRangeError("etcdserver: mvcc: required revision is a future revision");
    }
    link_.Fill(response->mutable_header());
    if (request.count_only()) return absl::OkStatus();

    int64_t limit = request.limit();
    if (std::optional<uint64_t>& pages = link_.cluster().pages_left; pages.has_value()) {
      if (*pages == 0) return absl::DeadlineExceededError("context deadline exceeded");
      --*pages;
      limit = std::min<int64_t>(limit, 2);
    }
    for (const auto& [key, value] : link_.cluster().KeysAt(link_.member, revision)) {
      if (key < request.key()) continue;
      response->set_more(response->kvs_size() == limit);
      if (response->more()) break;
      Fill(key, value, response->add_kvs());
    }
    return absl::OkStatus();
  }

  absl::Status MemberList(pb::MemberListResponse* response) const {
    if (link_.condition() == Condition::kLearner) return NotForLearner();
    if (lies_.no_member_list) return absl::OkStatus();
    for (const Listed& member : link_.replica().members) {
      pb::Member& listed = *response->add_members();
      listed.set_id(member.id);
      listed.add_clienturls(ModelEndpoints()[member.host]);
      listed.set_islearner(member.learner);
    }
    return absl::OkStatus();
  }

  const Link link_;
  const std::vector<std::string> endpoints_;
  const NetworkLies lies_;
};

}  // namespace

absl::StatusOr<std::unique_ptr<client::Client>> ModelNetwork::Connect(client::Options options) {
  const std::vector<std::string> all = ModelEndpoints();
  const auto member =
      static_cast<size_t>(std::ranges::find(all, options.endpoints.at(0)) - all.begin());
  return std::make_unique<ModelClient>(Link{*cluster_, gate_, member}, std::move(options.endpoints),
                                       lies_);
}

}  // namespace keeper_sim
