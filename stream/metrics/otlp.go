package metrics

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math"
	"mime"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/VictoriaMetrics/easyproto"
	"github.com/prometheus/otlptranslator"
	collectorpb "go.opentelemetry.io/proto/slim/otlp/collector/metrics/v1"
	commonpb "go.opentelemetry.io/proto/slim/otlp/common/v1"
	metricspb "go.opentelemetry.io/proto/slim/otlp/metrics/v1"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/leatlog/leat/internal/metric"
)

const protobufType, jsonType = "application/x-protobuf", "application/json"

// otlp is OTLP/HTTP, see https://opentelemetry.io/docs/specs/otlp/.
type otlp struct{ contentType string }

func otlpOf(contentType string) (protocol, error) {
	if media, _, _ := mime.ParseMediaType(contentType); media == protobufType || media == jsonType {
		return otlp{media}, nil
	}
	return otlp{jsonType}, fmt.Errorf("the Content-Type is %.100q: use %s or %s; OTLP over gRPC is not supported", contentType, protobufType, jsonType)
}

func (otlp) name() string { return "otlp" }

func (p otlp) written(w http.ResponseWriter, q *request) int {
	var response collectorpb.ExportMetricsServiceResponse
	if err := q.refusal(); err != nil {
		response.PartialSuccess = &collectorpb.ExportMetricsPartialSuccess{RejectedDataPoints: int64(q.refusedSamples()), ErrorMessage: err.Error()}
	}
	marshal := proto.Marshal
	if p.contentType == jsonType {
		marshal = protojson.Marshal
	}
	body, _ := marshal(&response) // it fails only for text that is not UTF-8
	p.answer(w, http.StatusOK, body)
	return http.StatusOK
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
	_, _ = w.Write(body) // the sender has left
}

// messageBytes is roughly the memory of a decoded message, which can have two bytes in the request. maxDepth limits nested attributes.
const messageBytes, maxDepth = 128, 32

// reserveMessages takes the memory for the messages in an encoded one from the room of a request.
func reserveMessages(data []byte, of protoreflect.MessageDescriptor, depth int, q *request) (err error) {
	if q.room -= messageBytes; depth > maxDepth {
		return errors.New("its attributes are nested too deeply")
	}
	var field easyproto.FieldContext
	for len(data) > 0 && err == nil && q.room >= 0 {
		if data, err = field.NextField(data); err != nil {
			break
		}
		described := of.Fields().ByNumber(protoreflect.FieldNumber(field.FieldNum))
		if inner, ok := field.MessageData(); ok && described != nil && described.Message() != nil {
			err = reserveMessages(inner, described.Message(), depth+1, q)
		}
	}
	return cmp.Or(err, q.full())
}

func (p otlp) decode(body []byte, q *request) (err error) {
	var export collectorpb.ExportMetricsServiceRequest
	room := q.room
	if p.contentType == jsonType {
		if q.room -= messageBytes * bytes.Count(body, []byte("{")); q.room >= 0 {
			err = protojson.UnmarshalOptions{DiscardUnknown: true, RecursionLimit: maxDepth}.Unmarshal(body, &export)
		}
	} else if err = reserveMessages(body, export.ProtoReflect().Descriptor(), 0, q); err == nil {
		err = proto.Unmarshal(body, &export)
	}
	if err := cmp.Or(err, q.full()); err != nil {
		return err
	}
	q.room = room // the messages are garbage by the time that the samples wait for the cluster
	for _, resource := range export.ResourceMetrics {
		t := translator{q: q, resource: resourceLabels(resource.GetResource().GetAttributes())}
		for _, scope := range resource.ScopeMetrics {
			t.scope = scope.GetScope().GetName()
			for _, m := range scope.Metrics {
				t.addMetric(m)
			}
		}
	}
	return q.full()
}

// translator turns the metrics of one resource into samples, as https://opentelemetry.io/docs/specs/otel/compatibility/ describes.
// But it keeps all attributes of the resource as labels. Rules can then group by them, and processes without a service.instance.id
// have different series if anything else tells them apart.
type translator struct {
	q        *request
	resource map[string]string
	scope    string

	// name and delta belong to the current metric, and labels and reading to its current data point.
	name    string
	delta   bool
	labels  map[string]string
	reading metric.Reading
	stale   bool
}

func resourceLabels(attributes []*commonpb.KeyValue) map[string]string {
	labels := labelsOf(attributes)
	job := labels["service_name"]
	if namespace := labels["service_namespace"]; namespace != "" {
		job = namespace + "/" + job
	}
	labels["job"], labels["instance"] = cmp.Or(job, labels["job"]), cmp.Or(labels["service_instance_id"], labels["instance"])
	for _, name := range []string{"service_name", "service_namespace", "service_instance_id"} {
		delete(labels, name)
	}
	return labels
}

// labelsOf returns the labels for attributes. The values of attributes that get the same name are joined in the order of their keys.
func labelsOf(attributes []*commonpb.KeyValue) map[string]string {
	slices.SortStableFunc(attributes, func(a, b *commonpb.KeyValue) int { return strings.Compare(a.Key, b.Key) })
	labels := make(map[string]string, len(attributes))
	for _, a := range attributes {
		name, _ := (&otlptranslator.LabelNamer{}).Build(a.Key) // without a name, the series is refused
		value, isText := plainValue(a.Value).(string)
		if !isText && plainValue(a.Value) != nil {
			encoded, _ := json.Marshal(plainValue(a.Value)) // plainValue returns nothing that JSON lacks
			value = string(encoded)
		}
		if former, exists := labels[name]; exists && len(former) <= metric.MaxLabelBytes {
			value = former + ";" + value
		} else if exists {
			continue
		}
		labels[name] = value
	}
	return labels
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

func (t *translator) addMetric(m *metricspb.Metric) {
	begin := func(kind otlptranslator.MetricType, temporality metricspb.AggregationTemporality) {
		namer := otlptranslator.MetricNamer{WithMetricSuffixes: true}
		t.name, _ = namer.Build(otlptranslator.Metric{Name: m.Name, Unit: m.Unit, Type: kind}) // without a name, the series is refused
		t.delta = temporality == metricspb.AggregationTemporality_AGGREGATION_TEMPORALITY_DELTA
	}
	switch {
	case m.GetGauge() != nil:
		begin(otlptranslator.MetricTypeGauge, 0)
		t.addNumbers(m.GetGauge().DataPoints)
	case m.GetSum().GetIsMonotonic():
		begin(otlptranslator.MetricTypeMonotonicCounter, m.GetSum().AggregationTemporality)
		t.addNumbers(m.GetSum().DataPoints)
	case m.GetSum() != nil:
		begin(otlptranslator.MetricTypeNonMonotonicCounter, m.GetSum().AggregationTemporality)
		t.addNumbers(m.GetSum().DataPoints)
	case m.GetHistogram() != nil:
		begin(otlptranslator.MetricTypeHistogram, m.GetHistogram().AggregationTemporality)
		for _, p := range m.GetHistogram().DataPoints {
			t.addClassicHistogram(p)
		}
	case m.GetExponentialHistogram() != nil:
		begin(otlptranslator.MetricTypeExponentialHistogram, m.GetExponentialHistogram().AggregationTemporality)
		for _, p := range m.GetExponentialHistogram().DataPoints {
			t.addExponentialHistogram(p)
		}
	case m.GetSummary() != nil:
		begin(otlptranslator.MetricTypeSummary, 0)
		for _, p := range m.GetSummary().DataPoints {
			t.addSummary(p)
		}
	}
}

// dataPoint is a data point of any type.
type dataPoint interface {
	GetAttributes() []*commonpb.KeyValue
	GetStartTimeUnixNano() uint64
	GetTimeUnixNano() uint64
	GetFlags() uint32
}

// beginPoint makes a data point the current one. It reports whether the request has room for it.
func (t *translator) beginPoint(p dataPoint) bool {
	if t.q.room -= 4 * len(t.resource); t.q.room < 0 {
		return false
	}
	t.labels = maps.Clone(t.resource)
	t.labels["otel_scope_name"] = t.scope
	maps.Copy(t.labels, labelsOf(p.GetAttributes()))
	t.reading = metric.Reading{Time: int64(p.GetTimeUnixNano() / 1e6), Start: int64(p.GetStartTimeUnixNano() / 1e6), Delta: t.delta}
	if t.reading.Start == t.reading.Time && p.GetStartTimeUnixNano() < p.GetTimeUnixNano() {
		t.reading.Start-- // equal times would mean that the start is not known, and the first value would not count
	}
	t.stale = p.GetFlags()&uint32(metricspb.DataPointFlags_DATA_POINT_FLAGS_NO_RECORDED_VALUE_MASK) != 0
	return true
}

// add adds a sample of the current data point.
func (t *translator) add(suffix string, value float64, h *metric.Histogram) {
	if t.q.room < 0 {
		return
	}
	if t.labels[metric.NameLabel] = t.name; t.name != "" {
		t.labels[metric.NameLabel] += suffix
	}
	for name, value := range t.labels {
		t.q.pairs = append(t.q.pairs, pair{name, value})
	}
	t.q.beginSeries()
	r := t.reading
	if r.Value, r.Histogram = value, h; t.stale {
		r.Value, r.Histogram = metric.StaleMarker(), nil
	}
	t.q.add(r)
}

func (t *translator) addNumbers(points []*metricspb.NumberDataPoint) {
	for _, p := range points {
		if t.beginPoint(p) {
			t.add("", p.GetAsDouble()+float64(p.GetAsInt()), nil)
		}
	}
}

func (t *translator) addSummary(p *metricspb.SummaryDataPoint) {
	if !t.beginPoint(p) {
		return
	}
	t.add("_count", float64(p.Count), nil)
	t.add("_sum", p.Sum, nil)
	for _, q := range p.QuantileValues {
		t.labels["quantile"] = strconv.FormatFloat(q.Quantile, 'g', -1, 64)
		t.add("", q.Value, nil)
	}
}

func (t *translator) addClassicHistogram(p *metricspb.HistogramDataPoint) {
	if len(p.BucketCounts) > 0 && len(p.BucketCounts) != len(p.ExplicitBounds)+1 {
		t.q.refuse(invalidSample, invalidSeries{metric.Labels("").With(metric.NameLabel, t.name), "a histogram whose bounds do not fit its buckets"})
		return
	}
	if !t.beginPoint(p) {
		return
	}
	if t.add("_count", float64(p.Count), nil); p.Sum != nil {
		t.add("_sum", *p.Sum, nil)
	}
	below := 0.0
	for i := range len(p.BucketCounts) - 1 {
		below += float64(p.BucketCounts[i])
		t.labels["le"] = strconv.FormatFloat(p.ExplicitBounds[i], 'g', -1, 64)
		t.add("_bucket", below, nil)
	}
	t.labels["le"] = "+Inf"
	t.add("_bucket", float64(p.Count), nil)
}

func (t *translator) addExponentialHistogram(p *metricspb.ExponentialHistogramDataPoint) {
	// Empty buckets do not count for metric.MaxBuckets, and a scale above metric.MaxSchema is reduced. So there can be some more.
	if len(p.Positive.GetBucketCounts())+len(p.Negative.GetBucketCounts()) > 16*metric.MaxBuckets {
		t.q.refuse(invalidSample, invalidSeries{metric.Labels("").With(metric.NameLabel, t.name), "a histogram with too many buckets: lower its resolution"})
		return
	}
	if !t.beginPoint(p) {
		return
	}
	buckets := func(side *metricspb.ExponentialHistogramDataPoint_Buckets) (out []metric.Bucket) {
		for i, count := range side.GetBucketCounts() {
			if count != 0 { // bucket 0 of OTLP begins at 1, and that of Prometheus ends there
				out = append(out, metric.Bucket{Index: int32(min(int64(side.Offset)+int64(i)+1, math.MaxInt32)), Count: float64(count)})
			}
		}
		return out
	}
	h := metric.Histogram{Schema: max(p.Scale, metric.MinSchema-1), Count: float64(p.Count), Sum: p.GetSum(), ZeroThreshold: p.ZeroThreshold,
		ZeroCount: float64(p.ZeroCount), Positive: buckets(p.Positive), Negative: buckets(p.Negative)}
	t.add("", 0, new(metric.Reduced(h, metric.MaxSchema)))
}
