package streamtest_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream/streamtest"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

func endingTopic(name string) topology.Topic[string, string] {
	return topology.NewTopic(name, serde.String, serde.String)
}

func writeClosed(t *topology.WindowedTable[string, int64], topic string) {
	t.MapRows(func(k topology.WindowedKey[string], n int64) (string, bool) {
		return fmt.Sprint(k.Window.Start, "-", k.Window.End, "=", n), true
	}).DropWindow().To(endingTopic(topic))
}

var endingOutputs = []string{"tens", "twenties", "sessions", "slides", "unpaid", "calm", "delayed", "again"}

// holdingBack has an output for each way in which a result can wait for event time.
func holdingBack() *topology.Topology {
	const ms = time.Millisecond
	top := topology.New()
	onClose := topology.OnWindowClose()
	a, b := top.From(endingTopic("a")), top.From(endingTopic("b"))
	byValue := a.GroupBy("by-value", strings.ToUpper)
	tens := byValue.Window(topology.Tumbling(10*ms).Grace(0)).Count("count-tens", onClose)
	writeClosed(tens, "tens")
	writeClosed(tens.Rewindow(topology.Tumbling(20*ms)).Sum("twenties", topology.Identity, onClose), "twenties")
	writeClosed(byValue.Window(topology.Session(3*ms).Grace(0)).Count("sessions", onClose), "sessions")
	writeClosed(a.GroupByKey().Window(topology.Sliding(4*ms).Grace(0)).Count("slides", onClose), "slides")
	joined := a.LeftJoin("paid", b, topology.Within(3*ms).Grace(0), func(x, _ string, paid bool) string { return fmt.Sprint(x, paid) })
	writeClosed(joined.GroupBy("by-result", strings.ToUpper).Window(topology.Tumbling(10*ms)).Count("unpaid", onClose), "unpaid")
	a.ToTable("latest").Suppress("calm", topology.UntilTimeLimit(5*ms)).Stream().To(endingTopic("calm"))
	b.Delay("delay", func(r *topology.Record[string, string]) time.Time { return r.Time.Add(4 * ms) }).To(endingTopic("delayed"))
	top.From(endingTopic("tens")).GroupByKey().Count("again").Stream().MapValues(func(n int64) string { return fmt.Sprint(n) }).To(endingTopic("again"))
	return top
}

// runEnder returns a function that ends the input, and returns the results since its last call.
func runEnder(d *streamtest.Driver) func() (final, provisional []string) {
	outputs := map[string]*streamtest.Output[string, string]{}
	for _, topic := range endingOutputs {
		outputs[topic] = d.Output(endingTopic(topic))
	}
	return func() (final, provisional []string) {
		d.EndInput()
		for topic, out := range outputs {
			for _, r := range out.Read() {
				text := fmt.Sprint(topic, ":", r.Key, ":", r.Value, "@", r.Time.UnixMilli())
				if plan.IsProvisional(r.Headers) {
					provisional = append(provisional, text)
				} else {
					final = append(final, text)
				}
			}
		}
		return final, provisional
	}
}

// Runs that each end their input have the same final results together as one run. The last one also has the same provisional ones.
func TestEndsOfTheInputChangeNoFinalResult(t *testing.T) {
	slow.Extra(t)
	slow.Checks(t, 10, 100)
	rapid.Check(t, func(rt *rapid.T) {
		whole := streamtest.New(t, holdingBack(), streamtest.Partitions(1))
		parts := streamtest.New(t, holdingBack(), streamtest.Partitions(1))
		ofWhole, ofParts := runEnder(whole), runEnder(parts)
		var earlier []string
		now := time.UnixMilli(100)
		for range rapid.IntRange(5, 25).Draw(rt, "records") {
			now = now.Add(time.Duration(rapid.IntRange(1, 6).Draw(rt, "step")) * time.Millisecond)
			topic := endingTopic(rapid.SampledFrom([]string{"a", "a", "b"}).Draw(rt, "topic"))
			key := rapid.SampledFrom([]string{"k", "l", "m", "n"}).Draw(rt, "key")
			value := rapid.SampledFrom([]string{"x", "y"}).Draw(rt, "value")
			whole.Input(topic).Send(key, value, now)
			parts.Input(topic).Send(key, value, now)
			if rapid.IntRange(0, 5).Draw(rt, "then") == 0 {
				final, _ := ofParts()
				earlier = append(earlier, final...)
				parts.Restart()
			}
		}
		got, gotOpen := ofParts()
		want, wantOpen := ofWhole()
		for _, lists := range [][2][]string{{append(got, earlier...), want}, {gotOpen, wantOpen}} {
			if got, want := slices.Sorted(slices.Values(lists[0])), slices.Sorted(slices.Values(lists[1])); !slices.Equal(got, want) {
				rt.Fatalf("several runs give\n%v\none gives\n%v", got, want)
			}
		}
	})
}

func TestEachEndOfTheInputMarksWhatSuppressHolds(t *testing.T) {
	d := streamtest.New(t, holdingBack())
	d.Input(endingTopic("a")).Send("k", "x", time.UnixMilli(100))
	calm := d.Output(endingTopic("calm"))
	for range 2 {
		d.EndInput()
		if got := calm.Read(); len(got) != 1 || !plan.IsProvisional(got[0].Headers) {
			t.Errorf("got %v", got)
		}
	}
	if counted, dropped := d.Output(endingTopic("again")).Read(), d.Dropped("tens", "provisional"); len(counted) > 0 || dropped != 2 {
		t.Errorf("the reader of provisional results has counted %v, and dropped %d", counted, dropped)
	}
}
