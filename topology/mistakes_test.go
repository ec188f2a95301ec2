package topology_test

import (
	"errors"
	"fmt"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/plan/bridge"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// withoutSites removes files and lines from the error of Build, so that the expected text survives edits of a test.
func withoutSites(text string) string {
	return regexp.MustCompile(`\w+_test\.go:\d+(: )?`).ReplaceAllStringFunc(text, func(site string) string {
		if strings.HasSuffix(site, " ") {
			return ""
		}
		return "FILE:LINE"
	})
}

// expectedMistakes has a pattern for each mistake that Build must report.
type expectedMistakes []string

// above expects Build to report a mistake containing text, on the line above the call.
func (e *expectedMistakes) above(text string) {
	_, _, line, _ := runtime.Caller(1)
	*e = append(*e, fmt.Sprintf(`^mistakes_test\.go:%d: operator .*%s`, line-1, regexp.QuoteMeta(text)))
}

func (e expectedMistakes) check(t *testing.T, top *topology.Topology) {
	t.Helper()
	_, err := top.Build()
	var got *bridge.BuildError
	if !errors.As(err, &got) || len(got.Mistakes) != len(e) {
		t.Fatalf("want %d mistakes, got %v", len(e), err)
	}
	for _, pattern := range e {
		if !slices.ContainsFunc(got.Mistakes, regexp.MustCompile(pattern).MatchString) {
			t.Errorf("no mistake matches %s in %v", pattern, err)
		}
	}
}

func TestMistakesNameTheCall(t *testing.T) {
	var want expectedMistakes
	top := topology.New()
	s := top.From(in)
	s.Filter(nil).
		MapValues[string](nil).To(out)
	want.above("the function passed to this map-values is nil")
	want = append(want, "the function passed to this filter is nil")
	s.GroupByKey().Count("n")
	_, _, line, _ := runtime.Caller(0)
	s.GroupByKey().Count("n")
	want.above(fmt.Sprintf("the count at mistakes_test.go:%d has the same name", line-1))
	s.SelectKey(strings.ToLower).ToTable("rows")
	want.above("a repartition topic is needed")
	want.check(t, top)
}

func TestUnusedResults(t *testing.T) {
	var want expectedMistakes
	top := topology.New()
	s := top.From(in)
	all := func(string) bool { return true }
	first := func(a, _ string) string { return a }
	rows := s.ToTable("rows")

	s.Filter(all)
	want.above("the result of this filter is not used")
	s.Filter(all).MapValues(strings.ToLower)
	want.above("this map-values is not used")
	s.SelectKey(strings.ToLower)
	want.above("this select-key is not used")
	s.Merge(s.Filter(all))
	want.above("this merge is not used")
	s.GroupBy("by-value", strings.ToLower)
	want.above("this group-by is not used")
	s.GroupByKey().Window(topology.Tumbling(time.Minute))
	want.above("this group-by-key is not used")
	s.JoinTable(rows, first)
	want.above("this join-table is not used")
	rows.Stream()
	want.above("this stream is not used")
	rows.Join(rows, first).Filter(all)
	want.above("this filter-table is not used")

	// These are legal.
	s.Filter(all).Peek(func(string) {})
	s.Branch(all)
	s.Process(topology.Processor[string, string]{Process: func(*topology.ProcessorContext, *topology.Record[string, string]) error { return nil }})
	rows.Filter(all) // it can be queried
	want.check(t, top)
}

func TestWindowsMustFitTheSerde(t *testing.T) {
	type key = topology.WindowedKey[string]
	var want expectedMistakes
	top := topology.New()
	g := top.From(in).GroupByKey()
	topic := func(name string, keys topology.Serde[key]) topology.Topic[key, int64] {
		return topology.NewTopic(name, keys, serde.Int64)
	}
	byMinute := topic("minutes", serde.Windowed(serde.String, time.Minute))
	byHour := topic("hours", serde.Windowed(serde.String, time.Hour))
	byDay := topic("days", serde.Windowed(serde.String, 24*time.Hour))
	minutes := g.Window(topology.Tumbling(time.Minute)).Count("per-minute", topology.OnWindowClose())
	hours := minutes.Rewindow(topology.Tumbling(time.Hour)).Count("per-hour")

	minutes.To(byHour)
	want.above("give serde.Windowed the size 1m0s")
	minutes.Stream().Merge(hours.Stream()).Filter(func(int64) bool { return true }).To(byMinute)
	want.above(`"per-hour" has other windows`)
	hours.Stream().Repartition("placed", topology.KeySerde(serde.WithName("named", byMinute.Key))).To(byHour)
	want.above("give serde.Windowed the size 1h0m0s")
	g.Window(topology.Session(time.Minute)).Count("sessions").To(byMinute)
	want.above("use serde.Session")
	g.Window(topology.Months(time.UTC)).Count("months").To(byDay)
	want.above("use serde.Calendar")

	// These are legal.
	hours.To(byHour)
	minutes.To(topic("bounds", serde.Session(serde.String)))
	g.Window(topology.Sliding(time.Minute)).Count("sliding").To(byMinute)
	g.Window(topology.Days(time.UTC)).Count("per-day").To(byDay)
	minutes.Stream().Map(func(k key, n int64) (key, int64) {
		k.End = k.Start + time.Hour.Milliseconds()
		return k, n
	}).To(byHour)
	want.check(t, top)
}
