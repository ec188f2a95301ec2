package upstream

import (
	"context"
	"encoding/binary"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/stream/internal/engine/progress"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// deafConn drops the requests for offsets while isDeaf is set. It relies on the client writing each request with one call.
type deafConn struct {
	net.Conn
	isDeaf *atomic.Bool
}

func (c deafConn) Write(b []byte) (int, error) {
	if c.isDeaf.Load() && kmsg.Key(binary.BigEndian.Uint16(b[4:])) == kmsg.ListOffsets {
		return len(b), nil
	}
	return c.Conn.Write(b)
}

// connect returns a client of a new broker that has the plan topic of the app "ads".
func connect(t *testing.T, isDeaf *atomic.Bool) *client.Client {
	dial := func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(ctx, network, address)
		return deafConn{conn, isDeaf}, err
	}
	c, err := client.New(client.Config{Bootstrap: []string{brokertest.Start(t, brokertest.InMemoryDisk()).Addr()}, Dialer: dial})
	check(t, err)
	t.Cleanup(c.Close)
	check(t, c.CreateTopics(t.Context(), plantopic.Describe("ads", 1)))
	return c
}

func TestInputsAreHeldWhileASearchHangs(t *testing.T) {
	t.Parallel()
	var isDeaf atomic.Bool
	w := NewWatcher(Config{Client: connect(t, &isDeaf), App: "shop", Plan: &plan.Physical{}, Inputs: []string{"cities"}, Patience: time.Hour, Now: time.Now})
	defer w.Forget()
	isHeld := func() bool {
		supply, isSupplied := w.Hold(progress.NewSnapshot(time.Now().UnixMilli())).Supplied["cities"]
		return isSupplied && supply.Until == 0 && !w.HasFed(time.Now())
	}
	await.True(t, "a complete search", func() bool { return w.Read(t.Context(), true) == nil && !isHeld() })

	w.Forget()
	check(t, w.cfg.Client.CreateTopics(t.Context(), plantopic.Describe("mail", 1)))
	isDeaf.Store(true)
	check(t, w.Read(t.Context(), true))
	if w.searcher.results == nil || !isHeld() {
		t.Fatal("after a takeover, Read must return before the search does, and the input must be held")
	}
	await.True(t, "health names the unread plan", func() bool {
		check(t, w.Read(t.Context(), true))
		return strings.Contains(w.Status().Unknown, "read: mail;") // the plan of ads is still known
	})
}

func TestAppThatNeverCompletedAStartRetires(t *testing.T) {
	t.Parallel()
	c := connect(t, new(atomic.Bool))
	tried := time.Now().Add(-25 * time.Hour)
	check(t, plantopic.Write(t.Context(), c, "ads", "ads/note", []byte("first start"), tried))
	l := life{isOutdated: true}
	check(t, l.refresh(t.Context(), &Config{Client: c, Now: time.Now}, "ads"))
	if !l.IsRetired(time.Now().UnixMilli()) || l.IsRetired(tried.Add(time.Hour).UnixMilli()) {
		t.Errorf("the app tried to start at %d, and has the life %+v", tried.UnixMilli(), l.UpstreamLife)
	}
}

func TestRecordedGapsHideOnlyMarkers(t *testing.T) {
	t.Parallel()
	c := connect(t, new(atomic.Bool))
	ctx, topics := t.Context(), []string{"aborted", "committed"}
	producer, err := c.NewProducer(ctx, client.ProducerConfig{TransactionalID: "web"})
	check(t, err)
	defer producer.Close()
	write := func(name string) {
		topic, err := producer.Topic(ctx, name)
		check(t, err)
		check(t, topic.Append(0, time.Now().UnixMilli(), nil, []byte("click"), nil))
		check(t, producer.Flush(ctx))
		check(t, producer.EndTransaction(ctx, name == "committed"))
	}
	for _, name := range topics {
		check(t, c.CreateTopics(ctx, client.NewTopic{Name: name, Partitions: 1, Replication: 1}))
		write(name)
	}
	a := &watched{UpstreamApp: progress.UpstreamApp{ID: "ads", Topics: topics}, cfg: &Config{Client: c, Now: time.Now}, gaps: map[client.Partition]plantopic.Gap{}}
	unread := func() []string {
		a.update(a.UpstreamApp)
		s, err := a.read(ctx, 0) // an app that isn't stalled yet is never inspected
		check(t, err)
		return slices.DeleteFunc(slices.Clone(topics), func(topic string) bool { return !s.Topics[topic][0].HasRecords() })
	}
	if got := unread(); !slices.Equal(got, topics) {
		t.Fatalf("at first, the topics %v are unread", got)
	}
	await.True(t, "only the committed record is unread", func() bool {
		check(t, plantopic.RecordGaps(ctx, c, "ads", topics, time.Now))
		return slices.Equal(unread(), []string{"committed"})
	})
	write("aborted")
	if got := unread(); !slices.Equal(got, topics) {
		t.Errorf("after further input, the topics %v are unread", got)
	}
}
