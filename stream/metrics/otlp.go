package metrics

import (
	"cmp"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"math"
	"mime"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/VictoriaMetrics/easyproto"
	"github.com/cespare/xxhash/v2"
	"github.com/prometheus/otlptranslator"
	collectorpb "go.opentelemetry.io/proto/slim/otlp/collector/metrics/v1"
	commonpb "go.opentelemetry.io/proto/slim/otlp/common/v1"
	metricspb "go.opentelemetry.io/proto/slim/otlp/metrics/v1"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/leatlog/leat/internal/plan/metric"
)

const protobufType, jsonType = "application/x-protobuf", "application/json"

// otlp is OTLP/HTTP, see https://opentelemetry.io/docs/specs/otlp/.
type otlp struct{ contentType string }

func otlpOf(contentType string) (protocol, error) {
	if media, _, _ := mime.ParseMediaType(contentType); media == protobufType || media == jsonType {
		return otlp{media}, nil
	}
	return otlp{jsonType}, fmt.Errorf("the Content-Type is %.100q: use %s or %s, or give an exporter for gRPC the address without a path", contentType, protobufType, jsonType)
}

func (otlp) name() string { return "otlp" }

func (p otlp) written(w http.ResponseWriter, q *request) int {
	p.answer(w, http.StatusOK, p.response(q))
	return http.StatusOK
}

// response encodes the OTLP response for q. Refused samples are reported as a partial success.
func (p otlp) response(q *request) []byte {
	var response collectorpb.ExportMetricsServiceResponse
	if err := q.refusal(); err != nil {
		response.PartialSuccess = &collectorpb.ExportMetricsPartialSuccess{RejectedDataPoints: int64(q.refusedSamples()), ErrorMessage: err.Error()}
	}
	marshal := proto.Marshal
	if p.contentType == jsonType {
		marshal = protojson.Marshal
	}
	body, _ := marshal(&response) // it fails only for text that is not UTF-8
	return body
}

// failed answers with a google.rpc.Status that has only a message.
func (p otlp) failed(w http.ResponseWriter, status int, err error) {
	const messageField = 2
	var m easyproto.Marshaler
	m.MessageMarshaler().AppendString(messageField, err.Error())
	body := m.Marshal(nil)
	if p.contentType == jsonType {
		body, _ = json.Marshal(map[string]string{"message": err.Error()}) // it cannot fail for strings
	}
	p.answer(w, status, body)
}

func (p otlp) answer(w http.ResponseWriter, status int, body []byte) {
	w.Header().Set("Content-Type", p.contentType)
	w.WriteHeader(status)
	_, _ = w.Write(body) // fails only if the sender has disconnected
}

func (p otlp) decode(body []byte, q *request) (err error) {
	if p.contentType == jsonType {
		if body, err = protobufOfJSON(body, q); err != nil {
			return err
		}
	}
	t := translator{q: q, names: map[string]string{}, equal: map[equalDeltas]int64{}}
	if err := cmp.Or(t.each(body, otlpResources, t.addResource), q.full()); err != nil {
		return err
	}
	// OTLP prescribes no order, and a collector that combines requests can put later points of a series first.
	byTime := func(a, b point) int {
		if t.isDense { // a rollup can tell any number of deltas apart if they come in this order
			return cmp.Or(cmp.Compare(a.Time, b.Time), cmp.Compare(a.Start, b.Start), cmp.Compare(a.ID, b.ID), cmp.Compare(a.order, b.order))
		}
		return cmp.Or(cmp.Compare(a.Time, b.Time), cmp.Compare(a.order, b.order))
	}
	slices.SortFunc(q.points, byTime) // a stable sort would take many times longer for a large shuffled request
	return nil
}

// translator converts OTLP metrics to samples, following https://opentelemetry.io/docs/specs/otel/compatibility/.
// Unlike the specification, it keeps all resource attributes as labels. This lets rules group by them, and helps
// distinguish processes that have no service.instance.id.
//
// All label lists are sorted by name.
type translator struct {
	q *request
	// names caches the label name for each attribute key.
	names map[string]string
	// equal counts the request's deltas by key, so that equal ones can get different IDs. A key with only a time counts all
	// of a series' deltas in that millisecond. isDense is set once a millisecond has several.
	equal    map[equalDeltas]int64
	isDense  bool
	resource []pair
	scope    string
	// rest holds the current data point's fields, excluding attributes and exemplars.
	rest []byte

	// name and delta belong to the current metric, and the other fields to its current data point.
	name        string
	delta       bool
	own, labels []pair
	reading     metric.Reading
	stale       bool
	// observations is the count of the current classic histogram or summary.
	observations uint64
}

type equalDeltas struct {
	series uint64
	metric.DeltaKey
}

// appendMerged merges two sorted label lists into dst. If a name occurs in both, the value from second wins.
func appendMerged(dst, first []pair, second ...pair) []pair {
	for _, p := range second {
		for ; len(first) > 0 && first[0].name <= p.name; first = first[1:] {
			if first[0].name != p.name {
				dst = append(dst, first[0])
			}
		}
		dst = append(dst, p)
	}
	return append(dst, first...)
}

// beginResource starts a new resource, whose attributes must be in t.own.
func (t *translator) beginResource() {
	labels := t.ownLabels()
	take := func(name string) (value string) {
		if i := slices.IndexFunc(labels, func(p pair) bool { return p.name == name }); i >= 0 {
			value = labels[i].value
			labels = slices.Delete(labels, i, i+1)
		}
		return value
	}
	job := take("service_name")
	if namespace := take("service_namespace"); namespace != "" {
		job = namespace + "/" + job
	}
	job = cmp.Or(job, take("job"))
	instance := cmp.Or(take("service_instance_id"), take("instance"))
	t.resource = appendMerged(t.resource[:0], labels, pair{"instance", instance}, pair{"job", job})
}

// ownLabels converts the attributes in t.own to labels. If several attributes map to the same label name, their
// values are joined in key order.
func (t *translator) ownLabels() []pair {
	slices.SortStableFunc(t.own, func(a, b pair) int { return strings.Compare(a.name, b.name) })
	for i, a := range t.own {
		name, known := t.names[a.name]
		if !known {
			name, _ = (&otlptranslator.LabelNamer{}).Build(a.name) // on error, the empty name gets the series refused
			t.names[a.name] = name
			t.q.work -= visitWork + parseWork*len(a.name)
		}
		t.own[i].name = name
	}
	slices.SortStableFunc(t.own, func(a, b pair) int { return strings.Compare(a.name, b.name) })
	labels := t.own[:0]
	for _, p := range t.own {
		if last := len(labels) - 1; last < 0 || labels[last].name != p.name {
			labels = append(labels, p)
		} else if len(labels[last].value) <= metric.MaxLabelBytes { // stop joining once the label is too long, since the series will be refused
			labels[last].value += ";" + p.value
			t.q.work -= len(labels[last].value)
		}
	}
	return labels
}

// textOf converts an attribute value to a label value.
func textOf(v *commonpb.AnyValue) string {
	switch value := plainValue(v).(type) {
	case nil:
		return ""
	case string:
		return value
	default:
		encoded, _ := json.Marshal(value) // plainValue only returns encodable values
		return string(encoded)
	}
}

func plainValue(v *commonpb.AnyValue) any {
	switch v := v.GetValue().(type) {
	case *commonpb.AnyValue_StringValue:
		return v.StringValue
	case *commonpb.AnyValue_BoolValue:
		return v.BoolValue
	case *commonpb.AnyValue_IntValue:
		return v.IntValue
	case *commonpb.AnyValue_DoubleValue:
		if !metric.IsFinite(v.DoubleValue) {
			return fmt.Sprint(v.DoubleValue)
		}
		return v.DoubleValue
	case *commonpb.AnyValue_BytesValue:
		return base64.StdEncoding.EncodeToString(v.BytesValue)
	case *commonpb.AnyValue_ArrayValue:
		list := []any{}
		for _, element := range v.ArrayValue.GetValues() {
			list = append(list, plainValue(element))
		}
		return list
	case *commonpb.AnyValue_KvlistValue:
		object := map[string]any{}
		for _, entry := range v.KvlistValue.GetValues() {
			object[entry.Key] = plainValue(entry.Value)
		}
		return object
	}
	return nil
}

// beginPoint starts a new data point, whose attributes must be in t.own. start and time are in Unix nanoseconds.
func (t *translator) beginPoint(start, time uint64, flags uint32) {
	var buffer [16]pair
	own := appendMerged(buffer[:0], []pair{{"otel_scope_name", t.scope}}, t.ownLabels()...)
	t.labels = appendMerged(t.labels[:0], t.resource, own...)
	t.reading = metric.Reading{Time: int64(time / 1e6), Start: int64(start / 1e6), Delta: t.delta}
	if t.reading.Start == t.reading.Time && start < time {
		t.reading.Start-- // equal times would mean that the start is not known, and the first value would not count
	}
	if t.delta {
		// A resent point must get the same ID, even in another request. Within a millisecond, IDs ascend with the time.
		const hashBits = 43
		hash := xxhash.Sum64(metric.AppendInts(t.rest, int64(start)))
		t.reading.ID = int64(time%1e6<<hashBits | hash>>(64-hashBits))
	}
	t.stale = flags&uint32(metricspb.DataPointFlags_DATA_POINT_FLAGS_NO_RECORDED_VALUE_MASK) != 0
}

// add adds a sample for the current data point. more may hold one extra label, whose name must sort after
// metric.NameLabel.
func (t *translator) add(suffix string, value float64, h *metric.Histogram, more ...pair) {
	if t.q.spend(visitWork) != nil {
		return
	}
	name := t.name
	if name != "" {
		name += suffix
	}
	t.q.pairs = appendMerged(t.q.pairs, t.labels, append([]pair{{metric.NameLabel, name}}, more...)...)
	t.q.beginSeries()
	t.q.current.isOfSmallHistogram = suffix != "" && t.observations < fewEvents
	r := t.reading
	r.Value = value
	r.Histogram = h
	if t.stale {
		r.Value = metric.StaleMarker()
		r.Histogram = nil
	}
	if r.Delta {
		if t.countDelta(metric.DeltaKey{Time: r.Time}) > 1 {
			t.isDense = true
		}
		r.ID += t.countDelta(r.DeltaKey())
	}
	t.q.add(r)
}

// countDelta counts a delta of the current series, and returns how many with this key there have been.
func (t *translator) countDelta(key metric.DeltaKey) int64 {
	equal := equalDeltas{t.q.current.key, key}
	t.equal[equal]++
	return t.equal[equal]
}

// refuse refuses a data point of the current metric.
func (t *translator) refuse(problem string) {
	t.q.refuseLazily(invalidSample, func() error { return invalidSeries{metric.Labels("").With(metric.NameLabel, t.name), problem} })
}

func (t *translator) addSummary(p *metricspb.SummaryDataPoint) {
	t.observations = p.Count
	t.add("_count", float64(p.Count), nil)
	t.add("_sum", p.Sum, nil)
	for _, q := range p.QuantileValues {
		t.add("", q.Value, nil, pair{"quantile", strconv.FormatFloat(q.Quantile, 'g', -1, 64)})
	}
}

func (t *translator) addClassicHistogram(p *metricspb.HistogramDataPoint) {
	if len(p.BucketCounts) > 0 && len(p.BucketCounts) != len(p.ExplicitBounds)+1 {
		t.refuse("a histogram whose bounds do not fit its buckets")
		return
	}
	t.observations = p.Count
	t.add("_count", float64(p.Count), nil)
	if p.Sum != nil {
		t.add("_sum", *p.Sum, nil)
	}
	below := 0.0
	for i := range len(p.BucketCounts) - 1 {
		below += float64(p.BucketCounts[i])
		t.add("_bucket", below, nil, pair{"le", strconv.FormatFloat(p.ExplicitBounds[i], 'g', -1, 64)})
	}
	t.add("_bucket", float64(p.Count), nil, pair{"le", "+Inf"})
}

func (t *translator) addExponentialHistogram(p *metricspb.ExponentialHistogramDataPoint) {
	// This limit is deliberately loose, because empty buckets are dropped and excess resolution is reduced before
	// metric.MaxBuckets applies.
	if len(p.Positive.GetBucketCounts())+len(p.Negative.GetBucketCounts()) > 16*metric.MaxBuckets {
		t.refuse("a histogram with too many buckets: lower its resolution")
		return
	}
	buckets := func(side *metricspb.ExponentialHistogramDataPoint_Buckets) (out []metric.Bucket) {
		for i, count := range side.GetBucketCounts() {
			if count != 0 { // bucket 0 starts at 1 in OTLP, but ends at 1 in Prometheus
				out = append(out, metric.Bucket{Index: int32(min(int64(side.Offset)+int64(i)+1, math.MaxInt32)), Count: float64(count)})
			}
		}
		return out
	}
	h := metric.Histogram{Schema: max(p.Scale, metric.MinSchema-1), Count: float64(p.Count), Sum: p.GetSum(), ZeroThreshold: p.ZeroThreshold,
		ZeroCount: float64(p.ZeroCount), Positive: buckets(p.Positive), Negative: buckets(p.Negative)}
	t.add("", 0, new(metric.Reduced(h, metric.MaxSchema)))
}
