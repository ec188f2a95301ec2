package metrics

import (
	"context"
	"errors"
	"math/rand/v2"
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/stream/streamtest"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/rollup"
	"github.com/leatlog/leat/topology/serde"
)

var (
	samplesTopic = rollup.NewTopic("samples")
	resultsTopic = topology.NewTopic("results", serde.String, serde.JSON[rollup.Sample]())
	noon         = time.Date(2026, 1, 31, 12, 0, 0, 0, time.UTC)
)

// rig has senders, real receivers and a real rollup, with a fake clock. It is the Writer of the receivers, and causes their faults.
type rig struct {
	*streamtest.Driver
	t          *testing.T
	random     *rand.Rand
	now        time.Time
	rollup     rollup.Config
	partitions int
	receivers  []*Receiver
	senders    []*sender
	// isDown reports whether a partition takes no records at the moment.
	isDown func(partition int) bool

	// due has the senders that have yet to send in this second. mayFail is set if the next write can fail at random.
	due     []*sender
	mayFail bool
	// delayed has the records of failed writes that reach the topic in the next second.
	delayed []rawRecord
}

// sender is a shard of Prometheus. It sends its samples in order, and repeats a request until it has succeeded.
type sender struct {
	queue []rollup.Sample
	// lag returns how old samples must be before they are sent. backoff is the longest wait after a failure.
	lag     func() time.Duration
	backoff time.Duration
	most    int // samples in a request

	next     time.Time
	pending  int // samples at the head of the queue whose request has failed
	failures int
}

type rawRecord struct {
	partition  int
	key, value []byte
	time       time.Time
}

func newRig(t *testing.T, random *rand.Rand, partitions, receivers int, rules []rollup.Rule) *rig {
	top := topology.New()
	rollup.Aggregate(top.From(samplesTopic), "r", rollup.Config{Rules: rules}).To(resultsTopic)
	r := &rig{t: t, random: random, now: noon, rollup: rollup.Config{Rules: rules}, partitions: partitions, receivers: make([]*Receiver, receivers), isDown: func(int) bool { return false },
		Driver: streamtest.New(t, top, streamtest.ManualCommit(), streamtest.Partitions(int32(partitions)))}
	for i := range r.receivers {
		r.startReceiver(i)
	}
	return r
}

// startReceiver replaces a receiver by a new one, whose clock is a little wrong.
func (r *rig) startReceiver(i int) {
	receiver, err := NewReceiver(r, Config{ReplicaLabel: "replica", Rollup: r.rollup})
	must(r.t, err)
	skew := time.Duration(r.random.IntN(2000)-1000) * time.Millisecond
	r.receivers[i] = receiver
	receiver.now = func() time.Time { return r.now.Add(skew) }
}

func (r *rig) Partitions(context.Context) (int, error) { return r.partitions, nil }

// WriteRecords can fail after it has written any of the records. Other requests can begin and end meanwhile.
func (r *rig) WriteRecords(_ context.Context, records ...*topology.Record[string, rollup.Batch]) (err error) {
	fails := r.mayFail && r.random.IntN(20) == 0
	for _, record := range records {
		if r.random.IntN(4) == 0 {
			r.sendNext()
		}
		key, value, invalid := samplesTopic.Encode(record)
		must(r.t, invalid)
		raw := rawRecord{int(client.PartitionOf(key, int32(r.partitions))), key, value, record.Time}
		if fails || r.isDown(raw.partition) {
			err = errors.New("no answer from the cluster")
		}
		switch fate := r.random.IntN(3); {
		case r.isDown(raw.partition) || (fails && fate == 0):
		case fails && fate == 1:
			r.delayed = append(r.delayed, raw)
		default:
			r.append(raw)
		}
	}
	return err
}

func (r *rig) append(record rawRecord) {
	must(r.t, r.Input(samplesTopic).SendRaw(record.key, record.value, record.time))
}

// tick lets a second pass.
func (r *rig) tick() {
	r.now = r.now.Add(time.Second)
	delayed := r.delayed
	r.delayed = nil
	r.due = slices.DeleteFunc(slices.Clone(r.senders), func(s *sender) bool { return s.next.After(r.now) })
	for len(r.due) > 0 {
		r.sendNext()
	}
	for _, record := range delayed {
		r.append(record)
	}
	for _, receiver := range r.receivers {
		r.mayFail = false
		receiver.reportIdle(r.t.Context())
	}
}

// sendNext sends the request of the next sender that is due, to any receiver.
func (r *rig) sendNext() {
	if len(r.due) == 0 {
		return
	}
	s := r.due[0]
	r.due = r.due[1:]
	for until := r.now.Add(-s.lag()); s.failures == 0 && s.pending < min(s.most, len(s.queue)) && !s.queue[s.pending].Time.After(until); {
		s.pending++
	}
	if s.pending == 0 {
		return
	}
	r.mayFail = s.failures == 0
	switch answer := post(r.receivers[r.random.IntN(len(r.receivers))], writePath, v1(s.queue[:s.pending]...)); answer.Code {
	case http.StatusNoContent:
		if s.pending < s.most {
			s.next = r.now.Add(5 * time.Second)
		}
		s.queue = s.queue[s.pending:]
		s.pending = 0
		s.failures = 0
	case http.StatusServiceUnavailable:
		s.next = r.now.Add(min(time.Second<<min(s.failures, 10), s.backoff))
		s.failures++
	default:
		r.t.Fatalf("%d %s", answer.Code, answer.Body)
	}
}
