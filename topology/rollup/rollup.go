package rollup

import (
	"encoding/json"
	"fmt"
	"math"
	"strconv"
	"time"

	"github.com/leatlog/leat/internal/plan/metric"
	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/internal/plan/rollupinfo"
	"github.com/leatlog/leat/internal/sealed"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/internal/graph"
	"github.com/leatlog/leat/topology/internal/run"
	"github.com/leatlog/leat/topology/serde"
)

// NewTopic declares a samples topic, which a receiver writes and [Aggregate] reads. Its partition count limits the
// rollup's parallelism. To multiply the count later, stop the receivers and rescale the app.
func NewTopic(name string, opts ...topology.TopicOption) topology.Topic[string, Batch] {
	return topology.NewTopic(name, serde.String, topology.Serde[Batch](batchSerde{}), opts...)
}

// Aggregate applies rollup rules to a stream of samples. It emits each result once, when its window closes. Results
// are keyed by their formatted labels, and each series' results are in time order. When a result series ends,
// Aggregate emits a stale marker for it.
//
// The operator uses two stores, <name>-series and <name>, and the internal topic <app>-<name>-cells-repartition. It
// keeps series and open windows in memory, so receivers limit the number of series according to
// stream.Config.MemoryBytes. Dropped samples are counted as dropped records.
func Aggregate(samples *topology.Stream[string, Batch], name string, config Config) *topology.Stream[string, Sample] {
	var rules []*rule
	var planned []rollupinfo.Rule
	var mistakes []error
	for _, m := range config.mistakes() {
		mistakes = append(mistakes, m)
	}
	if len(mistakes) == 0 { // otherwise the rules may exceed a limit, and Build will fail anyway
		for i, r := range config.Rules {
			rules = append(rules, newRule(r))
			planned = append(planned, rules[i].planned())
		}
	}
	configured := settings{rules, config.limits()}
	const format = "rollup-3"
	stage := prop.Properties{
		Role: prop.Step, Keys: prop.ByKey, Emits: prop.Records, Order: prop.ArrivalOrder, State: prop.FromInputs, Past: prop.AllPast,
		Holds: prop.HoldsSamples, Time: prop.Watermark, Clock: prop.NoClock, Calls: prop.NoCalls,
	}
	cells := extend[[]byte](samples, run.Extension{
		Name: name + "-series", Detail: "aggregates within the partition", Format: format,
		Kind: "rollup", Properties: stage, Routing: graph.Routing{Whole: true, SharesInput: true}, Key: serde.String, Value: serde.WithName(format, serde.Bytes),
		Compile: func(i *run.Instance, n *graph.Node) any {
			return run.Sink[string, Batch](newCollector(i, n, name+"-cells", configured).process)
		},
	})
	return extend[Sample](cells.Repartition(name+"-cells"), run.Extension{
		Name: name, Detail: "merges the partitions", Format: format, Mistakes: mistakes, Rules: planned, Converter: converter{config},
		Kind: "rollup", Properties: stage, Routing: graph.Routing{Whole: true}, Key: serde.String, Value: sampleSerde{},
		Compile: func(i *run.Instance, n *graph.Node) any {
			return run.Sink[string, []byte](newMerger(i, n, configured).process)
		},
	})
}

// extend adds a stage of the rollup to the topology, and returns its results, which have values of type R.
func extend[R, V any](input *topology.Stream[string, V], e run.Extension) *topology.Stream[string, R] {
	return topology.Extend[R](input, new(sealed.New(e)))
}

// Sample is a series' value at one point in time. In JSON it looks like this:
//
//	{"labels":{"__name__":"job:up:last1m","job":"api"},"time":"2026-01-31T12:00:00Z","value":3}
//
// A histogram has a "histogram" field instead of "value", a delta has "delta":true, and a stale marker has "stale":true.
// Non-finite values are written as the strings "NaN", "+Inf" and "-Inf".
type Sample struct {
	Labels Labels
	// Time has millisecond precision.
	Time time.Time
	// Value is unused if Histogram or Stale is set.
	Value     float64
	Histogram *Histogram
	// Delta tells metrics.Receiver.Write that the sample is an increment or a single observation, such as a StatsD hit,
	// rather than a counter's total or a gauge's level. Deltas always add up, even if they are equal and share a
	// millisecond. A rollup's results don't set it.
	Delta bool
	// Stale marks the end of the series, so that queries do not show its last value for five more minutes.
	Stale bool
	// Recomputed is set after a reset or a restore if an earlier run may already have emitted this result. It is omitted
	// from JSON.
	Recomputed bool
}

type jsonSample struct {
	Labels    Labels     `json:"labels"`
	Time      time.Time  `json:"time"`
	Value     any        `json:"value,omitempty"`
	Histogram *Histogram `json:"histogram,omitempty"`
	Delta     bool       `json:"delta,omitempty"`
	Stale     bool       `json:"stale,omitempty"`
}

// MarshalJSON implements json.Marshaler.
func (s Sample) MarshalJSON() ([]byte, error) {
	j := jsonSample{Labels: s.Labels, Time: s.Time, Histogram: s.Histogram, Delta: s.Delta, Stale: s.Stale}
	switch {
	case s.Histogram != nil || s.Stale:
	case metric.IsFinite(s.Value):
		j.Value = s.Value
	default:
		j.Value = strconv.FormatFloat(s.Value, 'g', -1, 64)
	}
	return json.Marshal(j)
}

// UnmarshalJSON implements json.Unmarshaler.
func (s *Sample) UnmarshalJSON(text []byte) error {
	var j jsonSample
	err := json.Unmarshal(text, &j)
	*s = Sample{Labels: j.Labels, Time: j.Time, Histogram: j.Histogram, Delta: j.Delta, Stale: j.Stale}
	switch value := j.Value.(type) {
	case nil:
	case float64:
		s.Value = value
	default:
		s.Value, err = strconv.ParseFloat(fmt.Sprint(value), 64)
	}
	return err
}

// sampleSerde encodes results for internal topics, such as a sink's topic.
type sampleSerde struct{}

func (sampleSerde) Name() string { return "sample" }

func (sampleSerde) Append(dst []byte, s Sample) ([]byte, error) {
	r := metric.Reading{Time: s.Time.UnixMilli(), Value: s.Value, Histogram: (*metric.Histogram)(s.Histogram), Delta: s.Delta}
	if s.Stale {
		r.Value = metric.StaleMarker()
		r.Histogram = nil
	}
	dst = r.Append(metric.AppendText(dst, s.Labels), "", &metric.Reading{})
	if s.Recomputed {
		dst = metric.AppendInts(dst, 1)
	}
	return dst, nil
}

func (sampleSerde) Decode(data []byte) (Sample, error) {
	d := metric.NewDecoder(data)
	labels := Labels(d.Text())
	r, _ := d.Reading(&metric.Reading{})
	s := Sample{Labels: labels, Time: run.At(r.Time), Histogram: (*Histogram)(r.Histogram), Delta: r.Delta, Stale: metric.IsStale(r.Value)}
	if !s.Stale {
		s.Value = r.Value
	}
	s.Recomputed = d.More() && d.Int() != 0
	return s, d.End()
}

// Times in milliseconds.
const (
	// lookback is how long a series' last value stays valid. It matches the Prometheus default.
	lookback = int64(5 * time.Minute / time.Millisecond)
	// forgetAfter is the minimum time that a collector remembers a silent series. Receivers send a series' labels only
	// once per label period, so a collector that forgot sooner could get samples without knowing their labels.
	//
	// Silence is measured from the last accepted sample. But the labels may have come with a sample that was dropped,
	// up to one lookback later, so the collector waits one lookback longer.
	forgetAfter = metric.LabelPeriod + lookback
	never       = math.MaxInt64
)
