package topology_test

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

type throttled time.Duration

func (throttled) Error() string               { return "status 429" }
func (t throttled) RetryAfter() time.Duration { return time.Duration(t) }

func TestCallsWaitAsLongAsTheirErrorsRequest(t *testing.T) {
	type record = topology.Record[string, string]
	for _, batched := range []bool{false, true} {
		for requested, want := range map[time.Duration]time.Duration{-time.Hour: time.Second, 10 * time.Minute: 10 * time.Minute, 100 * time.Hour: time.Hour} {
			attempts := 0
			fail := func(r *record) error {
				if r.Key != "throttled" {
					return errors.New("status 503")
				}
				attempts++
				return fmt.Errorf("look up: %w", throttled(requested))
			}
			jobs := topology.NewTopic("jobs", serde.String, serde.String)
			top := topology.New()
			pairs := top.From(jobs).FlatMap(func(_, _ string) []topology.KeyValue[string, string] {
				return []topology.KeyValue[string, string]{{Key: "throttled", Value: "a"}, {Key: "down", Value: "b"}}
			})
			policy := topology.OnError(topology.Retry(2, time.Second).Then(topology.Skip()))
			done := topology.NewTopic("done", serde.String, serde.String)
			if batched {
				pairs.MapValuesBatched("call", 2, func(_ context.Context, batch []*record) (results []topology.CallResult[string], _ error) {
					for _, r := range batch {
						results = append(results, topology.CallResult[string]{Err: fail(r)})
					}
					return results, nil
				}, policy).To(done)
			} else {
				pairs.MapValuesAsync("call", func(_ context.Context, r *record) (string, error) { return "", fail(r) }, policy).To(done)
			}
			d := streamtest.New(t, top, streamtest.Partitions(1))
			d.Input(jobs).Send("", "job", d.Now())
			d.Advance(want - time.Millisecond)
			early := attempts
			d.Advance(time.Millisecond)
			if dropped := d.Dropped("call", "error"); early != 1 || attempts != 2 || dropped != 2 {
				t.Errorf("batched %v, %v requested: %d attempts before %v, then %d, and %d records dropped", batched, requested, early, want, attempts, dropped)
			}
		}
	}
}
