package streamtest_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/leatlog/leat/stream/streamtest"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// remote is a serde that needs a service.
type remote struct {
	serde.Serde[string]
	call func(string) error
}

func (s remote) Decode(src []byte) (string, error) { return string(src), s.call(string(src)) }

// outageTest runs a test for each kind of operator that can call a service. It has a topology that copies its input.
func outageTest(t *testing.T, policy topology.ErrorPolicy, test func(t *testing.T, call *func(string) error, send func(...string), count func() string)) {
	type texts = *topology.Stream[string, string]
	for _, kind := range []string{"serde", "function", "behind a repartition", "async"} {
		t.Run(kind, func(t *testing.T) {
			var service func(string) error
			call := func(v string) error { return service(v) }
			peek := func(s texts) texts {
				return s.PeekRecord(func(r *topology.Record[string, string]) error { return call(r.Value) })
			}
			in := topology.NewTopic("in", serde.String, serde.String)
			out := topology.NewTopic("out", serde.String, serde.String)
			top := topology.New(topology.OnError(policy))
			var s texts
			switch kind {
			case "serde":
				s = top.From(topology.NewTopic[string, string](in.Name, serde.String, remote{serde.String, call}))
			case "function":
				s = peek(top.From(in).Filter(func(v string) bool { return v != "filtered" }))
			case "behind a repartition":
				s = peek(top.From(in).Repartition("spread"))
			case "async":
				s = top.From(in).MapValuesAsync("call", func(_ context.Context, r *topology.Record[string, string]) (string, error) {
					return r.Value, call(r.Value)
				})
			}
			s.To(out)
			d := streamtest.New(t, top)
			input := d.Input(in)
			results := d.Output(out)
			letters := d.Output(topology.NewTopic("letters", serde.String, serde.String))
			test(t, &service, func(values ...string) {
				for _, v := range values {
					input.Send("k", v, d.Now())
				}
			}, func() string {
				for range 20 {
					d.Advance(2 * time.Minute)
				}
				return fmt.Sprintf("%d results, %d letters", len(results.Read()), len(letters.Read()))
			})
		})
	}
}

func expectOutcome(t *testing.T, when, got, want string) {
	t.Helper()
	if got != want {
		t.Errorf("%s: %s, want %s", when, got, want)
	}
}

func refuseBad(v string) error {
	if v == "bad" {
		return errors.New("a bad record")
	}
	return nil
}

func TestTemporaryErrorsDropNothing(t *testing.T) {
	outageTest(t, topology.DeadLetter("letters"), func(t *testing.T, call *func(string) error, send func(...string), count func() string) {
		*call = func(string) error { return fmt.Errorf("lookup: %w", topology.Temporary(errors.New("down"))) }
		send("a", "bad", "b")
		expectOutcome(t, "during the outage", count(), "0 results, 0 letters")
		*call = refuseBad
		expectOutcome(t, "after the outage", count(), "2 results, 1 letters")
	})
}

func TestPauseAfterConsecutiveFailures(t *testing.T) {
	letters := topology.DeadLetter("letters").PauseAfter(3)
	for _, policy := range []topology.ErrorPolicy{letters, topology.Retry(2, time.Second).Then(letters)} {
		outageTest(t, policy, func(t *testing.T, call *func(string) error, send func(...string), count func() string) {
			*call = refuseBad
			send("bad", "bad", "a", "bad", "bad", "b")
			expectOutcome(t, "with good records in between", count(), "2 results, 4 letters")
			*call = func(string) error { return errors.New("down") }
			send("c", "d", "e", "f", "g")
			expectOutcome(t, "during the outage", count(), "0 results, 3 letters")
			*call = refuseBad
			send("bad")
			expectOutcome(t, "after the outage", count(), "2 results, 1 letters")
		})
	}
}
