package main

import (
	"context"
	"fmt"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/protobuf/proto"
)

const (
	rpcAuth     = "etcdserverpb.Auth/"
	rpcLock     = "v3lockpb.Lock/"
	rpcElection = "v3electionpb.Election/"
)

// actAs makes all further calls with the token of a user. "" is anonymous, and "forger" has a token that nobody issued.
func (r *run) actAs(user string) {
	r.etcd.token, r.engram.token = "", ""
	switch user {
	case "":
	case "forger":
		r.etcd.token, r.engram.token = "forged.1", "forged.1"
	default:
		a, b := r.both("auth: log in as "+user, rpcAuth+"Authenticate", &pb.AuthenticateRequest{Name: user, Password: user + "-password"})
		if a.code != "OK" || b.code != "OK" {
			r.broken("auth: log in as "+user, fmt.Errorf("%s, %s", a.message, b.message))
			return
		}
		r.etcd.token = a.responses[0].(*pb.AuthenticateResponse).Token
		r.engram.token = b.responses[0].(*pb.AuthenticateResponse).Token
	}
}

func grantOf(role string, kind authpb.Permission_Type, key, end string) *pb.AuthRoleGrantPermissionRequest {
	return &pb.AuthRoleGrantPermissionRequest{Name: role, Perm: &authpb.Permission{PermType: kind, Key: []byte(key), RangeEnd: []byte(end)}}
}

// addUser adds a user with a role of the same name.
func (r *run) addUser(name string) {
	r.both("auth: add user "+name, rpcAuth+"UserAdd", &pb.AuthUserAddRequest{Name: name, Password: name + "-password"})
	r.both("auth: enable after adding "+name, rpcAuth+"AuthEnable", &pb.AuthEnableRequest{})
	r.both("auth: add role "+name, rpcAuth+"RoleAdd", &pb.AuthRoleAddRequest{Name: name})
	r.both("auth: grant role "+name, rpcAuth+"UserGrantRole", &pb.AuthUserGrantRoleRequest{User: name, Role: name})
}

// enableAuth leaves auth on, and root as the caller.
func (r *run) enableAuth() {
	r.both("auth: log in too early", rpcAuth+"Authenticate", &pb.AuthenticateRequest{Name: "root"})
	r.both("auth: enable too early", rpcAuth+"AuthEnable", &pb.AuthEnableRequest{})
	r.addUser("root")
	r.both("auth: enable", rpcAuth+"AuthEnable", &pb.AuthEnableRequest{})
	r.actAs("root")
}

func (r *run) auth() {
	wasOn := r.etcd.token != ""
	r.enableAuth()
	r.addUser("alice")
	r.addUser("bob")
	r.steps("auth", []step{
		{"grant a range", rpcAuth + "RoleGrantPermission", grantOf("alice", authpb.Permission_READWRITE, "b", "c/2")},
		{"grant the adjacent range", rpcAuth + "RoleGrantPermission", grantOf("alice", authpb.Permission_READWRITE, "c/2", "d")},
		{"grant an open range", rpcAuth + "RoleGrantPermission", grantOf("alice", authpb.Permission_READ, "d", "\x00")},
		{"grant a key", rpcAuth + "RoleGrantPermission", grantOf("alice", authpb.Permission_WRITE, "a", "")},
		{"grant an unknown type", rpcAuth + "RoleGrantPermission", grantOf("bob", -7, "a", "z")},
		{"grant a lease", rpcGrant, &pb.LeaseGrantRequest{ID: 900, TTL: 10000}},
		{"attach a key", rpcPut, &pb.PutRequest{Key: []byte("b/leased"), Lease: 900}},
	})
	r.actAs("alice")
	r.generated(300)

	for _, user := range []string{"", "forger", "bob", "alice", "root"} {
		r.actAs(user)
		r.everyRPC("auth as " + user)
	}
	r.authErrors()

	r.both("auth: disable", rpcAuth+"AuthDisable", &pb.AuthDisableRequest{})
	r.both("auth: status after that, with a dead token", rpcAuth+"AuthStatus", &pb.AuthStatusRequest{})
	r.actAs("")
	if wasOn {
		r.enableAuth()
	}
}

// everyRPC calls each RPC of the schema, with requests that alice may make where anybody but root may.
func (r *run) everyRPC(group string) {
	leader := &v3electionpb.LeaderKey{Name: []byte("b/vote"), Key: []byte("b/vote/384"), Lease: 900} // Rev is set by the campaign
	steps := []step{
		{"range", rpcRange, rangeOf("b", "\x00")},
		{"range stream", rpcRangeStream, rangeOf("b", "\x00")},
		{"range stream with a gap", rpcRangeStream, rangeOf("a", "c")},
		{"put", rpcPut, putOf("a", "v")},
		{"delete", rpcDelete, deleteOf("c", "d")},
		{"txn", rpcTxn, doing(opTxn(doing(opPut(putOf("c", "v")))))},
		{"empty txn", rpcTxn, &pb.TxnRequest{}},
		{"compact", rpcCompact, &pb.CompactionRequest{Revision: 1 << 40}},
		{"watch", rpcWatch, &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: []byte("b")}}}},
		{"keep alive", rpcKeepAlive, &pb.LeaseKeepAliveRequest{ID: 900}},
		{"time to live", rpcTimeLeft, &pb.LeaseTimeToLiveRequest{ID: 900, Keys: true}},
		{"leases", rpcLeases, &pb.LeaseLeasesRequest{}},
		{"grant", rpcGrant, &pb.LeaseGrantRequest{ID: 901, TTL: 10000}},
		{"revoke", rpcRevoke, &pb.LeaseRevokeRequest{ID: 901}},
		{"lock", rpcLock + "Lock", &v3lockpb.LockRequest{Name: []byte("b/lock"), Lease: 900}},
		{"lock where alice may only read", rpcLock + "Lock", &v3lockpb.LockRequest{Name: []byte("e"), Lease: 900}},
		{"unlock", rpcLock + "Unlock", &v3lockpb.UnlockRequest{Key: []byte("b/lock/384")}},
		{"unlock where alice may only read", rpcLock + "Unlock", &v3lockpb.UnlockRequest{Key: []byte("e/384")}},
		{"campaign", rpcElection + "Campaign", &v3electionpb.CampaignRequest{Name: leader.Name, Lease: 900, Value: []byte("first")}},
		{"proclaim", rpcElection + "Proclaim", &v3electionpb.ProclaimRequest{Leader: leader, Value: []byte("second")}},
		{"leader", rpcElection + "Leader", &v3electionpb.LeaderRequest{Name: leader.Name}},
		{"observe", rpcElection + "Observe", &v3electionpb.LeaderRequest{Name: leader.Name}},
		{"resign", rpcElection + "Resign", &v3electionpb.ResignRequest{Leader: leader}},
		{"leader after that", rpcElection + "Leader", &v3electionpb.LeaderRequest{Name: leader.Name}},
		{"members", rpcMemberList, &pb.MemberListRequest{}},
		{"add a member", rpcMemberAdd, nil},
		{"remove a member", rpcMemberRemove, &pb.MemberRemoveRequest{ID: 404}},
		{"update a member", rpcMemberUpdate, &pb.MemberUpdateRequest{ID: 404, PeerURLs: []string{"http://127.0.0.1:9"}}},
		{"promote a member", rpcPromote, &pb.MemberPromoteRequest{ID: 404}},
		{"list alarms", rpcAlarm, &pb.AlarmRequest{}},
		{"disarm", rpcAlarm, &pb.AlarmRequest{Action: pb.AlarmRequest_DEACTIVATE}},
		{"status", rpcStatus, &pb.StatusRequest{}},
		{"defragment", rpcDefrag, &pb.DefragmentRequest{}},
		{"hash", rpcHash, &pb.HashRequest{}},
		{"hash of keys", rpcHashKV, &pb.HashKVRequest{Revision: 1 << 40}},
		{"snapshot", rpcSnapshot, &pb.SnapshotRequest{}},
		{"move the leader", rpcMove, &pb.MoveLeaderRequest{TargetID: 404}},
		{"downgrade", "etcdserverpb.Maintenance/Downgrade", &pb.DowngradeRequest{Version: "3.6"}},
		{"health", rpcHealthCheck, &healthpb.HealthCheckRequest{}},
		{"health list", rpcHealthList, &healthpb.HealthListRequest{}},
		{"health watch", rpcHealthWatch, &healthpb.HealthCheckRequest{}},
		{"enable", rpcAuth + "AuthEnable", &pb.AuthEnableRequest{}},
		{"auth status", rpcAuth + "AuthStatus", &pb.AuthStatusRequest{}},
		{"log in", rpcAuth + "Authenticate", &pb.AuthenticateRequest{Name: "bob", Password: "bob-password"}},
		{"add a user", rpcAuth + "UserAdd", &pb.AuthUserAddRequest{Name: "u", HashedPassword: "aGFzaA==", Options: &authpb.UserAddOptions{NoPassword: true}}},
		{"change a password", rpcAuth + "UserChangePassword", &pb.AuthUserChangePasswordRequest{Name: "u", Password: "p"}},
		{"add a role", rpcAuth + "RoleAdd", &pb.AuthRoleAddRequest{Name: "r"}},
		{"grant a permission", rpcAuth + "RoleGrantPermission", grantOf("r", authpb.Permission_WRITE, "k", "l")},
		{"grant a role", rpcAuth + "UserGrantRole", &pb.AuthUserGrantRoleRequest{User: "u", Role: "r"}},
		{"get a user", rpcAuth + "UserGet", &pb.AuthUserGetRequest{Name: "alice"}},
		{"get no user", rpcAuth + "UserGet", &pb.AuthUserGetRequest{}},
		{"get a role", rpcAuth + "RoleGet", &pb.AuthRoleGetRequest{Role: "alice"}},
		{"get an odd role", rpcAuth + "RoleGet", &pb.AuthRoleGetRequest{Role: "bob"}},
		{"get the root role", rpcAuth + "RoleGet", &pb.AuthRoleGetRequest{Role: "root"}},
		{"users", rpcAuth + "UserList", &pb.AuthUserListRequest{}},
		{"roles", rpcAuth + "RoleList", &pb.AuthRoleListRequest{}},
		{"revoke a permission", rpcAuth + "RoleRevokePermission", &pb.AuthRoleRevokePermissionRequest{Role: "r", Key: []byte("k"), RangeEnd: []byte("l")}},
		{"revoke a role", rpcAuth + "UserRevokeRole", &pb.AuthUserRevokeRoleRequest{Name: "u", Role: "r"}},
		{"delete a role", rpcAuth + "RoleDelete", &pb.AuthRoleDeleteRequest{Role: "r"}},
		{"delete a user", rpcAuth + "UserDelete", &pb.AuthUserDeleteRequest{Name: "u"}},
		{"disable", rpcAuth + "AuthDisable", &pb.AuthDisableRequest{}},
	}
	called := map[string]bool{}
	for _, s := range steps {
		name := group + ": " + s.name
		called[s.rpc] = true
		switch {
		case s.rpc == rpcAuth+"AuthDisable" && group == "auth as root": // auth() does that last
		case s.rpc == rpcWatch:
			r.settle(name, s.rpc, []proto.Message{s.request}, r.etcd.firstOfWatch(s.request), r.engram.firstOfWatch(s.request))
		case s.rpc == rpcKeepAlive:
			r.bothExchange(name, s.rpc, s.request)
		case s.rpc == rpcElection+"Campaign":
			if won, _ := r.both(name, s.rpc, s.request); won.code == "OK" {
				leader.Rev = won.responses[0].(*v3electionpb.CampaignResponse).Leader.Rev
			}
		case s.rpc == rpcMemberAdd:
			r.bothOf(name, s.rpc, func(at *side) proto.Message {
				return &pb.MemberAddRequest{PeerURLs: []string{at.peerURL}, IsLearner: true}
			})
		default:
			r.both(name, s.rpc, s.request)
		}
	}
	for rpc := range r.table.rows {
		if _, err := methodOf(rpc); err == nil && !called[rpc] {
			r.broken(group, fmt.Errorf("no case calls %s", rpc))
		}
	}
}

func (s *side) firstOfWatch(request proto.Message) outcome {
	ctx, cancel := context.WithTimeout(context.Background(), callLimit)
	defer cancel()
	stream, err := pb.NewWatchClient(s.conn).Watch(ctx)
	if err == nil {
		err = stream.SendMsg(request)
	}
	if err != nil {
		return s.outcomeOf(err)
	}
	response, err := stream.Recv()
	if err != nil {
		return s.outcomeOf(err)
	}
	return s.outcomeOf(nil, response)
}

func (r *run) authErrors() {
	r.steps("auth error", []step{
		{"wrong password", rpcAuth + "Authenticate", &pb.AuthenticateRequest{Name: "bob", Password: "wrong"}},
		{"unknown user", rpcAuth + "Authenticate", &pb.AuthenticateRequest{Name: "nobody"}},
		{"add the empty user", rpcAuth + "UserAdd", &pb.AuthUserAddRequest{}},
		{"add a user twice", rpcAuth + "UserAdd", &pb.AuthUserAddRequest{Name: "bob"}},
		{"delete an unknown user", rpcAuth + "UserDelete", &pb.AuthUserDeleteRequest{Name: "nobody"}},
		{"password of an unknown user", rpcAuth + "UserChangePassword", &pb.AuthUserChangePasswordRequest{Name: "nobody"}},
		{"hash that is not base64", rpcAuth + "UserChangePassword", &pb.AuthUserChangePasswordRequest{Name: "bob", HashedPassword: "aGFzaA"}},
		{"empty password", rpcAuth + "UserChangePassword", &pb.AuthUserChangePasswordRequest{Name: "bob"}},
		{"log in with it", rpcAuth + "Authenticate", &pb.AuthenticateRequest{Name: "bob"}},
		{"grant to an unknown user", rpcAuth + "UserGrantRole", &pb.AuthUserGrantRoleRequest{User: "nobody", Role: "none"}},
		{"grant an unknown role", rpcAuth + "UserGrantRole", &pb.AuthUserGrantRoleRequest{User: "bob", Role: "none"}},
		{"grant a role twice", rpcAuth + "UserGrantRole", &pb.AuthUserGrantRoleRequest{User: "bob", Role: "bob"}},
		{"revoke a role not held", rpcAuth + "UserRevokeRole", &pb.AuthUserRevokeRoleRequest{Name: "bob", Role: "alice"}},
		{"add the empty role", rpcAuth + "RoleAdd", &pb.AuthRoleAddRequest{}},
		{"add a role twice", rpcAuth + "RoleAdd", &pb.AuthRoleAddRequest{Name: "bob"}},
		{"get an unknown role", rpcAuth + "RoleGet", &pb.AuthRoleGetRequest{Role: "none"}},
		{"delete an unknown role", rpcAuth + "RoleDelete", &pb.AuthRoleDeleteRequest{Role: "none"}},
		{"no permission", rpcAuth + "RoleGrantPermission", &pb.AuthRoleGrantPermissionRequest{Name: "none"}},
		{"empty key", rpcAuth + "RoleGrantPermission", grantOf("bob", 0, "", "\x00")},
		{"empty range", rpcAuth + "RoleGrantPermission", grantOf("bob", 0, "a", "a")},
		{"inverted range", rpcAuth + "RoleGrantPermission", grantOf("none", 0, "b", "a")},
		{"permission for an unknown role", rpcAuth + "RoleGrantPermission", grantOf("none", 0, "a", "b")},
		{"revoke a permission not held", rpcAuth + "RoleRevokePermission", &pb.AuthRoleRevokePermissionRequest{Role: "bob", Key: []byte("a")}},
		{"revision after all that", rpcAuth + "AuthStatus", &pb.AuthStatusRequest{}},
	})
}
