package rollup_test

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/leatlog/leat/internal/plan/metric"
	"github.com/leatlog/leat/stream/streamtest"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/rollup"
	"github.com/leatlog/leat/topology/serde"
)

var (
	samples = rollup.NewTopic("samples")
	results = topology.NewTopic("results", serde.String, serde.JSON[rollup.Sample]())
	noon    = time.Date(2026, 1, 31, 12, 0, 0, 0, time.UTC).UnixMilli()
	stale   = metric.StaleMarker()
)

// rig runs a rollup, and writes its input as a receiver does. Its times are in milliseconds.
type rig struct {
	*streamtest.Driver
	t          *testing.T
	config     rollup.Config
	partitions int
	periods    map[uint64]uint32
}

// newRig returns a rollup that began hours before noon, so that the windows of a test aren't its first ones.
func newRig(t *testing.T, partitions int, config rollup.Config, options ...streamtest.Option) *rig {
	r := newEmptyRig(t, partitions, config, options...)
	r.live(point("first", -3*3600, 0))
	return r
}

func newEmptyRig(t *testing.T, partitions int, config rollup.Config, options ...streamtest.Option) *rig {
	return &rig{streamtest.New(t, topologyOf(config), append(options, streamtest.Partitions(int32(partitions)))...), t, config, partitions, map[uint64]uint32{}}
}

func topologyOf(config rollup.Config) *topology.Topology {
	top := topology.New()
	rollup.Aggregate(top.From(samples), "r", config).To(results)
	return top
}

// deploy continues with other rules.
func (r *rig) deploy(rules ...rollup.Rule) {
	r.t.Helper()
	r.Commit()
	r.config.Rules = rules
	if err := r.Deploy(topologyOf(r.config)); err != nil {
		r.t.Fatal(err)
	}
}

// send writes a request that was received at a time.
func (r *rig) send(received int64, points ...metric.Point) {
	for partition, b := range r.split(points) {
		r.write(partition, received, b)
	}
}

func (r *rig) write(partition int, received int64, b metric.Contents) {
	var batch rollup.Batch
	*metric.ContentsOf(&batch) = b
	r.Input(samples).Partition(int32(partition)).Send("", batch, time.UnixMilli(received))
}

// split returns a request's batch for each partition.
func (r *rig) split(points []metric.Point) []metric.Contents {
	batches := make([]metric.Contents, r.partitions)
	newest := int64(0)
	for _, p := range points {
		p.Series = xxhash.Sum64String(string(p.Labels))
		newest = max(newest, p.Time)
		if period := metric.PeriodOf(p.Series, p.Time); r.periods[p.Series] == period {
			p.Labels = ""
		} else {
			r.periods[p.Series] = period
		}
		b := &batches[metric.PartitionOf(p.Series, r.partitions)]
		b.Points = append(b.Points, p)
	}
	for i := range batches {
		batches[i].Partitions = r.partitions
		batches[i].Newest = newest
	}
	return batches
}

// point returns a sample of a series such as "x,job=a", some seconds after noon.
func point(series string, seconds, value float64) metric.Point {
	parts := strings.Split(series, ",")
	labels := map[string]string{}
	for _, pair := range parts[1:] {
		name, value, _ := strings.Cut(pair, "=")
		labels[name] = value
	}
	return metric.Point{Labels: metric.Labels(rollup.NewLabels(parts[0], labels)), Reading: metric.Reading{Time: noon + int64(seconds*1000), Value: value}}
}

// started gives a sample a start time, in seconds after noon.
func started(p metric.Point, seconds float64) metric.Point {
	p.Start = noon + int64(seconds*1000)
	return p
}

// live sends each point at its own time.
func (r *rig) live(points ...metric.Point) {
	for _, p := range points {
		r.send(p.Time, p)
	}
}

// pass lets time pass, in seconds after noon, with samples that no rule selects.
func (r *rig) pass(from, to float64) {
	for at := from; at <= to; at += 5 {
		r.live(point("clock", at, 0))
	}
}

// lines returns the new results of each series, as seconds after noon and value.
func (r *rig) lines() string {
	bySeries := map[string]string{}
	for _, record := range r.Output(results).Read() {
		s := record.Value
		text := fmt.Sprint(math.Round(s.Value*1000) / 1000)
		if s.Stale {
			text = "stale"
		} else if h := s.Histogram; h != nil {
			text = fmt.Sprintf("(schema %d, %v)", h.Schema, h.Positive)
		}
		bySeries[record.Key] += fmt.Sprintf(" %d:%s", (s.Time.UnixMilli()-noon)/1000, text)
	}
	var lines []string
	for series, values := range bySeries {
		lines = append(lines, series+values)
	}
	slices.Sort(lines)
	return strings.Join(lines, "\n")
}

func (r *rig) want(t *testing.T, lines ...string) {
	t.Helper()
	if got, want := r.lines(), strings.Join(lines, "\n"); got != want {
		t.Errorf("got:\n%s\nwant:\n%s", got, want)
	}
}

func (r *rig) wantDropped(t *testing.T, reason string, want int) {
	t.Helper()
	if got := r.Dropped("r-series", reason) + r.Dropped("r", reason); got != want {
		t.Errorf("%d samples were dropped as %s, want %d", got, reason, want)
	}
}
