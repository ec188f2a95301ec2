package stream_test

import (
	"bytes"
	"context"
	"net"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/sealed"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream"
)

// Requests of a start, by their keys in the protocol.
const (
	fetchRequest       = 1
	offsetFetchRequest = 9
	syncRequest        = 14
)

// outage kills a broker in the middle of an app's request.
type outage struct {
	broker  *brokertest.Broker
	begin   sync.Once
	began   chan struct{}
	tell    sync.Once
	told    chan struct{} // closed when the app's log says that no broker answers
	started atomic.Bool   // the app is a member of its group
	loses   bool          // drop the request that triggers the outage
}

func newOutage(b *brokertest.Broker) *outage {
	return &outage{broker: b, began: make(chan struct{}), told: make(chan struct{})}
}

func (o *outage) start() {
	o.begin.Do(func() {
		o.broker.Kill()
		close(o.began)
	})
}

// Write is the app's log.
func (o *outage) Write(line []byte) (int, error) {
	switch {
	case bytes.Contains(line, []byte("no broker answers, waiting")):
		o.tell.Do(func() { close(o.told) })
	case bytes.Contains(line, []byte("assigned the tasks")):
		o.started.Store(true)
	}
	if os.Getenv("LEAT_TEST_LOG") != "" {
		return os.Stderr.Write(line)
	}
	return len(line), nil
}

// at returns a dialer that triggers the outage when a started app sends a request with this API key. The request may
// reach the broker, but gets no response.
func (o *outage) at(key int16, dial client.Dialer) client.Dialer {
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		c, err := dial(ctx, network, address)
		if err != nil {
			return nil, err
		}
		return &lastRequest{c, o, key}, nil
	}
}

// lastRequest is a connection on which one request is the last for a while.
type lastRequest struct {
	net.Conn
	outage *outage
	key    int16
}

func (c *lastRequest) Write(b []byte) (int, error) {
	last := len(b) >= 6 && int16(b[4])<<8|int16(b[5]) == c.key && (c.outage.started.Load() || c.key == syncRequest)
	if last && c.outage.loses {
		c.outage.start()
	}
	n, err := c.Conn.Write(b)
	if last {
		c.outage.start()
	}
	return n, err
}

// await waits until the outage has outlasted the app's startup retries, and the app has logged it.
func (o *outage) await(t *testing.T) {
	t.Helper()
	for _, c := range []chan struct{}{o.began, o.told} {
		select {
		case <-c:
		case <-time.After(await.Timeout):
			t.Fatal("the app has not noticed that its broker is away")
		}
	}
}

// newOutageCluster starts a broker of its own for a test that kills it.
func newOutageCluster(t *testing.T) (*brokertest.Broker, *cluster) {
	t.Helper()
	if os.Getenv("LEAT_TEST_KAFKA") != "" {
		t.Skip("it kills its broker")
	}
	b := brokertest.Start(t, brokertest.InMemoryNetwork())
	c := &cluster{t: t, addr: b.Addr(), prefix: "t-"}
	var err error
	c.client, err = client.New(client.Config{Bootstrap: []string{b.Addr()}, Dialer: b.Dial})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.client.Close)
	return b, c
}

// All brokers are down for longer than a request is normally retried. Whichever request was interrupted, the app logs
// the outage, waits, and resumes. Each record is counted exactly once.
func TestAppOutlivesAnOutage(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	cases := []struct {
		name    string
		request int16 // the key of the last one that the broker gets
		joins   bool  // another process of the app runs
	}{
		{"ending a transaction", endRequest, false},
		{"rebalancing", syncRequest, true},
		{"looking up its offsets", offsetFetchRequest, false},
		{"restoring", fetchRequest, false},
	}
	for _, when := range cases[:slow.Size(1, len(cases))] {
		t.Run(when.name, func(t *testing.T) {
			t.Parallel()
			b, c := newOutageCluster(t)
			in, out := c.topic("lines", 1), c.topic("counts", 1)
			first := c.start(wordCount(t, in, out), func(cfg *stream.Config) { cfg.Dialer = b.Dial })
			first.reach(stream.Running)
			r := c.reader(out)
			got := newCounts()
			c.produce(in, lines("wN", 500)...)
			got.reach(r, 50, tenWords...)
			if !when.joins {
				first.stopped()
			}
			c.produce(in, lines("wN", 500)...)

			o := newOutage(b)
			app := c.start(wordCount(t, in, out), func(cfg *stream.Config) {
				cfg.Dialer = o.at(when.request, b.Dial)
				cfg.Logger = zerolog.New(o).Level(zerolog.InfoLevel).With().Timestamp().Logger()
				cfg.StartTimeout = time.Second // less than it takes until the log says so
				cfg.SessionTimeout = 2 * time.Second
			})
			o.await(t)
			b.Restart()
			got.reach(r, 100, tenWords...)
			app.reach(stream.Running)
			c.produce(in, lines("end", 1)...)
			got.reach(r, 1, "end")
			got.reach(r, 100, tenWords...)
			app.stopped()
			if when.joins {
				first.stopped()
			}
		})
	}
}

// Each node of a cluster is away for a while. The app continues, and everything counts once.
func TestAppOnACluster(t *testing.T) {
	slow.Test(t)
	if os.Getenv("LEAT_TEST_KAFKA") != "" {
		t.Skip("it kills its brokers")
	}
	t.Parallel()
	nodes := brokertest.StartCluster(t, 3)
	c := &cluster{t: t, prefix: "t-"}
	var err error
	c.client, err = client.New(client.Config{Bootstrap: nodes.Addrs()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.client.Close)
	in, out := c.topic("lines", 2), c.topic("counts", 1)
	app := c.start(wordCount(t, in, out), func(cfg *stream.Config) { cfg.Bootstrap = nodes.Addrs() })
	r := c.reader(out)
	got := newCounts()
	for i := range slow.Size(1, nodes.Size()) {
		c.produce(in, lines("wN", 500)...)
		nodes.Node(i).Kill()
		c.produce(in, lines("wN", 500)...)
		got.reach(r, int64(100*(i+1)), tenWords...)
		nodes.Restart(i)
	}
	app.stopped()
}

// An app whose group has dropped it waits for a new producer. It can be stopped nevertheless.
func TestStopEndsTheWaitForBrokers(t *testing.T) {
	t.Parallel()
	slow.Test(t)
	b, c := newOutageCluster(t)
	first, second := newOutage(b), newOutage(b)
	first.loses = true
	app := c.start(wordCount(t, c.topic("lines", 1), c.topic("counts", 1)), func(cfg *stream.Config) {
		cfg.Dialer = second.at(initRequest, first.at(syncRequest, b.Dial))
		cfg.Logger = zerolog.New(first).Level(zerolog.InfoLevel)
		sealed.Edit(cfg).StopTimeout = 300 * time.Millisecond
	})
	<-first.began
	second.started.Store(true)
	b.Restart() // it has forgotten the member
	select {
	case <-second.began:
	case <-time.After(await.Timeout):
		t.Fatal("the app has not asked for a producer")
	}
	app.stop()
	select {
	case err := <-app.done:
		app.done <- err
		if err != nil {
			t.Errorf("nothing was left to be committed: %v", err)
		}
	case <-time.After(await.Timeout):
		t.Error("the app does not stop")
	}
}

func TestAppStartsBeforeItsBroker(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	b, c := newOutageCluster(t)
	in, out := c.topic("lines", 1), c.topic("counts", 1)
	c.produce(in, lines("wN", 500)...)
	o := newOutage(b)
	o.start()
	app := c.start(wordCount(t, in, out), func(cfg *stream.Config) {
		cfg.Dialer = b.Dial
		cfg.Logger = zerolog.New(o)
	})
	o.await(t)
	b.Restart()
	newCounts().reach(c.reader(out), 50, tenWords...)
	app.stopped()
}

// A wrong address must be reported as an error, not treated as an outage.
func TestStartFailsWhereNoBrokerIs(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	app, err := stream.New(wordCount(t, "in", "out"), stream.Config{AppID: "lost", Bootstrap: []string{"127.0.0.1:1"}, StartTimeout: 300 * time.Millisecond})
	if err != nil {
		t.Fatal(err)
	}
	begin := time.Now()
	err = app.Run(t.Context())
	if err == nil || !strings.Contains(err.Error(), "no broker answers at [127.0.0.1:1]") {
		t.Errorf("Run: %v", err)
	}
	if took := time.Since(begin); took < 300*time.Millisecond {
		t.Errorf("it has waited for %v only", took)
	}
}
