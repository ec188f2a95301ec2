package streamtest_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream/streamtest"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

func init() { slow.CollectLessOften() }

// fatalLog notes a fatal error instead of ending the test.
type fatalLog struct {
	testing.TB
	text string
}

func (l *fatalLog) Fatalf(format string, args ...any) { l.text = fmt.Sprintf(format, args...) }

func TestCheckSchedules(t *testing.T) {
	type stream = *topology.Stream[string, string]
	words := topology.NewTopic("words", serde.String, serde.String)
	texts := topology.NewTopic("texts", serde.String, serde.String)
	byLetter := func(s stream) *topology.Grouped[string, string] {
		return s.GroupBy("by-letter", func(word string) string { return word[:1] })
	}
	join := func(a, b string) string { return a + b }
	longest := func(a, b string) string { return max(a, b) }
	calls := 0
	for name, c := range map[string]struct {
		build func(stream)
		want  []string
	}{
		"ordered function": {build: func(s stream) { byLetter(s).Reduce("all", join).Stream().To(texts) }},
		"right merger":     {build: func(s stream) { byLetter(s).Reduce("all", longest, topology.Merger(longest)).To(texts) }},
		"wrong merger": {
			func(s stream) { byLetter(s).Reduce("all", join, topology.Merger(join)).To(texts) },
			[]string{`output "texts", key a`, "a Merger that depends on order: all"},
		},
		"table without output": {
			func(s stream) { byLetter(s).Reduce("all", join, topology.AnyOrder()) },
			[]string{`store "all", key a`, "nondeterministic features that the program uses: all (AnyOrder)"},
		},
		"shared variable": {
			func(s stream) { s.MapValues(func(string) string { calls++; return fmt.Sprint(calls) }).To(texts) },
			[]string{`output "texts", key 0`, " at 1970-01-01T00:00:00Z in one run"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			top := topology.New()
			log := &fatalLog{TB: t}
			c.build(top.From(words))
			d := streamtest.New(log, top, streamtest.Partitions(3))
			for n := range 30 {
				d.Input(words).Send(fmt.Sprint(n), fmt.Sprintf("%c%d", 'a'+n%2, n), time.UnixMilli(int64(n)))
			}
			d.CheckSchedules(20)
			if c.want == nil && log.text != "" {
				t.Error(log.text)
			}
			for _, want := range c.want {
				if !strings.Contains(log.text, want) {
					t.Errorf("the message lacks %q:\n%s", want, log.text)
				}
			}
		})
	}
}

// Punctuations depend only on their processor's records, not on restarts or on the task's other inputs.
func TestPunctuationsDoNotDependOnTheSchedule(t *testing.T) {
	topic := func(name string) topology.Topic[string, string] {
		return topology.NewTopic(name, serde.String, serde.String)
	}
	top := topology.New()
	ticks := topology.NewOutput("ticks", serde.String, serde.String)
	events := top.From(topic("events"))
	events.Merge(top.From(topic("others"))).To(topic("all"))
	events.Process(topology.Processor[string, string]{
		Process: func(*topology.ProcessorContext, *topology.Record[string, string]) error { return nil },
		Outputs: []topology.ProcessorOutput{ticks},
		Punctuations: []topology.Punctuation{topology.Every(10*time.Millisecond, func(c *topology.ProcessorContext, _ time.Time) error {
			return ticks.Forward(c, "tick", "")
		})},
	}).Output(ticks).To(topic("out"))
	d := streamtest.New(t, top)
	for n := range int64(20) {
		d.Input(topic("others")).Send("k", "", time.UnixMilli(7*n+20))
		d.Input(topic("events")).Send("k", "", time.UnixMilli(7*n))
	}
	if got := d.Output(topic("out")).Read(); len(got) != 14 {
		t.Errorf("ticks: %v, want 14", got)
	}
	d.CheckSchedules(30)
}

// A processor with AnyOrder gets the results of calls after records with later turns. The table behind it sorts its input, and must
// still end with what the processor has forwarded last.
func TestResultsOfAnUnorderedProcessorKeepTheirOrder(t *testing.T) {
	top := topology.New()
	words := topology.NewTopic("words", serde.String, serde.String)
	counts := topology.NewKeyValueStore("counts", serde.String, serde.Int64)
	rows := topology.NewTopic("rows", serde.String, serde.Int64)
	count := topology.ValuesProcessor[string, string, int64]{
		Stores: []topology.ProcessorStore{counts},
		Process: func(c *topology.ProcessorContext, r *topology.Record[string, string], forward func(int64) error) error {
			n, _, err := counts.Get(c, r.Key)
			return errors.Join(err, counts.Put(c, r.Key, n+1), forward(n+1))
		},
	}
	in := top.From(words)
	called := in.MapValuesAsync("call", func(_ context.Context, r *topology.Record[string, string]) (string, error) { return r.Value, nil })
	called.Merge(in).ProcessValues(count, topology.AnyOrder()).Repartition("moved").ToTable("last").To(rows)
	d := streamtest.New(t, top, streamtest.Partitions(2))
	for n := range 20 {
		d.Input(words).Send(fmt.Sprint(n%4), "word", time.UnixMilli(int64(n)))
	}
	if all := d.Output(rows).Read(); all[len(all)-1].Value != 10 {
		t.Errorf("the last row is %v, want 10", all[len(all)-1])
	}
	d.CheckSchedules(slow.Rounds(30, 300))
}
