package metrics

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"strconv"

	"github.com/VictoriaMetrics/easyproto"
	"github.com/prometheus/otlptranslator"
	collectorpb "go.opentelemetry.io/proto/slim/otlp/collector/metrics/v1"
	commonpb "go.opentelemetry.io/proto/slim/otlp/common/v1"
	metricspb "go.opentelemetry.io/proto/slim/otlp/metrics/v1"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/leatlog/leat/internal/plan/metric"
)

// This file decodes OTLP messages. The generated code allocates five times per attribute, which would account for two
// thirds of a request's processing time. So we read the outer messages, numbers and simple attributes with easyproto,
// and use the generated code only for the rest.

// Protobuf field numbers. The comments name the messages that contain the fields.
const (
	otlpResources              = 1    // of ExportMetricsServiceRequest
	otlpResource, otlpScopes   = 1, 2 // of ResourceMetrics
	otlpResourceAttributes     = 1    // of Resource
	otlpScope, otlpMetrics     = 1, 2 // of ScopeMetrics
	otlpName, otlpUnit         = 1, 3 // of Metric; InstrumentationScope also uses otlpName
	otlpPoints                 = 1    // of Sum and the other kinds of metrics
	otlpTemporality, otlpGrows = 2, 3
	otlpStart, otlpTime        = 2, 3 // of all data points
	otlpDouble, otlpInt        = 4, 6 // of NumberDataPoint
	otlpKey, otlpValue         = 1, 2 // of KeyValue
	otlpAnyText, otlpAnyInt    = 1, 3 // of AnyValue
)

// otlpKind describes how to decode one metric type's data points, including their protobuf field numbers.
type otlpKind struct {
	kind                         otlptranslator.MetricType
	attributes, exemplars, flags uint32
	add                          func(t *translator, point []byte) error
}

// otlpKinds is keyed by each metric type's field number in the Metric message.
var otlpKinds = map[uint32]otlpKind{
	5:  {otlptranslator.MetricTypeGauge, 7, 5, 8, (*translator).addNumber},
	7:  {otlptranslator.MetricTypeNonMonotonicCounter, 7, 5, 8, (*translator).addNumber},
	9:  {otlptranslator.MetricTypeHistogram, 9, 8, 10, decoded((*translator).addClassicHistogram)},
	10: {otlptranslator.MetricTypeExponentialHistogram, 1, 11, 10, decoded((*translator).addExponentialHistogram)},
	11: {otlptranslator.MetricTypeSummary, 7, 0, 8, decoded((*translator).addSummary)},
}

// maxDepth limits attribute nesting.
const maxDepth = 32

// protobufOfJSON converts a JSON request to protobuf. The conversion can't be interrupted, so it is charged in advance.
func protobufOfJSON(body []byte, q *request) ([]byte, error) {
	values := bytes.Count(body, []byte("{")) + bytes.Count(body, []byte(","))
	if err := q.spend(visitWork * values); err != nil {
		return nil, err
	}
	var export collectorpb.ExportMetricsServiceRequest
	if err := (protojson.UnmarshalOptions{DiscardUnknown: true, RecursionLimit: maxDepth}).Unmarshal(body, &export); err != nil {
		return nil, err
	}
	return proto.Marshal(&export)
}

// each calls f for the messages in a field.
func (t *translator) each(data []byte, number uint32, f func([]byte) error) error {
	return t.q.eachMessage(data, number, number, func(_ uint32, inner []byte) error { return f(inner) })
}

// unmarshal decodes a message with the generated code. That can't be interrupted, so it is charged in advance.
func (t *translator) unmarshal(data []byte, into proto.Message) error {
	t.q.work -= parseWork * len(data)
	if err := t.chargeNested(data, into.ProtoReflect().Descriptor(), 0); err != nil {
		return err
	}
	return proto.Unmarshal(data, into)
}

// chargeNested charges for a message and for all messages in it.
func (t *translator) chargeNested(data []byte, of protoreflect.MessageDescriptor, depth int) (err error) {
	if depth > maxDepth {
		return errors.New("its attributes are nested too deeply")
	}
	var field easyproto.FieldContext
	for err = t.q.spend(visitWork); len(data) > 0 && err == nil; {
		if data, err = field.NextField(data); err != nil {
			break
		}
		if inner, ok := field.MessageData(); ok {
			if described := of.Fields().ByNumber(protoreflect.FieldNumber(field.FieldNum)); described != nil && described.Message() != nil {
				err = t.chargeNested(inner, described.Message(), depth+1)
			}
		}
	}
	return err
}

// decoded wraps add in a function that first unmarshals the data point.
func decoded[T any, P interface {
	*T
	proto.Message
}](add func(*translator, P)) func(*translator, []byte) error {
	return func(t *translator, data []byte) error {
		point := P(new(T))
		err := t.unmarshal(data, point)
		if err == nil {
			add(t, point)
		}
		return err
	}
}

func (t *translator) addResource(data []byte) error {
	t.own = t.own[:0]
	if err := t.each(data, otlpResource, func(resource []byte) error { return t.each(resource, otlpResourceAttributes, t.addAttribute) }); err != nil {
		return err
	}
	t.beginResource()
	return t.each(data, otlpScopes, func(data []byte) error {
		scope, _, scopeErr := easyproto.GetMessageData(data, otlpScope)
		name, _, nameErr := easyproto.GetString(scope, otlpName)
		t.scope = name
		return cmp.Or(scopeErr, nameErr, t.each(data, otlpMetrics, t.addMetric))
	})
}

// addAttribute decodes a KeyValue message and appends it to t.own. The resulting strings may alias the request body.
func (t *translator) addAttribute(data []byte) error {
	if len(t.own) == maxLabels {
		return fmt.Errorf("a resource or a data point has more than %d attributes: remove some", maxLabels)
	}
	if err := t.q.spend(visitWork + 2*len(t.own)); err != nil { // it will be sorted twice among the attributes before it
		return err
	}
	key, _, keyErr := easyproto.GetString(data, otlpKey)
	value, _, err := easyproto.GetMessageData(data, otlpValue)
	var field easyproto.FieldContext
	text := ""
	simple := false
	if rest, err := field.NextField(value); err == nil && len(rest) == 0 {
		if field.FieldNum == otlpAnyText {
			text, simple = field.String()
		} else if n, ok := field.Int64(); ok && field.FieldNum == otlpAnyInt {
			text = strconv.FormatInt(n, 10)
			simple = true
		}
	}
	if !simple && err == nil {
		var other commonpb.AnyValue
		err = t.unmarshal(value, &other)
		text = textOf(&other)
	}
	t.own = append(t.own, pair{key, text})
	return cmp.Or(keyErr, err)
}

func (t *translator) addMetric(data []byte) (err error) {
	var m otlptranslator.Metric
	var kind otlpKind
	var points []byte
	var field easyproto.FieldContext
	for ok := true; len(data) > 0; {
		if data, err = field.NextField(data); err != nil {
			return err
		}
		if found, isKind := otlpKinds[field.FieldNum]; isKind {
			kind = found
			points, ok = field.MessageData()
		} else if field.FieldNum == otlpName {
			m.Name, ok = field.String()
		} else if field.FieldNum == otlpUnit {
			m.Unit, ok = field.String()
		}
		if !ok {
			return errWireType
		}
	}
	temporality, _, temporalityErr := easyproto.GetInt64(points, otlpTemporality)
	grows, _, growsErr := easyproto.GetBool(points, otlpGrows)
	m.Type = kind.kind
	if grows && m.Type == otlptranslator.MetricTypeNonMonotonicCounter {
		m.Type = otlptranslator.MetricTypeMonotonicCounter
	}
	t.name = m.Name + m.Unit // if this is too long to be worth translating, its length gets the series refused
	if len(t.name) <= metric.MaxLabelBytes {
		t.name, _ = (&otlptranslator.MetricNamer{WithMetricSuffixes: true}).Build(m) // on error, the empty name gets the series refused
	}
	t.q.work -= 2*visitWork + parseWork*(len(m.Name)+len(m.Unit))
	t.delta = temporality == int64(metricspb.AggregationTemporality_AGGREGATION_TEMPORALITY_DELTA)
	// Each point copies the resource's labels. Charging for that in advance rejects a flood of points before any is expanded.
	err = t.each(points, otlpPoints, func([]byte) error { return t.q.spend(labelOverhead * len(t.resource)) })
	if err := cmp.Or(temporalityErr, growsErr, err); err != nil {
		return err
	}
	return t.each(points, otlpPoints, func(point []byte) error { return t.addPoint(point, &kind) })
}

func (t *translator) addPoint(data []byte, kind *otlpKind) (err error) {
	t.own = t.own[:0]
	t.rest = t.rest[:0]
	var start, time uint64
	var flags uint32
	var field easyproto.FieldContext
	for ok := true; len(data) > 0; {
		before := data
		if data, err = field.NextField(data); err != nil {
			return err
		}
		switch field.FieldNum {
		case kind.attributes:
			var attribute []byte
			attribute, ok = field.MessageData()
			err = t.addAttribute(attribute)
		case otlpStart:
			start, ok = field.Fixed64()
		case otlpTime:
			time, ok = field.Fixed64()
		case kind.flags:
			flags, ok = field.Uint32()
		case kind.exemplars:
		default:
			t.rest = append(t.rest, before[:len(before)-len(data)]...)
		}
		if !ok || err != nil {
			return cmp.Or(err, errWireType)
		}
	}
	t.beginPoint(start, time, flags)
	return kind.add(t, t.rest)
}

func (t *translator) addNumber(point []byte) error {
	fraction, _, fractionErr := easyproto.GetDouble(point, otlpDouble)
	whole, _, wholeErr := easyproto.GetSfixed64(point, otlpInt)
	t.add("", fraction+float64(whole), nil)
	return cmp.Or(fractionErr, wholeErr)
}
