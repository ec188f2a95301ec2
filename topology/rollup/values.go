package rollup

import (
	"encoding/json"
	"fmt"
	"iter"
	"maps"
	"time"

	"github.com/leatlog/leat/internal/metric"
)

// Labels identify a series, and include the name of its metric as __name__. Create them with [NewLabels], because the string
// is encoded. Equal sets of labels are equal values, so they can be the keys of a map. A label with an empty value is the same
// as no label.
type Labels string

// NewLabels returns the labels of a series of a metric. labels can be nil.
func NewLabels(name string, labels map[string]string) Labels {
	return Labels(metric.FromMap(labels)).With(metric.NameLabel, name)
}

// Name returns the name of the metric.
func (l Labels) Name() string { return l.Get(metric.NameLabel) }

// Get returns the value of a label, or "".
func (l Labels) Get(name string) string { return metric.Labels(l).Get(name) }

// All returns the names and values in the order of the names.
func (l Labels) All() iter.Seq2[string, string] { return metric.Labels(l).All() }

// With returns the labels with another value for a name. An empty value removes the label.
func (l Labels) With(name, value string) Labels { return Labels(metric.Labels(l).With(name, value)) }

// String returns the labels as PromQL writes them, such as up{job="api"}.
func (l Labels) String() string { return metric.Labels(l).String() }

// MarshalJSON returns an object with the names and values.
func (l Labels) MarshalJSON() ([]byte, error) { return json.Marshal(maps.Collect(l.All())) }

// UnmarshalJSON reads the result of MarshalJSON.
func (l *Labels) UnmarshalJSON(text []byte) error {
	var m map[string]string
	err := json.Unmarshal(text, &m)
	*l = Labels(metric.FromMap(m))
	return err
}

// Histogram is a native histogram of Prometheus, or an exponential histogram of OpenTelemetry. Do not change one, because
// several samples can share it.
type Histogram struct {
	// Schema is the resolution, from -4 to 8: bucket i has the upper bound 2^(i / 2^Schema). If it is -53, bucket i has the upper
	// bound Bounds[i] instead, and one more bucket has all greater values.
	Schema int32     `json:"schema"`
	Bounds []float64 `json:"bounds,omitempty"`
	// Count and Sum are those of all observations.
	Count float64 `json:"count"`
	Sum   float64 `json:"sum"`
	// ZeroCount is the number of observations between -ZeroThreshold and ZeroThreshold.
	ZeroThreshold float64 `json:"zero_threshold,omitempty"`
	ZeroCount     float64 `json:"zero_count,omitempty"`
	// Positive and Negative have the buckets that are not empty, in the order of their indexes.
	Positive []Bucket `json:"positive,omitempty"`
	Negative []Bucket `json:"negative,omitempty"`
	// Gauge is set for the increase or rate of one window, whose counts can be less than those of the window before.
	Gauge bool `json:"gauge,omitempty"`
}

// Bucket is a bucket of a [Histogram]. Count does not include lower buckets.
type Bucket = struct {
	Index int32   `json:"index"`
	Count float64 `json:"count"`
}

// Quantile estimates the value below which a share q of the observations lie, as histogram_quantile of Prometheus 3 does. It returns
// NaN for an empty histogram.
func (h *Histogram) Quantile(q float64) float64 { return (*metric.Histogram)(h).Quantile(q) }

// Batch is the value of a record in a topic of samples. Only a receiver of package stream/metrics writes such records.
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
