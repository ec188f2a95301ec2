package handler

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/broker/internal/log/vfs"
)

// A follower ignores what a response says about a partition that it has mentioned in a later fetch. So a fetch that
// finishes after its successor must leave new records to the next one. The simulator found this with seed 316.
func TestOvertakenFollowerFetchTakesNoRecords(t *testing.T) {
	b := startBroker(t, vfs.NewMem(), nil)
	defer b.stop()
	b.handler.InterNode = b.conn.Listener
	workers := make(chan func(), 1)
	b.handler.workers.start = func(run func()) { workers <- run }
	b.create("orders", 1)
	b.create("users", 1)
	var session, epoch int32
	fetch := func(wait int32, partitions ...wanted) *pendingCall {
		r := fetchRequest(partitions...)
		r.ReplicaState.ID = 2
		r.ReplicaState.Epoch = 1
		r.SessionID = session
		r.SessionEpoch = epoch
		r.MaxWaitMillis = wait
		epoch++
		return b.send(r, 17)
	}
	hasOrders := func(c *pendingCall) bool {
		for _, topic := range c.result().(*kmsg.FetchResponse).Topics {
			if topic.TopicID == idOf("orders") && len(topic.Partitions[0].RecordBatches) > 0 {
				return true
			}
		}
		return false
	}
	session = fetch(0, wanted{"orders", 0, 0}, wanted{"users", 0, 0}).result().(*kmsg.FetchResponse).SessionID

	overtaken := fetch(600_000)
	b.produce("users", 1, 0, produced("wakes the fetch"))
	finish := <-workers
	fetch(0, wanted{"orders", 0, 0}).result()
	b.produce("orders", 1, 0, produced("new"))
	finish()
	if early, next := hasOrders(overtaken), hasOrders(fetch(0)); early || !next {
		t.Errorf("the overtaken fetch has the record: %v, the next one: %v", early, next)
	}
}

// scheduled lets a test decide when deadlines pass.
type scheduled struct {
	Partitions
	at     time.Time
	expire func()
}

func (s *scheduled) Schedule(at time.Time, f func()) func() {
	s.at = at
	s.expire = f
	return func() {}
}

func TestHighWatermarkAloneDoesNotEndAFollowerFetchAtOnce(t *testing.T) {
	b := startBroker(t, vfs.NewMem(), nil)
	defer b.stop()
	deadlines := &scheduled{Partitions: b.manager}
	b.handler.InterNode = b.conn.Listener
	b.handler.Partitions = deadlines
	b.create("orders", 1)
	var session, epoch int32
	fetch := func(offset int64) *pendingCall {
		r := fetchRequest(wanted{"orders", 0, offset})
		r.ReplicaState.ID = 2
		r.ReplicaState.Epoch = 1
		r.SessionID = session
		r.SessionEpoch = epoch
		r.MaxWaitMillis = 600_000
		epoch++
		return b.send(r, 17)
	}
	answer := func(c *pendingCall) kmsg.FetchResponseTopicPartition {
		return c.result().(*kmsg.FetchResponse).Topics[0].Partitions[0]
	}
	b.produce("orders", 1, 0, produced("first"))
	session = fetch(0).result().(*kmsg.FetchResponse).SessionID

	waiting := fetch(1)
	if !waiting.pending() || time.Until(deadlines.at) > highWatermarkDelay {
		t.Fatalf("the fetch waits: %v, until %v", waiting.pending(), deadlines.at)
	}
	deadlines.expire()
	if answer(waiting).HighWatermark != 1 {
		t.Errorf("after the delay: %+v", answer(waiting))
	}
	waiting = fetch(1)
	b.produce("orders", 1, 0, produced("second"))
	if len(answer(waiting).RecordBatches) == 0 {
		t.Error("the waiting fetch has not got the next record")
	}
	b.handler.Config.RackAware = true
	if fetch(2).pending() {
		t.Error("consumers that read from the follower have to wait")
	}
}

// A throttled move asks for less than one batch at a time.
func TestLargeBatchIsNotStarvedByBusyPartitions(t *testing.T) {
	b := startBroker(t, vfs.NewMem(), nil)
	defer b.stop()
	b.handler.InterNode = b.conn.Listener
	for _, topic := range []string{"orders", "moving", "users"} {
		b.create(topic, 1)
		b.produce(topic, 1, 0, produced("record"))
	}
	first := fetchRequest(wanted{"orders", 0, 0}, wanted{"moving", 0, 0}, wanted{"users", 0, 0})
	first.Topics[1].Partitions[0].PartitionMaxBytes = 1
	var session int32
	for epoch, r := range []*kmsg.FetchRequest{first, fetchRequest(wanted{"orders", 0, 0})} {
		r.ReplicaState.ID = 2
		r.ReplicaState.Epoch = 1
		r.SessionID = session
		r.SessionEpoch = int32(epoch)
		response := b.fetch(r, 17)
		session = response.SessionID
		for _, topic := range response.Topics {
			if topic.TopicID == idOf("moving") && len(topic.Partitions[0].RecordBatches) > 0 {
				return
			}
		}
	}
	t.Error("the batch was left out of two responses")
}

func TestIdleFollowerLearnsOfANewLogStart(t *testing.T) {
	b := startBroker(t, vfs.NewMem(), nil)
	defer b.stop()
	b.handler.InterNode = b.conn.Listener
	b.create("orders", 1)
	b.produce("orders", 1, 0, produced("old"))
	var session, epoch int32
	send := func(r *kmsg.FetchRequest) *pendingCall {
		r.ReplicaState.ID = 2
		r.ReplicaState.Epoch = 1
		r.SessionID = session
		r.SessionEpoch = epoch
		r.MaxWaitMillis = 600_000
		epoch++
		return b.send(r, 17)
	}
	answer := func(c *pendingCall) kmsg.FetchResponseTopicPartition {
		return c.result().(*kmsg.FetchResponse).Topics[0].Partitions[0]
	}
	session = send(fetchRequest(wanted{"orders", 0, 1})).result().(*kmsg.FetchResponse).SessionID

	waiting := send(fetchRequest())
	r, _ := b.manager.Replica(idOf("orders"), 0)
	r.DeleteBefore(1, time.Now().Add(time.Minute), func(int64, *kerr.Error) {})
	if got := answer(waiting); got.LogStartOffset != 1 || got.ErrorCode != 0 {
		t.Errorf("the waiting fetch gets %+v, want the new start", got)
	}
	confirming := fetchRequest(wanted{"orders", 0, 1})
	confirming.Topics[0].Partitions[0].LogStartOffset = 1
	if !send(confirming).pending() {
		t.Error("a fetch that confirms the start doesn't wait for records")
	}
}
