package server

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/wire"
)

// turnPenalty is the penalty for each turn of expensive.
const turnPenalty = 10 * time.Second

// expensive is a handler for which Produce requests with records need a turn. If they have only one byte, it closes the
// connection, as a broker does after an error with acks=0. Requests of other APIs get a penalty.
type expensive struct{ turns, ordinary atomic.Int32 }

func (e *expensive) handle(_ context.Context, r *wire.Request, respond wire.Responder) {
	produce, ok := r.Body.(*kmsg.ProduceRequest)
	if !ok {
		r.Conn.Penalize(time.Minute)
		answer(r, respond)
		return
	}
	records := produce.Topics[0].Partitions[0].Records
	if len(records) == 0 {
		e.ordinary.Add(1)
	} else if r.Conn.AwaitTurn() {
		e.turns.Add(1)
		r.Conn.EndTurn(turnPenalty)
	}
	if len(records) == 1 {
		respond(wire.Response{Close: true})
	} else {
		answer(r, respond)
	}
}

func TestExpensiveRequestsTakeTurns(t *testing.T) {
	for _, records := range []string{"x", "answered"} {
		var e expensive
		limited(t, Config{Handle: e.handle}, func(t *testing.T, dial func(byte, string) *client) {
			for range 50 {
				dial(1, anonymous).Write(produceFrame(1, 1, []byte(records)))
			}
			if synctest.Wait(); e.turns.Load() != 1 {
				t.Errorf("%s: %d requests were handled at once", records, e.turns.Load())
			}
			if took := dial(1, anonymous).exchange(produceFrame(1, 1, nil)); took > 0 {
				t.Errorf("%s: an ordinary request of the same client waited for %v", records, took)
			}
			dial(2, anonymous).Write(produceFrame(1, 1, []byte(records)))
			if synctest.Wait(); e.turns.Load() != 2 {
				t.Errorf("%s: another client has to wait", records)
			}
			time.Sleep(3 * turnPenalty)
			if n := e.turns.Load() - 2; n != 3 {
				t.Errorf("%s: %d more requests were handled during three penalties", records, n)
			}
		})
	}
}

func TestSlowedClientsAreReported(t *testing.T) {
	var e expensive
	causes := make(chan string, 10)
	limits := Limits{Slowed: func(cause string, client wire.Client) { causes <- client.Principal + " " + cause }}
	limited(t, Config{Handle: e.handle, Limits: limits}, func(t *testing.T, dial func(byte, string) *client) {
		bomb := produceFrame(1, 1, []byte("answered"))
		for _, step := range []struct {
			name  string
			frame []byte
			want  string
		}{
			{"the first turn", bomb, ""},
			{"the second turn", bomb, "User:a " + turnCause},
			{"an ordinary request", produceFrame(1, 1, nil), ""},
			{"a request with a penalty", metadataFrame(1), "User:a " + penaltyCause},
		} {
			dial(1, "User:a").Write(step.frame)
			synctest.Wait()
			got := ""
			if len(causes) > 0 {
				got = <-causes
			}
			if got != step.want {
				t.Errorf("%s: got %q, want %q", step.name, got, step.want)
			}
		}
	})
}

func TestOtherPenaltiesDoNotDelayTurns(t *testing.T) {
	var e expensive
	limited(t, Config{Handle: e.handle}, func(t *testing.T, dial func(byte, string) *client) {
		dial(1, anonymous).Write(metadataFrame(1))
		if took := dial(1, anonymous).exchange(produceFrame(1, 1, []byte("answered"))); took > 0 {
			t.Errorf("the request waited for %v", took)
		}
	})
}

// The wait for a turn ends after a timeout and at a shutdown. The next request of the connection must not overtake the one
// that waited.
func TestConnectionWithoutATurnIsClosed(t *testing.T) {
	for _, shutdown := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			var e expensive
			ln := newPipes()
			s := start(t, ln, Config{Handle: e.handle, Limits: Limits{RequestTime: time.Second}})
			defer time.Sleep(time.Hour) // accounts stay until their penalties are over
			defer s.stop()
			near, far := net.Pipe()
			ln.accept <- far
			c, frame := &client{near, t}, produceFrame(1, 1, []byte("answered"))
			c.exchange(frame)
			c.Write(append(frame, produceFrame(2, 1, nil)...))
			synctest.Wait()
			began, want := time.Now(), time.Second
			if shutdown {
				want = 0
				go s.Shutdown(context.Background())
			}
			c.expectClosedAfter(began, want)
			if synctest.Wait(); e.turns.Load() != 1 || e.ordinary.Load() != 0 {
				t.Errorf("shutdown %v: %d requests got a turn, and %d later ones were handled", shutdown, e.turns.Load(), e.ordinary.Load())
			}
		})
	}
}

func TestRequestsThatWaitForATurnHoldLittleMemory(t *testing.T) {
	var e expensive
	limited(t, Config{Handle: e.handle, Limits: Limits{Memory: parkedFraction << 20}}, func(t *testing.T, dial func(byte, string) *client) {
		large := produceFrame(1, 1, make([]byte, 1500<<10))
		dial(1, anonymous).exchange(large) // gets the turn and a penalty
		second := dial(1, anonymous)
		second.Write(large) // waits, although it exceeds the limit by itself
		third := dial(1, anonymous)
		third.Write(large)
		third.expectClosedAfter(time.Now(), 0)
		second.expect(1)
	})
}

func TestRequestThatWaitsForATurnGivesWay(t *testing.T) {
	var e expensive
	limited(t, Config{Handle: e.handle, Limits: Limits{Memory: 4 << 20}}, func(t *testing.T, dial func(byte, string) *client) {
		large := produceFrame(1, 1, make([]byte, 1<<20)) // uses up the memory for Produce requests
		c := dial(1, anonymous)
		c.exchange(large)
		c.Write(large)
		if took := dial(2, anonymous).exchange(large); took > stallTime+evictionCheck {
			t.Errorf("another client waited for %v", took)
		}
		c.expectClosed()
	})
}
