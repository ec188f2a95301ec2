package server

import (
	"bytes"
	"context"
	"net"
	"net/netip"
	"os"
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
		time.Sleep(time.Hour) // accounts stay until their penalties are over
		synctest.Wait()
		left := len(s.perIP) + len(s.perUser) + len(s.accounts) + int(s.outputs.Load())
		if all := s.budgets; all != nil {
			left += all.reading.used + all.readingLarge.used + all.producing.used + all.answering.used
		}
		if left != 0 {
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

func TestStalledRequestDelaysOnlyItsClient(t *testing.T) {
	limited(t, Config{Handle: answerAll, Limits: Limits{Memory: 4 << 20}}, func(t *testing.T, dial func(byte, string) *client) {
		frame := produceFrame(1, 1, make([]byte, 100<<10))
		stalled := dial(1, anonymous)
		stalled.Write(frame[:50<<10])
		if took := dial(2, anonymous).exchange(frame) + dial(1, anonymous).exchange(produceFrame(1, 1, nil)); took > 0 {
			t.Errorf("another client and a small request waited for %v", took)
		}
		if took := dial(1, anonymous).exchange(frame); took < stallTime || took > stallTime+evictionCheck {
			t.Errorf("the same client waited for %v", took)
		}
		stalled.expectClosed()
	})
}

func TestStalledClientsCannotKeepAllMemory(t *testing.T) {
	limited(t, Config{Handle: answerAll, Limits: Limits{Memory: 1 << 20}}, func(t *testing.T, dial func(byte, string) *client) {
		frame := produceFrame(1, 1, make([]byte, 100<<10))
		for host := range byte(3) {
			dial(host, anonymous).Write(frame[:50<<10])
		}
		if took := dial(9, anonymous).exchange(frame); took < stallTime || took > stallTime+evictionCheck {
			t.Errorf("the request waited for %v", took)
		}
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
		for range 10 {
			dial(1, anonymous).Write(bytes.Repeat(metadataFrame(1), 10))
			synctest.Wait()
		}
		if n := handled.Load(); n != 2 {
			t.Errorf("%d responses of 100 KiB are in a share of 128 KiB", n)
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
		if synctest.Wait(); len(p.all) != 20 {
			t.Errorf("the handler has %d of 20 requests", len(p.all))
		}
		for _, respond := range p.queue {
			respond(wire.Response{})
		}
	})
}

func TestLargeRequestIsSpooled(t *testing.T) {
	records, dir := bytes.Repeat([]byte("records"), spoolBytes/7+1), t.TempDir()
	limited(t, Config{Limits: Limits{Memory: 1 << 20, Spool: func(int) (SpoolFile, error) { return os.CreateTemp(dir, "") }},
		Handle: func(_ context.Context, r *wire.Request, respond wire.Responder) {
			files, _ := os.ReadDir(dir)
			if len(files) != 1 || !bytes.Equal(r.Body.(*kmsg.ProduceRequest).Topics[0].Partitions[0].Records, records) {
				t.Errorf("the records have changed, or there are %d files", len(files))
			}
			answer(r, respond)
		}}, func(_ *testing.T, dial func(byte, string) *client) {
		dial(1, anonymous).exchange(produceFrame(1, 1, records))
	})
}

func TestIncompleteLargeRequestSlowsTheNextOnes(t *testing.T) {
	const slow = spoolBytes / firstFrameBytes * slowSpoolPause
	frame, dir := produceFrame(1, 1, make([]byte, spoolBytes)), t.TempDir()
	// The pauses must not count as time of the request.
	limits := Limits{Memory: 1 << 20, RequestTime: slow / 2, Spool: func(int) (SpoolFile, error) { return os.CreateTemp(dir, "") }}
	malformed := bytes.Clone(frame)
	malformed[6] = 0x7f // an unknown version
	for _, wasted := range [][]byte{frame[:1<<20], malformed} {
		limited(t, Config{Limits: limits, Handle: answerAll}, func(t *testing.T, dial func(byte, string) *client) {
			c := dial(1, anonymous)
			c.Write(wasted)
			c.Close()
			time.Sleep(slowSpoolTime / 2)
			if took := dial(2, anonymous).exchange(frame) + dial(1, anonymous).exchange(produceFrame(1, 1, make([]byte, 1<<20))); took > 0 {
				t.Errorf("another client and an ordinary request waited for %v", took)
			}
			if took := dial(1, anonymous).exchange(frame); took < slow {
				t.Errorf("the next large request took only %v", took)
			}
			time.Sleep(slowSpoolTime / 2)
			if took := dial(1, anonymous).exchange(frame); took > 0 {
				t.Errorf("a large request waited for %v after the penalty", took)
			}
		})
	}
}

func TestConnectionsOfAClientAreLimited(t *testing.T) {
	limits := Limits{ConnectionsOfIP: func(netip.Addr) int { return 2 }, ConnectionsPerUser: 1}
	limited(t, Config{Handle: answerAll, Limits: limits}, func(t *testing.T, dial func(byte, string) *client) {
		first := dial(1, "User:a")
		dial(1, anonymous).exchange(metadataFrame(1))
		dial(1, anonymous).expectClosed()
		dial(2, "User:a").expectClosed()
		dial(2, anonymous).exchange(metadataFrame(1))
		first.Close()
		synctest.Wait()
		dial(1, "User:a").exchange(metadataFrame(1))
	})
}

func penalizeProduce(_ context.Context, r *wire.Request, respond wire.Responder) {
	if r.Key == wire.ProduceKey {
		r.Conn.Penalize(freePenalty)
	}
	answer(r, respond)
}

func TestReconnectingKeepsPenalties(t *testing.T) {
	limited(t, Config{Handle: penalizeProduce}, func(t *testing.T, dial func(byte, string) *client) {
		for n, want := range []time.Duration{0, freePenalty, freePenalty} {
			c := dial(1, anonymous)
			if took := c.exchange(produceFrame(1, 1, nil)); took != want {
				t.Errorf("connection %d waited for %v, want %v", n, took, want)
			}
			c.Close()
			synctest.Wait()
		}
	})
}

func TestPenaltiesOfAClientAddUp(t *testing.T) {
	limited(t, Config{Handle: penalizeProduce}, func(t *testing.T, dial func(byte, string) *client) {
		bad := produceFrame(1, 1, nil)
		for range 3 {
			dial(1, anonymous).Write(bad)
		}
		if took := dial(2, anonymous).exchange(bad) + dial(1, anonymous).exchange(metadataFrame(1)); took > 0 {
			t.Errorf("a first mistake and a good request waited for %v", took)
		}
		if took := dial(1, anonymous).exchange(bad); took != 3*freePenalty {
			t.Errorf("the fourth mistake waited for %v", took)
		}
	})
}

// The writer can still handle a deferred request when the reader has noticed that the client is gone.
func TestDisconnectingDuringARequestKeepsItsPenalty(t *testing.T) {
	handle := func(ctx context.Context, r *wire.Request, respond wire.Responder) {
		if r.Key != wire.ProduceKey {
			time.AfterFunc(time.Second, func() { answer(r, respond) })
			return
		}
		time.Sleep(time.Second)
		r.Conn.Penalize(time.Minute)
		answer(r, respond)
	}
	limited(t, Config{Handle: handle}, func(t *testing.T, dial func(byte, string) *client) {
		c := dial(1, anonymous)
		c.Write(append(metadataFrame(1), produceFrame(2, 1, nil)...))
		c.expect(1)
		synctest.Wait()
		c.Close()
		time.Sleep(2 * time.Second)
		next := dial(1, anonymous)
		began := time.Now()
		next.Write(produceFrame(1, 1, nil))
		_ = next.SetReadDeadline(began.Add(90 * time.Second))
		if _, err := next.Read(make([]byte, 1)); err == nil {
			t.Errorf("the second penalty was over after %v", time.Since(began))
		}
	})
}
