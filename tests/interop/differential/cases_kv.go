package main

import (
	"fmt"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"
)

const (
	rpcRange       = "etcdserverpb.KV/Range"
	rpcRangeStream = "etcdserverpb.KV/RangeStream"
	rpcPut         = "etcdserverpb.KV/Put"
	rpcDelete      = "etcdserverpb.KV/DeleteRange"
	rpcTxn         = "etcdserverpb.KV/Txn"
	rpcCompact     = "etcdserverpb.KV/Compact"
)

func rangeOf(key, end string) *pb.RangeRequest {
	return &pb.RangeRequest{Key: []byte(key), RangeEnd: []byte(end)}
}

func putOf(key, value string) *pb.PutRequest {
	return &pb.PutRequest{Key: []byte(key), Value: []byte(value)}
}

func deleteOf(key, end string) *pb.DeleteRangeRequest {
	return &pb.DeleteRangeRequest{Key: []byte(key), RangeEnd: []byte(end)}
}

func opRange(q *pb.RangeRequest) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: q}}
}

func opPut(q *pb.PutRequest) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: q}}
}

func opDelete(q *pb.DeleteRangeRequest) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: q}}
}

func opTxn(q *pb.TxnRequest) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestTxn{RequestTxn: q}}
}

func doing(ops ...*pb.RequestOp) *pb.TxnRequest { return &pb.TxnRequest{Success: ops} }

// A step is one named request of a table.
type step struct {
	name    string
	rpc     string
	request proto.Message
}

func (r *run) steps(group string, all []step) {
	for _, s := range all {
		r.both(group+": "+s.name, s.rpc, s.request)
	}
}

func (r *run) freshStore() {
	r.steps("fresh", []step{
		{"range of nothing", rpcRange, rangeOf("\x00", "\x00")},
		{"hash of nothing", rpcHashKV, &pb.HashKVRequest{}},
		{"hash at revision 1", rpcHashKV, &pb.HashKVRequest{Revision: 1}},
		{"hash of the future", rpcHashKV, &pb.HashKVRequest{Revision: 2}},
		{"delete of nothing", rpcDelete, deleteOf("a", "")},
		{"empty txn", rpcTxn, &pb.TxnRequest{}},
		{"compact ahead", rpcCompact, &pb.CompactionRequest{Revision: 2}},
		{"range at revision -1 in a txn", rpcTxn, doing(opRange(&pb.RangeRequest{Key: []byte("a"), Revision: -1}))},
		{"range at revision -2 in a txn", rpcTxn, doing(opRange(&pb.RangeRequest{Key: []byte("a"), Revision: -2}))},
		{"compact at 0", rpcCompact, &pb.CompactionRequest{Revision: 0, Physical: true}},
		{"compact at 0 again", rpcCompact, &pb.CompactionRequest{Revision: 0}},
		{"compact below 0", rpcCompact, &pb.CompactionRequest{Revision: -5}},
		{"range at revision -1 in a txn after it", rpcTxn, doing(opRange(&pb.RangeRequest{Key: []byte("a"), Revision: -1}))},
		{"first put", rpcPut, putOf("first", "1")},
		{"first put again", rpcPut, &pb.PutRequest{Key: []byte("first"), Value: []byte("2"), PrevKv: true}},
	})
}

func (r *run) puts() {
	r.steps("put", []step{
		{"no key", rpcPut, &pb.PutRequest{Value: []byte("v")}},
		{"no key, ignore value with a value", rpcPut, &pb.PutRequest{Value: []byte("v"), IgnoreValue: true}},
		{"empty value", rpcPut, &pb.PutRequest{Key: []byte("empty")}},
		{"previous of a new key", rpcPut, &pb.PutRequest{Key: []byte("new"), Value: []byte("v"), PrevKv: true}},
		{"previous", rpcPut, &pb.PutRequest{Key: []byte("new"), Value: []byte("w"), PrevKv: true}},
		{"ignore value", rpcPut, &pb.PutRequest{Key: []byte("new"), IgnoreValue: true, PrevKv: true}},
		{"ignore lease", rpcPut, &pb.PutRequest{Key: []byte("new"), Value: []byte("x"), IgnoreLease: true, PrevKv: true}},
		{"ignore both", rpcPut, &pb.PutRequest{Key: []byte("new"), IgnoreValue: true, IgnoreLease: true}},
		{"ignore value with a value", rpcPut, &pb.PutRequest{Key: []byte("new"), Value: []byte("x"), IgnoreValue: true}},
		{"ignore lease with a lease", rpcPut, &pb.PutRequest{Key: []byte("new"), Lease: 7, IgnoreLease: true}},
		{"ignore both with both", rpcPut, &pb.PutRequest{Key: []byte("new"), Value: []byte("x"), Lease: 7, IgnoreValue: true, IgnoreLease: true}},
		{"ignore value of a missing key", rpcPut, &pb.PutRequest{Key: []byte("missing"), IgnoreValue: true}},
		{"ignore lease of a missing key", rpcPut, &pb.PutRequest{Key: []byte("missing"), Value: []byte("x"), IgnoreLease: true}},
		{"unknown lease", rpcPut, &pb.PutRequest{Key: []byte("new"), Value: []byte("x"), Lease: 404}},
		{"negative lease", rpcPut, &pb.PutRequest{Key: []byte("new"), Value: []byte("x"), Lease: -1}},
		{"unknown lease and a missing key", rpcPut, &pb.PutRequest{Key: []byte("missing"), Lease: 404, IgnoreValue: true}},
		{"key of zero bytes", rpcPut, putOf("\x00\x00", "zero")},
		{"key of 0xff bytes", rpcPut, putOf("\xff\xff", "ff")},
		{"long key", rpcPut, putOf(strings.Repeat("long", 500), "v")},
		{"largest value", rpcPut, putOf("big", strings.Repeat("v", 1572864-40))},
		{"value too large", rpcPut, putOf("big", strings.Repeat("v", 1572864-10))},
		{"value too large by far", rpcPut, putOf("big", strings.Repeat("v", 2000000))},
		{"message too large", rpcPut, putOf("big", strings.Repeat("v", 2200000))},
		{"big value gone", rpcDelete, deleteOf("big", "")},
	})
	for i := 1; i <= 5; i++ {
		for n := 0; n < i%3+1; n++ {
			r.both(fmt.Sprintf("put: k%d, time %d", i, n), rpcPut, putOf(fmt.Sprint("k", i), fmt.Sprintf("%d-%d", 9-i, n)))
		}
	}
	r.steps("delete", []step{
		{"no key", rpcDelete, &pb.DeleteRangeRequest{RangeEnd: []byte("z")}},
		{"missing", rpcDelete, deleteOf("missing", "")},
		{"empty interval", rpcDelete, deleteOf("b", "a")},
		{"point interval", rpcDelete, deleteOf("k1", "k1")},
		{"previous of one", rpcDelete, &pb.DeleteRangeRequest{Key: []byte("new"), PrevKv: true}},
		{"previous of none", rpcDelete, &pb.DeleteRangeRequest{Key: []byte("new"), PrevKv: true}},
		{"key comes back", rpcPut, putOf("new", "again")},
		{"several put", rpcTxn, doing(opPut(putOf("d1", "1")), opPut(putOf("d2", "2")), opPut(putOf("d3", "3")))},
		{"previous of several", rpcDelete, &pb.DeleteRangeRequest{Key: []byte("d"), RangeEnd: []byte("e"), PrevKv: true}},
		{"from a key on", rpcDelete, &pb.DeleteRangeRequest{Key: []byte("\xff"), RangeEnd: []byte("\x00"), PrevKv: true}},
	})
}

func (r *run) ranges() {
	r.steps("range", []step{
		{"no key", rpcRange, &pb.RangeRequest{}},
		{"no key but an end", rpcRange, &pb.RangeRequest{RangeEnd: []byte("\x00")}},
		{"sort order 3", rpcRange, &pb.RangeRequest{Key: []byte("k"), SortOrder: 3}},
		{"sort order -1", rpcRange, &pb.RangeRequest{Key: []byte("k"), SortOrder: -1}},
		{"sort target 5", rpcRange, &pb.RangeRequest{Key: []byte("k"), SortTarget: 5}},
		{"sort order 3 and no key", rpcRange, &pb.RangeRequest{SortOrder: 3}},
		{"future revision", rpcRange, &pb.RangeRequest{Key: []byte("k"), Revision: 1 << 40}},
		{"largest revision", rpcRange, &pb.RangeRequest{Key: []byte("k"), Revision: 1<<63 - 1}},
		{"future revision, count only", rpcRange, &pb.RangeRequest{Key: []byte("k"), Revision: 1 << 40, CountOnly: true}},
		{"stream, no key", rpcRangeStream, &pb.RangeRequest{}},
		{"stream, sort order 3", rpcRangeStream, &pb.RangeRequest{Key: []byte("k"), SortOrder: 3}},
		{"stream, future revision", rpcRangeStream, &pb.RangeRequest{Key: []byte("k"), Revision: 1 << 40}},
		{"stream, descending", rpcRangeStream, &pb.RangeRequest{Key: []byte("k"), SortOrder: pb.RangeRequest_DESCEND}},
		{"stream, by version", rpcRangeStream, &pb.RangeRequest{Key: []byte("k"), SortOrder: 1, SortTarget: pb.RangeRequest_VERSION}},
		{"stream, revision filter", rpcRangeStream, &pb.RangeRequest{Key: []byte("k"), MinModRevision: 2}},
	})
	ends := [][2]string{{"k1", ""}, {"k", "l"}, {"\x00", "\x00"}, {"k3", "\x00"}, {"z", "a"}, {"k2", "k2"}, {"k2", "k5"}, {"nothing", ""}, {"\xff", "\x00"}}
	for _, e := range ends {
		for _, limit := range []int64{0, 1, 2, 5, 100, -1} {
			q := rangeOf(e[0], e[1])
			q.Limit = limit
			r.both(fmt.Sprintf("range: %q %q limit %d", e[0], e[1], limit), rpcRange, q)
			r.both(fmt.Sprintf("range: stream %q %q limit %d", e[0], e[1], limit), rpcRangeStream, q)
		}
		for order := int32(0); order <= 2; order++ {
			for target := int32(0); target <= 4; target++ {
				q := rangeOf(e[0], e[1])
				q.SortOrder, q.SortTarget = pb.RangeRequest_SortOrder(order), pb.RangeRequest_SortTarget(target)
				// Equal elements have no promised order, so only what separates all keys is sorted without a key filter.
				if target != 1 || e[1] == "" {
					r.both(fmt.Sprintf("range: %q %q order %d by %d", e[0], e[1], order, target), rpcRange, q)
				}
			}
		}
	}
}

// What the generated requests draw from.
var (
	someKeys = []string{"a", "b", "b1", "c", "c/1", "c/2", "d", "k1", "k3"}
	someEnds = []string{"", "", "", "c", "d", "\x00", "a", "c0", "k9"}
)

func pick[T any](r *run, from []T) T { return from[r.random.Intn(len(from))] }

func (r *run) chance(percent int) bool { return r.random.Intn(100) < percent }

func (r *run) someRange(current int64) *pb.RangeRequest {
	q := rangeOf(pick(r, someKeys), pick(r, someEnds))
	if r.chance(30) {
		q.Limit = int64(r.random.Intn(5))
	}
	if r.chance(30) {
		// Negative revisions differ on purpose in read-only transactions, and have cases of their own.
		q.Revision = max(0, current-int64(r.random.Intn(12))+2)
	}
	switch r.random.Intn(8) {
	case 0:
		q.CountOnly = true
	case 1:
		q.KeysOnly = true
	}
	if r.chance(25) && string(q.RangeEnd) != "\x00" && !strings.HasPrefix(string(q.RangeEnd), "k") {
		q.SortOrder = pb.RangeRequest_SortOrder(r.random.Intn(3))
		// Values are all different (see someValue), revisions of one transaction and versions are not.
		q.SortTarget = pick(r, []pb.RangeRequest_SortTarget{pb.RangeRequest_KEY, pb.RangeRequest_VALUE})
	}
	filter := func() int64 { return current - int64(r.random.Intn(40)) }
	if r.chance(10) {
		q.MinModRevision = filter()
	}
	if r.chance(10) {
		q.MaxModRevision = filter()
	}
	if r.chance(10) {
		q.MinCreateRevision = filter()
	}
	if r.chance(10) {
		q.MaxCreateRevision = filter()
	}
	q.Serializable = r.chance(30)
	return q
}

func (r *run) someValue() []byte { return []byte(fmt.Sprintf("%08x", r.random.Uint32())) }

func (r *run) somePut() *pb.PutRequest {
	q := &pb.PutRequest{Key: []byte(pick(r, someKeys)), Value: r.someValue(), PrevKv: r.chance(40)}
	if r.chance(8) {
		q.IgnoreValue = true
		if r.chance(80) {
			q.Value = nil
		}
	}
	if r.chance(25) {
		q.Lease = pick(r, []int64{leaseLong, leaseLong, leaseOther, 404})
	}
	if r.chance(8) {
		q.IgnoreLease = true
		if r.chance(80) {
			q.Lease = 0
		}
	}
	return q
}

func (r *run) someDelete() *pb.DeleteRangeRequest {
	q := deleteOf(pick(r, someKeys), "")
	if r.chance(20) {
		q.RangeEnd = []byte(pick(r, someEnds))
	}
	q.PrevKv = r.chance(50)
	return q
}

func (r *run) someCompare(current int64) *pb.Compare {
	c := &pb.Compare{Key: []byte(pick(r, someKeys)), Result: pb.Compare_CompareResult(r.random.Intn(4)),
		Target: pb.Compare_CompareTarget(r.random.Intn(5))}
	if r.chance(20) {
		c.RangeEnd = []byte(pick(r, someEnds))
	}
	member := c.Target
	if r.chance(10) {
		member = pb.Compare_CompareTarget(r.random.Intn(6)) // 5: none set
	}
	switch member {
	case pb.Compare_VERSION:
		c.TargetUnion = &pb.Compare_Version{Version: int64(r.random.Intn(3))}
	case pb.Compare_CREATE:
		c.TargetUnion = &pb.Compare_CreateRevision{CreateRevision: pick(r, []int64{0, current, current - 10})}
	case pb.Compare_MOD:
		c.TargetUnion = &pb.Compare_ModRevision{ModRevision: pick(r, []int64{0, current, current - 5})}
	case pb.Compare_VALUE:
		c.TargetUnion = &pb.Compare_Value{Value: pick(r, [][]byte{{}, []byte("80000000")})}
	case pb.Compare_LEASE:
		c.TargetUnion = &pb.Compare_Lease{Lease: pick(r, []int64{0, leaseLong})}
	}
	return c
}

// someTxn stays away from the two overlaps that are refused on purpose where etcd takes them: an open-ended delete beside a put,
// and deletes and puts in sibling transactions. They have cases of their own.
func (r *run) someTxn(current int64, depth int, writes bool) *pb.TxnRequest {
	q := &pb.TxnRequest{}
	for n := r.random.Intn(3); n > 0; n-- {
		q.Compare = append(q.Compare, r.someCompare(current))
	}
	branch := func() []*pb.RequestOp {
		var ops []*pb.RequestOp
		for n := r.random.Intn(4); n > 0; n-- {
			kind := r.random.Intn(10)
			switch {
			case !writes || kind < 3:
				ops = append(ops, opRange(r.someRange(current)))
			case kind < 6:
				ops = append(ops, opPut(r.somePut()))
			case kind < 8:
				d := r.someDelete()
				if string(d.RangeEnd) == "\x00" || depth > 0 {
					d.RangeEnd = nil
				}
				if depth > 0 {
					d.Key = []byte("only-deleted")
				}
				ops = append(ops, opDelete(d))
			case depth < 2:
				ops = append(ops, opTxn(r.someTxn(current, depth+1, writes)))
			default:
				ops = append(ops, &pb.RequestOp{})
			}
		}
		return ops
	}
	q.Success, q.Failure = branch(), branch()
	return q
}

func (r *run) generated(n int) {
	current := func(o outcome) int64 {
		if len(o.responses) == 1 {
			if h, ok := o.responses[0].(interface{ GetHeader() *pb.ResponseHeader }); ok && h.GetHeader() != nil {
				return h.GetHeader().Revision
			}
		}
		return 0
	}
	last := int64(1)
	for i := 0; i < n; i++ {
		var rpc string
		var q proto.Message
		switch kind := r.random.Intn(20); {
		case kind < 5:
			rpc, q = rpcRange, r.someRange(last)
		case kind < 7:
			rpc, q = rpcRangeStream, r.someRange(last)
		case kind < 11:
			rpc, q = rpcPut, r.somePut()
		case kind < 13:
			rpc, q = rpcDelete, r.someDelete()
		case kind < 15:
			rpc, q = rpcTxn, r.someTxn(last, 0, false)
		default:
			rpc, q = rpcTxn, r.someTxn(last, 0, true)
		}
		if s, ok := q.(*pb.RangeRequest); ok && rpc == rpcRangeStream && s.SortTarget != 0 {
			s.SortOrder = pb.RangeRequest_ASCEND // unsorted order with a target is sorted by pieces, which is not promised
		}
		a, _ := r.both(fmt.Sprintf("generated %d", i), rpc, q)
		if revision := current(a); revision != 0 {
			last = revision
		}
	}
}

// everyField sets and brings forth each field once, so that none depends on what is drawn for the generated requests.
func (r *run) everyField() {
	const lease, last = 51, 1 << 40
	bounded := func() *pb.RangeRequest {
		return &pb.RangeRequest{Key: []byte("every/"), RangeEnd: []byte("every0"), MinModRevision: 1, MaxModRevision: last,
			MinCreateRevision: 1, MaxCreateRevision: last, SortTarget: pb.RangeRequest_MOD, SortOrder: pb.RangeRequest_DESCEND, Limit: 1}
	}
	streamed := bounded()
	streamed.SortTarget, streamed.SortOrder, streamed.Serializable = 0, 0, true
	leased := func(key string) *pb.PutRequest {
		return &pb.PutRequest{Key: []byte(key), Value: []byte("v"), Lease: lease, PrevKv: true}
	}
	r.steps("every field", []step{
		{"lease", rpcGrant, &pb.LeaseGrantRequest{TTL: 100000, ID: lease}},
		{"put", rpcPut, leased("every/1")},
		{"put again", rpcPut, leased("every/1")},
		{"range", rpcRange, bounded()},
		{"bounded stream", rpcRangeStream, streamed},
		{"stream", rpcRangeStream, rangeOf("every/", "every0")},
		{"txn", rpcTxn, doing(opPut(leased("every/1")), opRange(bounded()), opPut(leased("every/2")))},
		{"limited txn", rpcTxn, doing(opRange(bounded()))},
		{"txn of keys", rpcTxn, doing(opRange(&pb.RangeRequest{Key: []byte("every/"), RangeEnd: []byte("every0"), KeysOnly: true}))},
		{"txn that deletes", rpcTxn, doing(opDelete(&pb.DeleteRangeRequest{Key: []byte("every/2"), PrevKv: true}))},
		{"delete", rpcDelete, &pb.DeleteRangeRequest{Key: []byte("every/1"), PrevKv: true}},
		{"revoke", rpcRevoke, &pb.LeaseRevokeRequest{ID: lease}},
	})
}

// deep is a put within so many transactions, one in the other.
func deep(levels int) *pb.TxnRequest {
	q := doing(opPut(putOf("deep", fmt.Sprint(levels))))
	for i := 0; i < levels; i++ {
		q = doing(opTxn(q))
	}
	return q
}

func (r *run) txns() {
	k := func(target pb.Compare_CompareTarget, result pb.Compare_CompareResult, key, end string) *pb.Compare {
		return &pb.Compare{Key: []byte(key), RangeEnd: []byte(end), Target: target, Result: result}
	}
	many := func(n int, op func(i int) *pb.RequestOp) *pb.TxnRequest {
		q := &pb.TxnRequest{}
		for i := 0; i < n; i++ {
			q.Success = append(q.Success, op(i))
		}
		return q
	}
	compares := func(n int) *pb.TxnRequest {
		q := &pb.TxnRequest{}
		for i := 0; i < n; i++ {
			q.Compare = append(q.Compare, k(0, 0, "missing", ""))
		}
		return q
	}
	nest := func(inner *pb.TxnRequest) *pb.TxnRequest { return doing(opTxn(inner)) }
	steps := []step{
		{"128 ops", rpcTxn, many(128, func(i int) *pb.RequestOp { return opPut(putOf(fmt.Sprintf("many/%03d", i), "v")) })},
		{"129 ops", rpcTxn, many(129, func(i int) *pb.RequestOp { return opPut(putOf(fmt.Sprint("many/", i), "v")) })},
		{"128 compares", rpcTxn, compares(128)},
		{"129 compares", rpcTxn, compares(129)},
		{"nested over the rest", rpcTxn, doing(opTxn(many(128, func(i int) *pb.RequestOp { return opRange(rangeOf("k", "")) })))},
		{"nested within the rest", rpcTxn, doing(opTxn(many(127, func(i int) *pb.RequestOp { return opRange(rangeOf("k", "")) })))},
		{"many ranges streamed", rpcRangeStream, rangeOf("many/", "many0")},
		{"many ranges streamed, limited", rpcRangeStream, &pb.RangeRequest{Key: []byte("many/"), RangeEnd: []byte("many0"), Limit: 25}},
		{"many keys streamed", rpcRangeStream, &pb.RangeRequest{Key: []byte("many/"), RangeEnd: []byte("many0"), KeysOnly: true, SortOrder: 1}},
		{"many counted by stream", rpcRangeStream, &pb.RangeRequest{Key: []byte("many/"), RangeEnd: []byte("many0"), CountOnly: true}},
		{"empty op", rpcTxn, doing(&pb.RequestOp{})},
		{"empty op not taken", rpcTxn, &pb.TxnRequest{Failure: []*pb.RequestOp{{}}}},
		{"compare without key", rpcTxn, &pb.TxnRequest{Compare: []*pb.Compare{{}}}},
		{"range without key", rpcTxn, doing(opRange(&pb.RangeRequest{}))},
		{"put without key", rpcTxn, doing(opPut(&pb.PutRequest{}))},
		{"delete without key", rpcTxn, doing(opDelete(&pb.DeleteRangeRequest{}))},
		{"sort order 3", rpcTxn, doing(opRange(&pb.RangeRequest{Key: []byte("k"), SortOrder: 3}))},
		{"value with ignore value", rpcTxn, doing(opPut(&pb.PutRequest{Key: []byte("k"), Value: []byte("v"), IgnoreValue: true}))},
		{"lease with ignore lease", rpcTxn, doing(opPut(&pb.PutRequest{Key: []byte("k"), Lease: 1, IgnoreLease: true}))},
		{"ignore value of a missing key", rpcTxn, doing(opPut(&pb.PutRequest{Key: []byte("missing"), IgnoreValue: true}))},
		{"ignore value of a missing key not taken", rpcTxn, &pb.TxnRequest{Failure: []*pb.RequestOp{opPut(&pb.PutRequest{Key: []byte("missing"), IgnoreValue: true})}}},
		{"unknown lease", rpcTxn, doing(opPut(putOf("t", "1")), opPut(&pb.PutRequest{Key: []byte("u"), Lease: 404}))},
		{"too large", rpcTxn, doing(opPut(putOf("t", strings.Repeat("v", 900000))), opPut(putOf("u", strings.Repeat("v", 900000))))},
		{"future revision", rpcTxn, doing(opPut(putOf("t", "1")), opRange(&pb.RangeRequest{Key: []byte("t"), Revision: 1 << 40}))},
		{"future revision, reads only", rpcTxn, doing(opRange(&pb.RangeRequest{Key: []byte("t"), Revision: 1 << 40}))},
		{"future revision, serializable", rpcTxn, doing(opRange(&pb.RangeRequest{Key: []byte("t"), Revision: 1 << 40, Serializable: true}))},
		{"put twice", rpcTxn, doing(opPut(putOf("t", "1")), opPut(putOf("t", "2")))},
		{"put in both branches", rpcTxn, &pb.TxnRequest{Success: []*pb.RequestOp{opPut(putOf("t", "1"))}, Failure: []*pb.RequestOp{opPut(putOf("t", "2"))}}},
		{"put and delete", rpcTxn, doing(opPut(putOf("t", "1")), opDelete(deleteOf("t", "")))},
		{"delete and put", rpcTxn, doing(opDelete(deleteOf("s", "u")), opPut(putOf("t", "1")))},
		{"put at the end of a deleted interval", rpcTxn, doing(opDelete(deleteOf("s", "t")), opPut(putOf("t", "1")))},
		{"empty deleted interval", rpcTxn, doing(opDelete(deleteOf("u", "s")), opPut(putOf("t", "1")))},
		{"delete twice", rpcTxn, doing(opDelete(deleteOf("t", "")), opDelete(deleteOf("s", "u")), opDelete(deleteOf("t", "")))},
		{"put and nested put", rpcTxn, doing(opPut(putOf("t", "1")), opTxn(doing(opPut(putOf("t", "2")))))},
		{"nested put and put", rpcTxn, doing(opTxn(doing(opPut(putOf("t", "2")))), opPut(putOf("t", "1")))},
		{"put and nested delete", rpcTxn, doing(opPut(putOf("t", "1")), opTxn(doing(opDelete(deleteOf("t", "")))))},
		{"delete and nested put", rpcTxn, doing(opDelete(deleteOf("t", "")), opTxn(doing(opPut(putOf("t", "2")))))},
		{"nested in both branches", rpcTxn, doing(opTxn(&pb.TxnRequest{Success: []*pb.RequestOp{opPut(putOf("t", "1"))}, Failure: []*pb.RequestOp{opPut(putOf("t", "2"))}}))},
		{"siblings put", rpcTxn, doing(opTxn(doing(opPut(putOf("t", "1")))), opTxn(doing(opPut(putOf("t", "1")))))},
		{"sibling deletes, then puts", rpcTxn, doing(opTxn(doing(opDelete(deleteOf("t", "")))), opTxn(doing(opPut(putOf("t", "1")))))},
		{"reads around writes", rpcTxn, doing(opRange(rangeOf("t", "")), opPut(putOf("t", "3")), opRange(rangeOf("t", "")), opDelete(deleteOf("many/00", "many/01")),
			opRange(&pb.RangeRequest{Key: []byte("many/"), RangeEnd: []byte("many0"), CountOnly: true}), opTxn(doing(opRange(rangeOf("t", "")))))},
		{"nested compare sees the state before", rpcTxn, doing(opPut(putOf("seen", "1")), opTxn(&pb.TxnRequest{
			Compare: []*pb.Compare{{Key: []byte("seen"), Target: pb.Compare_VERSION, TargetUnion: &pb.Compare_Version{}}},
			Success: []*pb.RequestOp{opRange(rangeOf("seen", ""))}, Failure: []*pb.RequestOp{opRange(rangeOf("t", ""))}}))},
		{"nested deletes nothing", rpcTxn, nest(doing(opDelete(deleteOf("missing", ""))))},
		{"delete of nothing after a put", rpcTxn, doing(opPut(putOf("t", "4")), opDelete(deleteOf("missing", "")), opRange(rangeOf("t", "")))},
		{"delete of nothing before a put", rpcTxn, doing(opDelete(deleteOf("missing", "")), opRange(rangeOf("t", "")), opPut(putOf("t", "4")))},
		{"as deep as may be", rpcTxn, deep(127)},
		{"deeper", rpcTxn, deep(128)},
		{"three levels", rpcTxn, nest(nest(nest(doing(opPut(&pb.PutRequest{Key: []byte("deep"), Value: []byte("v"), PrevKv: true})))))},
	}
	for target := int32(0); target <= 5; target++ { // 5 and the result 4 are none that exist
		for result := int32(0); result <= 4; result++ {
			for _, e := range [][2]string{{"k1", ""}, {"missing", ""}, {"k", "l"}, {"x", "a"}} {
				for _, union := range []string{"none", "own", "other"} {
					c := k(pb.Compare_CompareTarget(target), pb.Compare_CompareResult(result), e[0], e[1])
					switch {
					case union == "other":
						c.TargetUnion = &pb.Compare_Value{Value: []byte("7-1")}
					case union == "none":
					case target == 0:
						c.TargetUnion = &pb.Compare_Version{Version: 2}
					case target == 1:
						c.TargetUnion = &pb.Compare_CreateRevision{CreateRevision: 12}
					case target == 2:
						c.TargetUnion = &pb.Compare_ModRevision{ModRevision: 14}
					case target == 3:
						c.TargetUnion = &pb.Compare_Value{Value: []byte("8-1")}
					default:
						c.TargetUnion = &pb.Compare_Lease{Lease: 1}
					}
					name := fmt.Sprintf("compare target %d result %d %q %q %s", target, result, e[0], e[1], union)
					steps = append(steps, step{name, rpcTxn, &pb.TxnRequest{Compare: []*pb.Compare{c}, Success: []*pb.RequestOp{opRange(rangeOf("k1", ""))}}})
				}
			}
		}
	}
	r.steps("txn", steps)
}

// compactions ends with history below the compacted revision gone, and hashes everything that is left.
func (r *run) compactions() {
	a, _ := r.both("compact: where we are", rpcRange, rangeOf("k1", ""))
	current := a.responses[0].(*pb.RangeResponse).Header.Revision
	at := func(revision int64, physical bool) *pb.CompactionRequest {
		return &pb.CompactionRequest{Revision: revision, Physical: physical}
	}
	hashes := func(name string, from int64) {
		for revision := from; revision <= current; revision += 1 + (current-from)/25 {
			r.both(fmt.Sprintf("compact: hash %s at %d", name, revision), rpcHashKV, &pb.HashKVRequest{Revision: revision})
		}
		r.both("compact: hash "+name+" of the newest", rpcHashKV, &pb.HashKVRequest{Revision: current})
	}
	hashes("before", 1)
	middle := current / 2
	r.steps("compact", []step{
		{"at the middle", rpcCompact, at(middle, true)},
		{"at the middle again", rpcCompact, at(middle, false)},
		{"at the middle again, physical", rpcCompact, at(middle, true)},
		{"below", rpcCompact, at(middle-1, false)},
		{"ahead", rpcCompact, at(current+1, false)},
		{"range below", rpcRange, &pb.RangeRequest{Key: []byte("k1"), Revision: middle - 1}},
		{"range there", rpcRange, &pb.RangeRequest{Key: []byte("\x00"), RangeEnd: []byte("\x00"), Revision: middle}},
		{"stream below", rpcRangeStream, &pb.RangeRequest{Key: []byte("k1"), Revision: middle - 1}},
		{"txn below", rpcTxn, doing(opRange(&pb.RangeRequest{Key: []byte("k1"), Revision: middle - 1}))},
		{"writing txn below", rpcTxn, doing(opPut(putOf("k1", "x")), opRange(&pb.RangeRequest{Key: []byte("k1"), Revision: middle - 1}))},
		{"nested txn below", rpcTxn, doing(opTxn(doing(opRange(&pb.RangeRequest{Key: []byte("k1"), Revision: middle - 1}))))},
		{"txn at -1", rpcTxn, doing(opRange(&pb.RangeRequest{Key: []byte("k1"), Revision: -1}))},
		{"hash below", rpcHashKV, &pb.HashKVRequest{Revision: middle - 1}},
	})
	hashes("after", middle+1)
	r.both("compact: hash at the compacted revision", rpcHashKV, &pb.HashKVRequest{Revision: middle})
	// A compaction exactly at a deletion keeps the deletion.
	r.steps("compact", []step{
		{"put to be deleted", rpcPut, putOf("doomed", "1")},
		{"delete at the end", rpcDelete, &pb.DeleteRangeRequest{Key: []byte("doomed"), PrevKv: true}},
	})
	current += 2
	r.steps("compact", []step{
		{"at the deletion", rpcCompact, at(current, true)},
		{"range at the deletion", rpcRange, &pb.RangeRequest{Key: []byte("\x00"), RangeEnd: []byte("\x00"), Revision: current}},
		{"hash at the deletion", rpcHashKV, &pb.HashKVRequest{Revision: current}},
		{"put after it", rpcPut, &pb.PutRequest{Key: []byte("doomed"), Value: []byte("2"), PrevKv: true}},
		{"hash after it", rpcHashKV, &pb.HashKVRequest{Revision: current + 1}},
		{"hash of the newest by 0", rpcHashKV, &pb.HashKVRequest{}},
		{"to the newest", rpcCompact, at(current+1, false)},
		{"everything", rpcRange, rangeOf("\x00", "\x00")},
		{"everything, keys", rpcRange, &pb.RangeRequest{Key: []byte("\x00"), RangeEnd: []byte("\x00"), KeysOnly: true, SortOrder: 2}},
	})
}
