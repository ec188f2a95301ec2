package rollup

import (
	"encoding/json"
	"fmt"
	"iter"
	"maps"
	"time"

	"github.com/leatlog/leat/internal/plan/metric"
)

// Labels identifies a series. It includes the metric name as the label __name__. The underlying string is encoded, so
// create values with [NewLabels]. Equal label sets compare equal, and can be used as map keys. A label with an empty
// value is the same as no label.
type Labels string

// NewLabels returns the Labels for a metric name and a set of labels, which may be nil.
func NewLabels(name string, labels map[string]string) Labels {
	return Labels(metric.FromMap(labels)).With(metric.NameLabel, name)
}

// Name returns the name of the metric.
func (l Labels) Name() string { return l.Get(metric.NameLabel) }

// Get returns the value of a label, or "".
func (l Labels) Get(name string) string { return metric.Labels(l).Get(name) }

// All returns an iterator over the label names and values, sorted by name.
func (l Labels) All() iter.Seq2[string, string] { return metric.Labels(l).All() }

// With returns a copy of l with one label set to value. An empty value removes the label.
func (l Labels) With(name, value string) Labels { return Labels(metric.Labels(l).With(name, value)) }

// String returns the labels as PromQL writes them, such as up{job="api"}.
func (l Labels) String() string { return metric.Labels(l).String() }

// MarshalJSON encodes the labels as a JSON object.
func (l Labels) MarshalJSON() ([]byte, error) { return json.Marshal(maps.Collect(l.All())) }

// UnmarshalJSON decodes labels from a JSON object.
func (l *Labels) UnmarshalJSON(text []byte) error {
	var m map[string]string
	err := json.Unmarshal(text, &m)
	*l = Labels(metric.FromMap(m))
	return err
}

// Histogram is a Prometheus native histogram or an OpenTelemetry exponential histogram. Treat it as read-only,
// because several samples may share it.
type Histogram struct {
	// Schema is the resolution, from -4 to 8: bucket i has the upper bound 2^(i / 2^Schema). The special value -53 means
	// custom buckets: bucket i has the upper bound Bounds[i], and one extra bucket holds all larger values.
	Schema int32     `json:"schema"`
	Bounds []float64 `json:"bounds,omitempty"`
	// Count and Sum are the number and the sum of all observations.
	Count float64 `json:"count"`
	Sum   float64 `json:"sum"`
	// ZeroCount is the number of observations between -ZeroThreshold and ZeroThreshold.
	ZeroThreshold float64 `json:"zero_threshold,omitempty"`
	ZeroCount     float64 `json:"zero_count,omitempty"`
	// Positive and Negative list the non-empty buckets, sorted by index.
	Positive []Bucket `json:"positive,omitempty"`
	Negative []Bucket `json:"negative,omitempty"`
	// Gauge is set if the histogram is one window's increase or rate, so that its counts can be lower than the previous
	// window's.
	Gauge bool `json:"gauge,omitempty"`
}

// Bucket is a bucket of a [Histogram]. Count does not include lower buckets.
type Bucket = struct {
	Index int32   `json:"index"`
	Count float64 `json:"count"`
}

// Quantile estimates the q-quantile of the observations, like histogram_quantile in Prometheus 3. It returns NaN for
// an empty histogram.
func (h *Histogram) Quantile(q float64) float64 { return (*metric.Histogram)(h).Quantile(q) }

// Batch is the value of a record in a samples topic. It is opaque, and only the receivers in package stream/metrics
// create it.
type Batch struct {
	//lint:ignore U1000 metric.ContentsOf calls its method
	sealedBatch
}

// sealedBatch gives the embedded field a name that is not exported.
type sealedBatch = metric.Sealed

// String describes the batch, for the console.
func (b Batch) String() string {
	c := metric.ContentsOf(&b)
	return fmt.Sprintf("%d samples until %s", len(c.Points), time.UnixMilli(c.Newest).UTC().Format(time.RFC3339))
}

// MarshalText returns the result of String.
func (b Batch) MarshalText() ([]byte, error) { return []byte(b.String()), nil }

type batchSerde struct{}

func (batchSerde) Name() string { return "samples" }

func (batchSerde) Append(dst []byte, b Batch) ([]byte, error) {
	return metric.AppendBatch(dst, metric.ContentsOf(&b)), nil
}

func (batchSerde) Decode(data []byte) (b Batch, err error) {
	*metric.ContentsOf(&b), err = metric.DecodeBatch(data)
	return b, err
}
