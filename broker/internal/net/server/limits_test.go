package server

import (
	"bytes"
	"context"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/wire"
)

const anonymous = "User:ANONYMOUS"

// remote is a connection of a user at 10.0.0.host.
type remote struct {
	net.Conn
	host byte
	user string
}

func (r remote) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.IPv4(10, 0, 0, r.host)} }
func (r remote) Principal() string    { return r.user }

// limited runs a test in virtual time, and checks that the server has freed everything afterwards.
func limited(t *testing.T, cfg Config, run func(t *testing.T, dial func(host byte, user string) *client)) {
	synctest.Test(t, func(t *testing.T) {
		ln := newPipes()
		s := start(t, ln, cfg)
		var conns []net.Conn
		run(t, func(host byte, user string) *client {
			near, far := net.Pipe()
			conns = append(conns, near)
			ln.accept <- remote{far, host, user}
			synctest.Wait()
			return &client{near, t}
		})
		for _, c := range conns {
			c.Close()
		}
		s.stop()
		synctest.Wait()
		if left := len(s.conns) + s.count + int(s.outputs.Load()) + s.reading.shares.Used() + s.working.shares.Used() +
			s.reading.loans.Used() + s.working.loans.Used(); left != 0 {
			t.Errorf("%d connections and bytes are still counted", left)
		}
	})
}

// exchange returns how long the response to a request with correlation id 1 takes.
func (c *client) exchange(frame []byte) time.Duration {
	c.t.Helper()
	began := time.Now()
	go c.Write(frame)
	c.expect(1)
	return time.Since(began)
}

// stall sends half of a request on a new connection.
func stall(dial func(byte, string) *client, host byte, frame []byte) *client {
	c := dial(host, anonymous)
	go c.Write(frame[:len(frame)/2])
	synctest.Wait()
	return c
}

func TestStalledRequestsDelayOnlyTheirClient(t *testing.T) {
	limited(t, Config{Handle: answerAll, Limits: Limits{Memory: 4 << 20}}, func(t *testing.T, dial func(byte, string) *client) {
		frame := produceFrame(1, 1, make([]byte, 100<<10))
		first, light := stall(dial, 1, frame), stall(dial, 3, frame)
		time.Sleep(10 * stallTime)
		if took := dial(1, anonymous).exchange(frame); took > 0 {
			t.Errorf("a request waited for %v although there is enough memory", took)
		}
		for range 9 {
			stall(dial, 1, frame)
		}
		if took := dial(2, anonymous).exchange(frame) + dial(1, anonymous).exchange(produceFrame(1, 1, nil)); took > 0 {
			t.Errorf("another client and a small request waited for %v", took)
		}
		if took := dial(1, anonymous).exchange(frame); took == 0 || took > stallTime+evictionCheck {
			t.Errorf("the same client waited for %v", took)
		}
		first.expectClosed()
		light.exchange(frame[len(frame)/2:])
	})
}

func TestStalledClientsCannotKeepAllMemory(t *testing.T) {
	limited(t, Config{Handle: answerAll, Limits: Limits{Memory: 1 << 20}}, func(t *testing.T, dial func(byte, string) *client) {
		frame := produceFrame(1, 1, make([]byte, 150<<10)) // too large for a loan
		for host := range byte(3) {
			stall(dial, host, frame)
		}
		if took := dial(9, anonymous).exchange(frame); took < stallTime || took > stallTime+evictionCheck {
			t.Errorf("the request waited for %v", took)
		}
	})
}

// Slow clients at many addresses use up the memory without ever stalling, and connect again when they are closed.
func TestSlowClientsAtManyAddressesLeaveRoom(t *testing.T) {
	const size = 900_000
	respond := func(_ context.Context, r *wire.Request, respond wire.Responder) {
		if r.Key == wire.ProduceKey {
			answer(r, respond)
			return
		}
		respond(wire.Response{Body: r.Body.ResponseKind(), Chunks: []wire.Chunk{{Bytes: make([]byte, size)}}})
	}
	write := produceFrame(1, 1, make([]byte, size))
	for _, c := range []struct {
		name     string
		frame    []byte
		hosts    int
		patience time.Duration
	}{
		{"9 uploads", write, 9, 0},
		{"250 uploads", write, 250, stallTime + evictionCheck},
		{"250 downloads", metadataFrame(1), 250, stallTime + evictionCheck},
	} {
		t.Run(c.name, func(t *testing.T) {
			limited(t, Config{Handle: respond, Limits: Limits{Memory: 16 << 20, RequestTime: time.Minute}}, func(t *testing.T, dial func(byte, string) *client) {
				slow := make([]*client, c.hosts)
				closed := make([]atomic.Bool, c.hosts)
				connect := func(host int) {
					conn := dial(byte(host), anonymous)
					slow[host] = conn
					closed[host].Store(false)
					go func() {
						defer closed[host].Store(true)
						var err error
						for piece := range slices.Chunk(c.frame, 20_000) {
							if _, err = conn.Write(piece); err != nil {
								return
							}
							time.Sleep(time.Second)
						}
						for piece := make([]byte, 40_000); err == nil; time.Sleep(time.Second) {
							_, err = conn.Read(piece)
						}
					}()
				}
				for round := range 5 {
					for host := range slow {
						if round == 0 || closed[host].Load() {
							connect(host)
						}
					}
					if took := dial(255, anonymous).exchange(c.frame); took > c.patience {
						t.Errorf("round %d: a fast client waited for %v", round, took)
					}
					time.Sleep(1100 * time.Millisecond)
				}
				for _, conn := range slow {
					conn.Close()
				}
				time.Sleep(2 * time.Minute)
			})
		})
	}
}

// The producers behind a proxy need four times its share of the memory. They must wait, but lose no connection.
func TestSlowProducersTakeTurns(t *testing.T) {
	var waited atomic.Int32
	limits := Limits{Memory: 20 << 20, RequestTime: time.Minute, Waited: func(string, wire.Client, time.Duration) { waited.Add(1) }}
	limited(t, Config{Handle: answerAll, Limits: limits}, func(t *testing.T, dial func(byte, string) *client) {
		frame := produceFrame(1, 1, make([]byte, 500_000))
		var producers sync.WaitGroup
		for range 40 {
			c := dial(1, anonymous)
			producers.Go(func() {
				for piece := range slices.Chunk(frame, 5000) {
					time.Sleep(100 * time.Millisecond)
					c.Write(piece)
				}
				if _, _, err := c.receive(); err != nil {
					t.Error(err)
				}
			})
		}
		producers.Wait()
		if waited.Load() != 30 {
			t.Errorf("%d requests have waited, want 30", waited.Load())
		}
	})
}

func TestWrittenRecordsHoldNoMemory(t *testing.T) {
	p := newParked()
	write := func(ctx context.Context, r *wire.Request, respond wire.Responder) {
		r.Frame.ReleaseRecords()
		p.handle(ctx, r, respond)
	}
	limited(t, Config{Handle: write, Limits: Limits{Memory: 1 << 20}}, func(t *testing.T, dial func(byte, string) *client) {
		for range 10 {
			go dial(1, anonymous).Write(bytes.Repeat(produceFrame(1, 1, make([]byte, 100<<10)), 5))
		}
		synctest.Wait()
		if len(p.all) != 50 || p.all[0].Body.(*kmsg.ProduceRequest).Topics != nil {
			t.Errorf("the handler has %d of 50 requests, or they still refer to their records", len(p.all))
		}
		for _, respond := range p.queue {
			respond(wire.Response{})
		}
	})
}

func TestConnectionsOfAnAddressAreLimited(t *testing.T) {
	limited(t, Config{Handle: answerAll, Limits: Limits{ConnectionsOfIP: func(netip.Addr) int { return 1 }}}, func(t *testing.T, dial func(byte, string) *client) {
		first := dial(1, anonymous)
		dial(1, "User:a").expectClosed()
		dial(2, anonymous).exchange(metadataFrame(1))
		first.Close()
		synctest.Wait()
		dial(1, anonymous).exchange(metadataFrame(1))
	})
}

func TestHeaviestAddressGivesWay(t *testing.T) {
	limited(t, Config{Handle: answerAll, Limits: Limits{Connections: new(3)}}, func(t *testing.T, dial func(byte, string) *client) {
		oldest := dial(1, anonymous)
		second := dial(1, anonymous)
		newest := dial(1, anonymous)
		dial(1, anonymous).expectClosed()
		dial(2, anonymous).exchange(metadataFrame(1))
		newest.expectClosed()
		dial(2, anonymous).expectClosed() // it would only swap the shares
		oldest.exchange(metadataFrame(1))
		second.exchange(metadataFrame(1))
	})
}

func TestLittleMemoryCausesNoDeadlock(t *testing.T) {
	later := func(_ context.Context, r *wire.Request, respond wire.Responder) {
		time.AfterFunc(time.Millisecond, func() { answer(r, respond) })
	}
	limited(t, Config{Handle: later, Limits: Limits{Memory: 1 << 20}}, func(t *testing.T, dial func(byte, string) *client) {
		wide := kmsg.NewPtrProduceRequest()
		wide.Topics = make([]kmsg.ProduceRequestTopic, 5000)
		large := produceFrame(1, 1, make([]byte, 300<<10))
		frames := [][]byte{large, large, metadataFrame(1), large, frameOf(wide, 9, 1), frameOf(wide, 9, 1), produceFrame(1, 1, nil), large}
		all := bytes.Join(frames, nil)
		var clients sync.WaitGroup
		for n := range byte(9) {
			c := dial(n%3, anonymous)
			go c.Write(all)
			clients.Go(func() {
				for range frames {
					if _, _, err := c.receive(); err != nil {
						t.Error(err)
					}
				}
			})
		}
		clients.Wait()
	})
}

func TestSlowRequestTimesOut(t *testing.T) {
	limited(t, Config{Handle: answerAll, Limits: Limits{RequestTime: 5500 * time.Millisecond}}, func(t *testing.T, dial func(byte, string) *client) {
		c := dial(1, anonymous)
		time.Sleep(time.Minute) // the time begins with the first byte
		began := time.Now()
		for n := range 6 {
			time.Sleep(min(time.Duration(n), 1) * time.Second)
			c.Write(metadataFrame(1)[n : n+1])
		}
		c.expectClosedAfter(began, 5500*time.Millisecond)
	})
}

func TestUnreadResponsesAreLimited(t *testing.T) {
	var handled atomic.Int32
	large := func(_ context.Context, _ *wire.Request, respond wire.Responder) {
		handled.Add(1)
		respond(wire.Response{Chunks: []wire.Chunk{{Bytes: make([]byte, 100<<10)}}})
	}
	limited(t, Config{Handle: large, Limits: Limits{Memory: 4 << 20}}, func(t *testing.T, dial func(byte, string) *client) {
		for range 30 {
			dial(1, anonymous).Write(bytes.Repeat(metadataFrame(1), 10))
			synctest.Wait()
		}
		if n := handled.Load(); n < 2 || n > 10 {
			t.Errorf("%d responses of 100 KiB are in a share of 1 MiB", n)
		}
		if took := dial(2, anonymous).exchange(metadataFrame(1)); took > 0 {
			t.Errorf("another client waited for %v", took)
		}
	})
}

// Like the members of a group, the requests wait for each other.
func TestWaitingRequestsLeaveRoom(t *testing.T) {
	p := newParked()
	limited(t, Config{Handle: p.handle, Limits: Limits{Memory: 1 << 20}}, func(t *testing.T, dial func(byte, string) *client) {
		for range 20 {
			dial(1, anonymous).Write(metadataFrame(1))
		}
		synctest.Wait()
		if len(p.all) != 20 {
			t.Errorf("the handler has %d of 20 requests", len(p.all))
		}
		for _, respond := range p.queue {
			respond(wire.Response{})
		}
	})
}
