package node

import (
	"bytes"
	"errors"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/broker/internal/cluster/controller"
	"github.com/leatlog/leat/broker/internal/cluster/quorum"
	"github.com/leatlog/leat/broker/internal/scheduling"
	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/kafka/wire"
)

// fakeQuorum commits when it is told.
type fakeQuorum struct {
	mu      sync.Mutex
	log     *MetadataLog
	offset  int64
	entries []func(error)
	sizes   []int // changes of each entry
	lead    error // returned when the controller asks to confirm its leadership
}

func (q *fakeQuorum) Confirm(_ int32, done func(error)) {
	q.mu.Lock()
	defer q.mu.Unlock()
	done(q.lead)
}

func (q *fakeQuorum) Propose(_ int32, value []byte, done func(int64, error)) {
	changes, err := metadata.Decode(value)
	if err != nil {
		panic(err)
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	q.sizes = append(q.sizes, len(changes))
	q.entries = append(q.entries, func(err error) {
		if err == nil {
			q.log.Apply(quorum.Entry{Offset: q.offset, Epoch: 1, Value: value})
			q.offset++
		}
		done(q.offset-1, err)
	})
}

// settle ends the oldest entry in flight.
func (q *fakeQuorum) settle(err error) {
	q.mu.Lock()
	if len(q.entries) != 1 {
		panic("one entry must be in flight")
	}
	f := q.entries[0]
	q.entries = q.entries[1:]
	q.mu.Unlock()
	f(err)
}

// real is a Runtime of goroutines; the node never stops.
var real = scheduling.Runtime{
	Now:       time.Now,
	AfterFunc: func(d time.Duration, f func()) func() bool { return time.AfterFunc(d, f).Stop },
	Go:        func(f func()) { go f() },
	Wait: func(start func(wake func())) bool {
		woken := make(chan struct{})
		start(func() { close(woken) })
		<-woken
		return true
	},
}

// newTestLog returns a log that calls listen and leads nothing.
func newTestLog(t *testing.T, listen func(*metadata.Image, *metadata.Delta)) *MetadataLog {
	return NewMetadataLog(MetadataLogConfig{Runtime: real, Logger: zerolog.Nop(), Listen: listen,
		Leader: func(int32, int32, *metadata.Image) {}, Fatal: func(err error) { t.Error(err) }})
}

func ignore(*metadata.Image, *metadata.Delta) {}

// withController runs test with a controller that leads, and a registered, unfenced broker 1.
func withController(t *testing.T, test func(t *testing.T, c *Controller, q *fakeQuorum)) {
	synctest.Test(t, func(t *testing.T) {
		log := newTestLog(t, ignore)
		q := &fakeQuorum{log: log}
		last := byte(0)
		c := NewController(ControllerConfig{Runtime: real, Log: log, Random: bytes.NewReader(make([]byte, 1<<16)), Logger: zerolog.Nop(),
			Core: controller.New(controller.Config{NodeID: 1, Partitions: 1, Replication: 1, Session: 9 * time.Second,
				NewTopicID: func() (metadata.UUID, error) { last++; return metadata.UUID{last}, nil }}),
			ClusterID: func() string { return "" }, Activated: func() {}})
		c.quorum = q
		c.LeaderChanged(true, 1, log.Image())
		synctest.Wait()
		q.settle(nil)
		register := c.ask(controller.RegistrationRequest(&metadata.Broker{ID: 1}))
		synctest.Wait()
		q.settle(nil)
		heartbeat := kmsg.NewPtrBrokerHeartbeatRequest()
		heartbeat.BrokerID = 1
		heartbeat.BrokerEpoch = (<-register).(*kmsg.BrokerRegistrationResponse).BrokerEpoch
		heartbeat.CurrentMetadataOffset = log.Image().Offset()
		beat := c.ask(heartbeat)
		synctest.Wait()
		q.settle(nil)
		if r := (<-beat).(*kmsg.BrokerHeartbeatResponse); r.ErrorCode != 0 || r.IsFenced {
			t.Fatalf("heartbeat: %+v", r)
		}
		test(t, c, q)
		c.Close()
		log.Close()
	})
}

func (c *Controller) ask(request kmsg.Request) <-chan kmsg.Response {
	response := make(chan kmsg.Response, 1)
	c.Submit(request, func(r kmsg.Response) { response <- r })
	return response
}

func create(name string) *kmsg.CreateTopicsRequest {
	request := kmsg.NewPtrCreateTopicsRequest()
	topic := kmsg.NewCreateTopicsRequestTopic()
	topic.Topic = name
	topic.NumPartitions = 1
	topic.ReplicationFactor = 1
	request.Topics = append(request.Topics, topic)
	return request
}

func TestControllerCommitsABurstAsOneEntry(t *testing.T) {
	withController(t, func(t *testing.T, c *Controller, q *fakeQuorum) {
		first := c.ask(create("first"))
		synctest.Wait()
		var rest []<-chan kmsg.Response
		for n := range 5 {
			rest = append(rest, c.ask(create(string(rune('a'+n)))))
		}
		synctest.Wait()
		q.settle(nil)
		<-first
		synctest.Wait()
		if last := q.sizes[len(q.sizes)-1]; last != 10 {
			t.Errorf("the second entry has %d changes, want those of five topics", last)
		}
		for _, answer := range rest {
			select {
			case <-answer:
				t.Error("answered before the commit")
			default:
			}
		}
		q.settle(nil)
		for _, answer := range rest {
			if a := <-answer; wire.ErrorOf(a) != nil {
				t.Errorf("%+v", a)
			}
		}
		if n := q.log.Image().TopicCount(); n != 6 {
			t.Errorf("%d topics", n)
		}
	})
}

func TestControllerFailsWhatWasNotCommitted(t *testing.T) {
	withController(t, func(t *testing.T, c *Controller, q *fakeQuorum) {
		first := c.ask(create("first"))
		synctest.Wait()
		second := c.ask(create("second"))
		synctest.Wait()
		q.settle(errors.New("disk full"))
		for _, answer := range []<-chan kmsg.Response{first, second} {
			if a := <-answer; wire.ErrorOf(a) != kerr.NotController {
				t.Errorf("%+v", a)
			}
		}
		synctest.Wait()
		again := c.ask(create("first"))
		synctest.Wait()
		q.settle(nil)
		if a := <-again; wire.ErrorOf(a) != nil {
			t.Errorf("%+v", a)
		}
	})
}

// A topic may have been deleted since by a controller that this one has not heard of.
func TestSuspendedControllerDoesNotSayWhatItKnew(t *testing.T) {
	withController(t, func(t *testing.T, c *Controller, q *fakeQuorum) {
		first := c.ask(create("known"))
		synctest.Wait()
		q.settle(nil)
		<-first
		if a := <-c.ask(create("known")); wire.ErrorOf(a) != kerr.TopicAlreadyExists {
			t.Errorf("%+v", a)
		}
		q.mu.Lock()
		q.lead = quorum.ErrLeadershipLost
		q.mu.Unlock()
		if a := <-c.ask(create("known")); wire.ErrorOf(a) != kerr.NotController {
			t.Errorf("%+v", a)
		}
	})
}

// A response that changes nothing may wait for an earlier entry. That entry's commit doesn't prove that the
// controller is still the leader, because it may have been committed before the controller was suspended.
func TestSuspendedControllerDoesNotSayWhatItKnewAfterACommit(t *testing.T) {
	withController(t, func(t *testing.T, c *Controller, q *fakeQuorum) {
		made := c.ask(create("first"))
		synctest.Wait()
		validation := create("second")
		validation.ValidateOnly = true
		asked := c.ask(validation)
		synctest.Wait()
		q.mu.Lock()
		q.lead = quorum.ErrNotLeader
		q.mu.Unlock()
		q.settle(nil)
		if err := wire.ErrorOf(<-made); err != nil {
			t.Errorf("what was committed is answered with %v", err)
		}
		if a := <-asked; wire.ErrorOf(a) != kerr.NotController {
			t.Errorf("whether a topic exists is answered with %+v, want NOT_CONTROLLER", a)
		}
	})
}

func TestControllerForgetsAnEntryOfAnEarlierLeadership(t *testing.T) {
	withController(t, func(t *testing.T, c *Controller, q *fakeQuorum) {
		lost := c.ask(create("lost"))
		synctest.Wait()
		c.LeaderChanged(false, 2, q.log.Image())
		if a := <-lost; wire.ErrorOf(a) != kerr.NotController {
			t.Errorf("%+v", a)
		}
		c.LeaderChanged(true, 3, q.log.Image())
		synctest.Wait()
		// The old entry and the new leader's first one are in flight; the old one fails late.
		q.mu.Lock()
		old := q.entries[0]
		q.entries = q.entries[1:]
		q.mu.Unlock()
		old(quorum.ErrLeadershipLost)
		synctest.Wait()
		q.settle(nil)
		synctest.Wait()
		if id, epoch := q.log.Image().Controller(); id != 1 || epoch != 3 || !c.Active() {
			t.Errorf("controller %d in epoch %d, active %v", id, epoch, c.Active())
		}
	})
}

func TestControllerRefusesAfterItsEnd(t *testing.T) {
	withController(t, func(t *testing.T, c *Controller, _ *fakeQuorum) {
		c.Close()
		if a := <-c.ask(create("late")); wire.ErrorOf(a) != kerr.NotController {
			t.Errorf("answer after the end: %+v", a)
		}
	})
}

func TestMetadataLogStopsAtWhatItCannotRead(t *testing.T) {
	var fatal error
	log := newTestLog(t, ignore)
	log.cfg.Fatal = func(err error) { fatal = err }
	log.Apply(quorum.Entry{Offset: 0, Value: []byte(`{"v":9,"changes":[]}`)})
	if !errors.Is(fatal, metadata.ErrVersion) {
		t.Errorf("fatal = %v", fatal)
	}
	log.Apply(quorum.Entry{Offset: 1, Value: metadata.Encode([]metadata.Change{&metadata.ClusterChange{ID: "x"}})})
	if log.Image().ClusterID() != "" {
		t.Error("an entry after the one that could not be read was applied")
	}
}

func TestMetadataLogRestoresAndListens(t *testing.T) {
	source := newTestLog(t, ignore)
	topic := metadata.UUID{1}
	source.Apply(quorum.Entry{Offset: 4, Epoch: 2, Value: metadata.Encode([]metadata.Change{
		&metadata.TopicChange{Name: "t", ID: topic},
		&metadata.PartitionChange{Topic: topic, Partition: metadata.Partition{Replicas: []int32{1}, ISR: []int32{1}, Leader: 1}}})})
	seen := make(chan *metadata.Delta)
	log := newTestLog(t, func(_ *metadata.Image, d *metadata.Delta) { seen <- d })
	if err := log.Restore(5, 2, source.Snapshot()); err != nil {
		t.Fatal(err)
	}
	log.Apply(quorum.Entry{Offset: 5, Epoch: 2, Value: metadata.Encode([]metadata.Change{&metadata.TopicRemovedChange{ID: topic}})})
	if d := <-seen; len(d.TopicsCreated) != 1 || d.Offset != 4 {
		t.Errorf("%+v", d)
	}
	told := make(chan struct{})
	log.WhenPublished(5, func() { close(told) })
	if log.Published().Offset() > 4 {
		t.Error("published before the listener acted")
	}
	if d := <-seen; len(d.TopicsRemoved) != 1 || d.Offset != 5 {
		t.Errorf("%+v", d)
	}
	<-told
	log.WhenPublished(5, func() {})
	log.Close()
	if log.Published().Offset() != 5 || len(log.watchers) != 0 {
		t.Errorf("published %d, %d watchers", log.Published().Offset(), len(log.watchers))
	}
	if err := log.Restore(9, 3, []byte("junk")); err == nil {
		t.Error("a damaged snapshot is restored")
	}
}

// A watcher gets the first image that it wants, or the latest when its time is over.
func TestMetadataLogCallsWatchers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log := newTestLog(t, ignore)
		apply := func(offset int64, name string) {
			log.Apply(quorum.Entry{Offset: offset, Value: metadata.Encode([]metadata.Change{&metadata.TopicChange{Name: name, ID: metadata.UUID{byte(offset + 1)}}})})
		}
		knows := func(name string) func(*metadata.Image) bool {
			return func(image *metadata.Image) bool { _, ok := image.Topic(name); return ok }
		}
		calls := make(chan string, 9)
		wait := func(name string) {
			log.When(knows(name), time.Second, func(image *metadata.Image) { calls <- fmt.Sprint(name, " at ", image.Offset()) })
		}
		wait("second")
		wait("never")
		apply(0, "first")
		synctest.Wait()
		if len(calls) != 0 {
			t.Errorf("called too early: %s", <-calls)
		}
		wait("first")
		apply(1, "second")
		apply(2, "third")
		for _, want := range []string{"first at 0", "second at 1", "never at 2"} {
			if got := <-calls; got != want {
				t.Errorf("called: %s, want %s", got, want)
			}
		}
		log.mu.Lock()
		defer log.mu.Unlock()
		if len(log.watchers) != 0 {
			t.Errorf("%d still wait", len(log.watchers))
		}
	})
}

// Seed 2151: a suspended controller answered the heartbeat of its own broker, which had been replaced. That broker
// then acted as the coordinator, and gave a producer a final error.
func TestSuspendedControllerAnswersNoHeartbeat(t *testing.T) {
	withController(t, func(t *testing.T, c *Controller, q *fakeQuorum) {
		b, _ := q.log.Image().Broker(1)
		heartbeat := &kmsg.BrokerHeartbeatRequest{BrokerID: b.ID, BrokerEpoch: b.Epoch}
		if err := wire.ErrorOf(<-c.ask(heartbeat)); err != nil {
			t.Fatal(err)
		}
		q.mu.Lock()
		q.lead = quorum.ErrNotLeader
		q.mu.Unlock()
		if err := wire.ErrorOf(<-c.ask(heartbeat)); err != kerr.NotController {
			t.Errorf("got %v, want NOT_CONTROLLER", err)
		}
	})
}
