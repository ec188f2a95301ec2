package handler

import (
	"cmp"
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/broker/internal/access/authorize"
	"github.com/leatlog/leat/broker/internal/log/partition"
	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/kafka/wire"
)

// Fetch (key 1), versions 4 to 18: sessions (KIP-227), epochs (KIP-320, KIP-595), topic IDs (KIP-516), leader hints
// (KIP-951) and fetching from followers (KIP-392). Replication fetches are served by fetch_replica.go.
//
// Partitions are read in request order, or round-robin if there is a session. Each read is limited by the partition's
// byte limit and by the space left in the response. The first partition that has records returns at least one batch,
// however large.
//
// If fewer than min.bytes are available, the fetch waits, and its partitions report new bytes as they become
// readable. When there are enough, or the deadline passes, a worker rereads the partitions and responds. A session's
// idle partitions skip all of this (fetch_idle.go).
//
// Records are sent straight from the log file to the socket, except that small ranges are copied through a pooled
// buffer.

// maxFetchBytes bounds a response if fetch.max.bytes is not set.
const maxFetchBytes = 55 << 20

// fetchOp is a Fetch request in progress.
type fetchOp struct {
	h        *Handler
	request  *wire.Request
	respond  wire.Responder
	body     *kmsg.FetchRequest
	session  fetchContext
	items    []fetchItem
	pooled   *[]fetchItem // backing array of items, from itemsPool
	maxBytes int32
	near     []int32 // brokers in the client's rack, if the client should be redirected to them
}

// itemsPool recycles fetchItem slices.
var itemsPool = sync.Pool{New: func() any { return new([]fetchItem) }}

func fetch(h *Handler, ctx context.Context, request *wire.Request, respond wire.Responder) {
	body := request.Body.(*kmsg.FetchRequest)
	if body.ReplicaState.ID >= 0 && h.InterNode != "" && request.Conn.Listener == h.InterNode {
		h.followers.fetch(ctx, request, respond, body)
		return
	}
	limit := cmp.Or(h.Config.FetchMaxBytes, maxFetchBytes)
	if t, ok := h.throttle(metadata.FetchQuota, request); ok {
		if t.postpone(ctx, request, respond, fetch) {
			return
		}
		limit = int32(min(float64(limit), t.Burst()))
	}
	op := &fetchOp{h: h, request: request, respond: respond, body: body, maxBytes: min(max(body.MaxBytes, 0), limit)}
	now := h.Now()
	op.pooled = itemsPool.Get().(*[]fetchItem)
	op.near = h.near(body)
	op.session, op.items = h.sessions.open(body, request.Conn.Principal, op.view(), now, (*op.pooled)[:0])
	if op.session.err != nil {
		op.answer()
		return
	}
	if body.ReplicaID != -1 || (body.Version >= 15 && body.ReplicaState.ID != -1) {
		op.refuseReplica()
		return
	}
	bytes, ready := op.read()
	asksForNothing := len(op.items) == 0 && !op.session.incremental
	if ready || bytes >= op.minBytes() || body.MaxWaitMillis <= 0 || asksForNothing {
		op.answer()
		return
	}
	op.wait(ctx, op.minBytes()-bytes, now.Add(time.Duration(body.MaxWaitMillis)*time.Millisecond))
}

// near returns the active brokers in the consumer's rack (KIP-392). It returns nil if rack-aware fetching is
// disabled, or if this broker is already in that rack.
func (h *Handler) near(body *kmsg.FetchRequest) (ids []int32) {
	if !h.Config.RackAware || body.Rack == "" {
		return nil
	}
	image := h.Image()
	for _, b := range image.Brokers() {
		switch {
		case b.Rack != body.Rack:
		case b.ID == h.NodeID:
			return nil
		case image.Active(b.ID):
			ids = append(ids, b.ID)
		}
	}
	return ids
}

func (op *fetchOp) view() fetchView {
	return fetchView{image: op.h.Image(), committed: op.body.IsolationLevel == 1, all: op.minBytes() > 1 || len(op.near) > 0}
}

func (op *fetchOp) minBytes() int64 { return int64(min(op.body.MinBytes, op.maxBytes)) }

// refuseReplica refuses a client that claims to be a broker.
func (op *fetchOp) refuseReplica() {
	err := kerr.ClusterAuthorizationFailed
	if op.h.authorizer.Caller(op.request).Needs(authorize.ClusterAction, authorize.OnCluster, authorize.TheCluster) != nil {
		err = kerr.TopicAuthorizationFailed // as in Kafka
	}
	for i := range op.items {
		op.items[i].result = partition.ReadResult{Err: err, DivergingEpoch: -1}
	}
	op.answer()
}

// read reads all partitions. ready reports whether the response must be sent at once.
func (op *fetchOp) read() (bytes int64, ready bool) {
	image := op.h.Image()
	who := op.h.authorizer.Caller(op.request)
	left := op.maxBytes
	atLeastOne := true
	for i := range op.items {
		item := &op.items[i]
		item.read(op, who, image, left, atLeastOne)
		if size := int64(item.result.Slice.Size); size > 0 {
			bytes += size
			left = int32(max(int64(left)-size, 0))
			atLeastOne = false
		}
		if item.result.Err != nil || item.result.DivergingEpoch >= 0 || item.result.Preferred != 0 {
			ready = true
		}
	}
	return bytes, ready
}

// read finds and reads the partition of the item.
func (item *fetchItem) read(op *fetchOp, who authorize.Caller, image *metadata.Image, left int32, atLeastOne bool) {
	item.result = partition.ReadResult{DivergingEpoch: -1}
	item.records = nil
	id, _, err := resolveTopicFor(who, authorize.Read, image, op.body.Version >= 13, item.name, item.id)
	item.committed = op.body.IsolationLevel == 1
	if err == nil {
		item.partition, err = op.h.Partitions.Partition(id, item.fetchKey.partition)
	}
	if err == kerr.UnknownTopicOrPartition && partitionExists(image, id, item.fetchKey.partition) {
		err = kerr.NotLeaderForPartition // as in Kafka, so that clients can tell a partition on another broker from a missing one
		item.leaderID, item.result.LeaderEpoch = leaderOf(image, id, item.fetchKey.partition)
	}
	if err != nil {
		item.result.Err = err
		return
	}
	item.result = item.partition.Read(partition.ReadRequest{
		Offset: item.offset, MaxBytes: min(item.maxBytes, left), AtLeastOne: atLeastOne,
		CurrentLeaderEpoch: item.currentLeaderEpoch, LastFetchedEpoch: item.lastFetchedEpoch,
		Committed: item.committed, Nearby: op.body.Version >= 11, Near: op.near,
	})
	if movedLeader(item.result.Err) {
		item.leaderID, item.result.LeaderEpoch = leaderOf(image, id, item.fetchKey.partition)
	}
}

func partitionExists(image *metadata.Image, id metadata.UUID, index int32) bool {
	t, _ := image.TopicByID(id)
	return t.Partition(index) != nil
}

// fetchWait is a fetch that is waiting for records. It is woken by its partitions, its deadline or the closing of its
// connection, whichever comes first.
type fetchWait struct {
	op      *fetchOp
	missing atomic.Int64 // bytes still needed to reach min.bytes
	done    atomic.Bool

	mu     sync.Mutex // held while the fetch registers with its partitions
	tokens []uint64   // parallel to the items
	cancel func()
	detach func() bool
}

func (op *fetchOp) wait(ctx context.Context, missing int64, deadline time.Time) {
	releaseItems(op.items) // the partitions will be reread after the wait
	w := &fetchWait{op: op, tokens: make([]uint64, len(op.items))}
	w.missing.Store(missing)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.cancel = op.h.Partitions.Schedule(deadline, w.wake)
	w.detach = context.AfterFunc(ctx, w.wake)
	op.session.await(w.wake)
	for i := range op.items {
		item := &op.items[i]
		w.tokens[i] = item.partition.Wait(w, item.result.Position, item.result.LeaderEpoch)
		if w.done.Load() {
			return
		}
	}
}

func (w *fetchWait) Readable(bytes int64) {
	if w.missing.Add(-bytes) <= 0 {
		w.wake()
	}
}

func (w *fetchWait) Interrupted() { w.wake() }

func (w *fetchWait) wake() {
	if w.done.CompareAndSwap(false, true) {
		w.op.h.workers.submit(w.op.respond, w.finish)
	}
}

func (w *fetchWait) finish() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.cancel()
	w.detach()
	for i, token := range w.tokens {
		w.op.items[i].partition.Unwait(token)
	}
	w.op.items = w.op.session.again(w.op.items, w.op.view(), w.op.h.Now())
	w.op.read()
	w.op.answer()
}
