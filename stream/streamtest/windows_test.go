package streamtest_test

import (
	"slices"
	"testing"
	"time"

	"github.com/leatlog/leat/stream/streamtest"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// sessions counts lines by key and session, in the way that the options say.
func sessions(opts ...topology.WindowOption) (*topology.Topology, topology.Topic[topology.WindowedKey[string], int64]) {
	results := topology.NewTopic("sessions-out", serde.Session(serde.String), serde.Int64)
	t := topology.New()
	byKey := t.From(lines).GroupByKey()
	table := byKey.Window(topology.Session(30*time.Second).Grace(10*time.Second)).Count("sessions", opts...)
	table.To(results)
	return t, results
}

func seconds(k topology.WindowedKey[string]) [2]int {
	return [2]int{int(k.StartTime().Sub(at(0)).Seconds()), int(k.EndTime().Sub(at(0)).Seconds())}
}

func TestSessionsOverRestartsAndCrashes(t *testing.T) {
	top, results := sessions()
	d := streamtest.New(t, top, streamtest.Partitions(3), streamtest.ManualCommit())
	in := d.Input(lines)
	out := d.Output(results)
	in.Send("a", "1", at(5))
	in.Send("b", "1", at(6))
	in.Send("a", "2", at(40))
	d.Restart() // which commits
	if got := out.Read(); len(got) != 3 {
		t.Fatalf("results %v", got)
	}
	in.Send("a", "3", at(30))
	d.Crash() // and joins the two once more
	d.Commit()
	var got []any
	for _, r := range out.Read() {
		got = append(got, seconds(r.Key), r.Null, r.Value)
	}
	if want := []any{[2]int{5, 5}, true, int64(0), [2]int{40, 40}, true, int64(0), [2]int{5, 40}, false, int64(3)}; !slices.Equal(got, want) {
		t.Errorf("results %v, want %v", got, want)
	}
	store := d.SessionStore("sessions", serde.String, serde.Int64)
	if n, ok := store.Get("a", at(5), at(40)); !ok || n != 3 {
		t.Errorf("the session holds %d, %v", n, ok)
	}
	if all := store.All(); len(all) != 2 {
		t.Errorf("the store holds %v", all)
	}
}

// Each window emits its result exactly once, despite crashes.
func TestOnWindowCloseLosesNothing(t *testing.T) {
	results := topology.NewTopic("results", serde.Windowed(serde.String, time.Minute), serde.Int64)
	top := topology.New()
	table := top.From(lines).GroupByKey().Window(topology.Tumbling(time.Minute).Grace(0)).Count("minutes", topology.OnWindowClose())
	table.To(results)
	for n, crash := range []func(*streamtest.Driver){(*streamtest.Driver).Crash, (*streamtest.Driver).Restart} {
		d := streamtest.New(t, top, streamtest.ManualCommit(), streamtest.CacheBytes(200))
		in := d.Input(lines)
		out := d.Output(results)
		in.Send("a", "1", at(5))
		in.Send("b", "1", at(6))
		crash(d)
		in.Send("a", "2", at(7))
		d.Commit()
		crash(d)
		if got := out.Read(); len(got) != 0 {
			t.Errorf("before its end the window gave %v", got)
		}
		in.Send("a", "3", at(61)) // closes the minute, at a commit
		crash(d)
		d.Commit()
		d.Restart()
		counts := map[string]int{}
		for _, r := range out.Read() {
			counts[r.Key.Key]++
			if r.Value < 1 || r.Key.Start != at(0).UnixMilli() {
				t.Errorf("result %v", r)
			}
		}
		if counts["a"] != 1 || counts["b"] != 1 || len(counts) != 2 {
			t.Errorf("way %d: results by key: %v", n, counts)
		}
		in.Send("x", "1", at(200))
		d.Restart()
		if got := out.Read(); len(got) != 1 || got[0].Key.Key != "a" {
			t.Errorf("results %v, want that of the second minute", got)
		}
	}
}
