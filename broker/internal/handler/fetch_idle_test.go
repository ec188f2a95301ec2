package handler

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/broker/internal/log/partition"
	"github.com/leatlog/leat/broker/internal/log/replica"
	"github.com/leatlog/leat/broker/internal/log/vfs"
	"github.com/leatlog/leat/internal/kafka/metadata"
)

// sessionReader reads the topic "orders" in a session, while the clock of the handler stands still. It counts what fetches
// do with the partitions.
type sessionReader struct {
	Partitions
	b         *testBroker
	now       time.Time
	id, epoch int32
	reads     int
	watched   map[partition.Watcher]bool // also those that have been called
}

type watchedReplica struct {
	*replica.Replica
	s *sessionReader
}

func (s *sessionReader) Partition(topic metadata.UUID, index int32) (partition.Partition, *kerr.Error) {
	r, err := s.b.manager.Replica(topic, index)
	return watchedReplica{r, s}, err
}

func (r watchedReplica) Read(q partition.ReadRequest) partition.ReadResult {
	r.s.reads++
	return r.Replica.Read(q)
}

func (r watchedReplica) Watch(w partition.Watcher, high int64, epoch int32) {
	r.s.watched[w] = true
	r.Replica.Watch(w, high, epoch)
}

func (r watchedReplica) Unwatch(w partition.Watcher) {
	delete(r.s.watched, w)
	r.Replica.Unwatch(w)
}

// newSessionReader returns a reader whose partitions are all idle.
func newSessionReader(t *testing.T, partitions int32) *sessionReader {
	b := startBroker(t, vfs.NewMem(), nil)
	t.Cleanup(b.stop)
	b.create("orders", partitions)
	s := &sessionReader{Partitions: b.manager, b: b, now: time.Now(), watched: map[partition.Watcher]bool{}}
	b.handler.Partitions = s
	b.handler.Now = func() time.Time { return s.now }
	var all []wanted
	for p := range partitions {
		all = append(all, wanted{"orders", p, 0})
	}
	s.id = s.send(fetchRequest(all...)).result().(*kmsg.FetchResponse).SessionID
	s.send(fetchRequest()).result()
	return s
}

func (s *sessionReader) send(r *kmsg.FetchRequest) *pendingCall {
	r.SessionID = s.id
	r.SessionEpoch = s.epoch
	s.epoch++
	return s.b.send(r, 16)
}

// news returns the partitions of a response.
func news(c *pendingCall) map[int32]kmsg.FetchResponseTopicPartition {
	found := map[int32]kmsg.FetchResponseTopicPartition{}
	for _, topic := range c.result().(*kmsg.FetchResponse).Topics {
		for _, p := range topic.Partitions {
			found[p.Partition] = p
		}
	}
	return found
}

func TestIdlePartitionsOfASessionAreNotRead(t *testing.T) {
	for _, partitions := range []int32{4, 200} {
		s := newSessionReader(t, partitions)
		s.reads = 0
		r := fetchRequest()
		r.MaxWaitMillis = 600_000
		waiting := s.send(r)
		if !waiting.pending() {
			t.Fatal("the fetch does not wait")
		}
		s.b.produce("orders", 1, 3, produced("new"))
		if got := news(waiting); len(got) != 1 || valuesOf(t, got[3].RecordBatches) != "new" || s.reads != 1 {
			t.Errorf("%d reads of %d partitions have found %v", s.reads, partitions, got)
		}

		r = fetchRequest(wanted{"orders", 3, 1})
		r.ForgottenTopics = []kmsg.FetchRequestForgottenTopic{{TopicID: idOf("orders"), Partitions: []int32{0}}}
		s.send(r).result()
		if len(s.watched) != int(partitions)-1 {
			t.Errorf("%d of %d partitions are watched after one was forgotten", len(s.watched), partitions)
		}
		r = fetchRequest()
		r.MaxWaitMillis = 600_000
		waiting = s.send(r)
		s.epoch = finalEpoch
		s.send(fetchRequest()).result()
		if len(s.watched) != 0 {
			t.Errorf("%d partitions are watched after the end of the session", len(s.watched))
		}
		if code := waiting.result().(*kmsg.FetchResponse).ErrorCode; code != kerr.InvalidFetchSessionEpoch.Code {
			t.Errorf("the fetch that was waiting has got %v", kerr.ErrorForCode(code))
		}
	}
}

func TestIdlePartitionsReportWhatNoWriteChanges(t *testing.T) {
	s := newSessionReader(t, 2)
	s.b.produce("orders", 1, 0, produced("old"))
	s.send(fetchRequest(wanted{"orders", 0, 1})).result()
	r, _ := s.b.manager.Replica(idOf("orders"), 0)
	if err := r.Log().AdvanceStart(1); err != nil {
		t.Fatal(err)
	}
	s.now = s.now.Add(idleTime)
	if got := news(s.send(fetchRequest())); got[0].LogStartOffset != 1 {
		t.Errorf("after records were deleted: %v", got)
	}
	s.reads = 0
	s.b.create("other", 1) // as well as this, the ACLs could have changed
	s.send(fetchRequest()).result()
	if s.reads != 2 {
		t.Errorf("%d reads after a change of the metadata", s.reads)
	}
	wait := fetchRequest()
	wait.MaxWaitMillis = 600_000
	waiting := s.send(wait)
	s.b.apply(led("orders", 1, 2, 1, 1))
	waiting.result() // the election ends the wait
}

// A client that puts the responses of a session together knows what a full fetch would have told it.
func TestSessionAgreesWithFullFetches(t *testing.T) {
	const partitions = 5
	for seed := range uint64(20) {
		s := newSessionReader(t, partitions)
		random := rand.New(rand.NewPCG(seed, 1))
		var offsets, ends, told [partitions]int64
		for step := range 100 {
			var moved []wanted
			for p := range int32(partitions) {
				switch random.IntN(8) {
				case 0:
					s.b.produce("orders", 1, p, produced(fmt.Sprint(ends[p])))
					ends[p]++
				case 1, 2:
					offsets[p] = max(ends[p]-random.Int64N(4)/3, 0) // mostly to the end
					moved = append(moved, wanted{"orders", p, offsets[p]})
				}
			}
			r := fetchRequest(moved...)
			r.IsolationLevel = int8(step / 40 % 2)
			r.MinBytes = 1 + random.Int32N(10)/9
			got := news(s.send(r))
			for p := range int32(partitions) {
				if answer, ok := got[p]; ok {
					told[p] = answer.HighWatermark
				}
				if told[p] != ends[p] || len(got[p].RecordBatches) > 0 != (offsets[p] < ends[p]) {
					t.Fatalf("seed %d, step %d: partition %d is read at %d and ends at %d, but the client knows %d and gets %v",
						seed, step, p, offsets[p], ends[p], told[p], got[p])
				}
			}
		}
	}
}
