package streamtest_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/topology"
)

var errServiceDown = errors.New("the service is down")

// asyncEvents adds an exclamation mark to each value, unless call fails.
func asyncEvents(call func(ctx context.Context, value string) error, opts ...topology.AsyncOption) *topology.Topology {
	top := topology.New()
	top.From(eventsTopic).MapValuesAsync("calls", func(ctx context.Context, r *textRecord) (string, error) {
		return r.Value + "!", call(ctx, r.Value)
	}, opts...).To(resultsTopic)
	return top
}

func TestAsyncRetryHoldsUpOnlyItsKey(t *testing.T) {
	s := newScenario(t, asyncEvents(func(_ context.Context, value string) error {
		if strings.HasPrefix(value, "bad") {
			return errServiceDown
		}
		return nil
	}, topology.OnError(topology.Retry(3, time.Second).Then(topology.DeadLetter(resultsTopic.Name)))))
	s.events.Send("a", "bad", s.Now())
	s.events.Send("a", "1", s.Now())
	s.events.SendNull("a", s.Now())
	s.events.Send("b", "2", s.Now())
	if err := errors.Join(s.events.SendRaw(nil, []byte("bad, no key"), s.Now()), s.events.SendRaw(nil, []byte("3"), s.Now())); err != nil {
		t.Fatal(err)
	}
	s.expect("2!", "3!")
	s.Crash()
	s.Advance(time.Second)
	s.Advance(time.Second)
	s.expect()
	s.Advance(time.Second)
	s.expect("bad", "bad, no key", "1!", "")
}

func TestAsyncTimeoutFailsTheTask(t *testing.T) {
	s := newScenario(t, asyncEvents(func(ctx context.Context, _ string) error {
		<-ctx.Done()
		return ctx.Err()
	}, topology.CallTimeout(time.Millisecond)))
	if err := s.events.TrySend("a", "1", s.Now()); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("error %v, want a timeout", err)
	}
}

func TestAsyncAgainstModel(t *testing.T) {
	slow.Extra(t)
	var fails func() bool
	build := func() *topology.Topology {
		return asyncEvents(func(context.Context, string) error {
			if fails() {
				return errServiceDown
			}
			return nil
		}, topology.Concurrency(2), topology.OnError(topology.Retry(topology.Unlimited, time.Second)))
	}
	compareWithBatch(t, build, func(s *scenario, random *rand.Rand, disturb func()) map[string][]string {
		fails = func() bool { return random.IntN(2) == 0 }
		want := map[string][]string{}
		for i := range 300 {
			key := fmt.Sprint(random.IntN(6))
			s.events.Send(key, fmt.Sprint(i), s.Now())
			want[key] = append(want[key], fmt.Sprint(i, "!"))
			s.Advance(time.Duration(random.IntN(3)) * time.Second)
			disturb()
		}
		fails = func() bool { return false }
		s.Advance(time.Minute)
		return want
	})
}
