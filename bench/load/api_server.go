// What API servers send besides updates, and the load of a bulk writer.
package main

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
)

// kube-apiserver compacts, and compares its caches with the store, every five minutes. A benchmark cannot wait that long.
const housekeepingPeriod = 5 * time.Second
const objectsPerResource = 20

// A resource has a connection of its own, with one watch that seldom gets an event.
type resource struct {
	kv       pb.KVClient
	stream   pb.Watch_WatchClient
	prefix   string
	revision atomic.Int64  // that the watch has reached
	advanced chan struct{} // closed when the watch ends
}

func newResource(c *grpc.ClientConn, number int) (*resource, error) {
	r := &resource{kv: pb.NewKVClient(c), prefix: fmt.Sprintf("/registry/kind-%d/", number), advanced: make(chan struct{}, 1)}
	var fill pb.TxnRequest
	for i := range objectsPerResource {
		object := &pb.PutRequest{Key: fmt.Appendf(nil, "%sobject-%d", r.prefix, i), Value: valueOf(i)}
		fill.Success = append(fill.Success, &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: object}})
	}
	_, err := r.kv.Txn(context.Background(), &fill)
	if err != nil {
		return nil, err
	}
	if r.stream, err = watchPrefix(c, r.prefix, true); err != nil {
		return nil, err
	}
	go r.follow()
	return r, nil
}

func (r *resource) follow() {
	defer close(r.advanced)
	for {
		response, err := r.stream.Recv()
		if err != nil || response.Canceled {
			return
		}
		r.revision.Store(response.Header.Revision)
		select {
		case r.advanced <- struct{}{}:
		default:
		}
	}
}

func (r *resource) currentRevision() (int64, error) {
	response, err := r.kv.Range(context.Background(), &pb.RangeRequest{Key: []byte(r.prefix), Limit: 1})
	return response.GetHeader().GetRevision(), err
}

// listConsistently waits until the watch has reached the current revision, and asks for progress every 100 ms meanwhile.
func (r *resource) listConsistently() error {
	revision, err := r.currentRevision()
	for ask := time.Tick(100 * time.Millisecond); err == nil && r.revision.Load() < revision; {
		select {
		case _, open := <-r.advanced:
			if !open {
				return fmt.Errorf("the watch of %s has ended", r.prefix)
			}
		case <-ask:
			err = r.stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_ProgressRequest{ProgressRequest: &pb.WatchProgressRequest{}}})
		}
	}
	return err
}

// readAll counts the objects, and then reads them with RangeStream.
func (r *resource) readAll() error {
	from, to := []byte(r.prefix), []byte(r.prefix+"\xff")
	counted, err := r.kv.Range(context.Background(), &pb.RangeRequest{Key: from, RangeEnd: to, CountOnly: true})
	if err != nil {
		return err
	}
	read, err := countStreamed(r.kv, &pb.RangeRequest{Key: from, RangeEnd: to, Revision: counted.Header.Revision})
	if err != nil {
		return err
	}
	if read != objectsPerResource || counted.Count != objectsPerResource {
		return fmt.Errorf("%s: counted %d objects and read %d of %d", r.prefix, counted.Count, read, objectsPerResource)
	}
	return nil
}

// jobs runs functions again and again, each until it fails or the context ends.
type jobs struct {
	ctx   context.Context
	group sync.WaitGroup
	lock  sync.Mutex
	err   error
}

func (j *jobs) every(period time.Duration, do func(round int) error) {
	j.group.Go(func() {
		var err error
		for round, next := 0, time.Now(); err == nil && j.ctx.Err() == nil; round++ {
			err = do(round)
			next = next.Add(period)
			select {
			case <-time.After(time.Until(next)):
			case <-j.ctx.Done():
			}
		}
		j.lock.Lock()
		defer j.lock.Unlock()
		j.err = errors.Join(j.err, err)
	})
}

// apiServer treats each connection as a resource's. Run it beside `kube`, which makes the updates.
func apiServer(connections []*grpc.ClientConn) (any, error) {
	var resources []*resource
	for number, c := range connections {
		r, err := newResource(c, number)
		if err != nil {
			return nil, err
		}
		resources = append(resources, r)
	}
	first := resources[0]
	lease, err := pb.NewLeaseClient(connections[0]).LeaseGrant(context.Background(), &pb.LeaseGrantRequest{TTL: 3660})
	if err != nil {
		return nil, err
	}

	var lists samples
	work := jobs{ctx: untilInputEnds()}
	for _, r := range resources[:len(endpoints())] {
		work.every(200*time.Millisecond, func(int) error {
			start := time.Now()
			err := r.listConsistently()
			lists.add(time.Since(start))
			return err
		})
	}
	work.every(housekeepingPeriod/time.Duration(len(resources)), func(round int) error { return resources[round%len(resources)].readAll() })
	work.every(150*time.Millisecond, func(round int) error {
		event := &pb.PutRequest{Key: fmt.Appendf(nil, "/registry/events/%d", round), Value: valueOf(round), Lease: lease.ID}
		_, err := first.kv.Put(context.Background(), event)
		return err
	})
	var previous int64
	work.every(housekeepingPeriod, func(int) error {
		current, err := first.currentRevision()
		if err == nil && previous > 0 {
			_, err = first.kv.Compact(context.Background(), &pb.CompactionRequest{Revision: previous})
		}
		previous = current
		return err
	})
	work.group.Wait()
	if work.err != nil {
		return nil, work.err
	}
	return map[string]any{"list_p50": percentile(lists.sorted(), 50)}, nil
}

// bulk keeps -in-flight puts of -value-bytes under way.
func bulk(connections []*grpc.ClientConn) (any, error) {
	var stored, failed atomic.Int64
	value := valueOf(0)
	work, start := jobs{ctx: untilInputEnds()}, time.Now()
	for number := range *inFlight {
		work.every(0, func(int) error {
			if put(connections[number%len(connections)], keyOf(number), value) == nil {
				stored.Add(1)
			} else {
				failed.Add(1)
			}
			return nil
		})
	}
	work.group.Wait()
	return map[string]any{"bulk_rate": float64(stored.Load()) / time.Since(start).Seconds(), "bulk_failed": failed.Load()}, nil
}
