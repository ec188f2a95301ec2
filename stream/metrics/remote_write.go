package metrics

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"mime"
	"net/http"
	"strconv"

	"github.com/VictoriaMetrics/easyproto"
	writev2 "github.com/prometheus/client_golang/exp/api/remote/genproto/v2"

	"github.com/leatlog/leat/internal/plan/metric"
)

// remoteWrite implements Prometheus remote write 1.0 and 2.0. See https://prometheus.io/docs/specs/.
//
// The generated types for 2.0 come from the Prometheus client library. The types for 1.0 exist only in the Prometheus
// server module, and allocate for each label. So we use easyproto for 1.0's three small messages, and for 2.0's outer
// message. Both versions encode histograms the same way. The tests check the decoders against requests from real
// servers.
type remoteWrite struct{ version int }

// Protobuf field numbers. The comments name the messages that contain the fields.
const (
	v1Series    = 1 // of WriteRequest
	v1Label     = 1 // of TimeSeries
	v1Sample    = 2
	v1Histogram = 4
	v1Name      = 1 // of Label
	v1Text      = 2
	v1Value     = 1 // of Sample
	v1Timestamp = 2

	v2Symbol = 4 // of Request
	v2Series = 5
)

// maxMessageBytes limits the messages that are passed to generated code, because decoding can expand them a
// hundredfold.
const maxMessageBytes = 1 << 20

var errLargeSeries = statusError{http.StatusRequestEntityTooLarge,
	errors.New("a series or a histogram is larger than 1 MiB: send fewer samples at a time, or lower the histogram's resolution")}

func remoteWriteOf(contentType string) (protocol, error) {
	media, parameters, _ := mime.ParseMediaType(cmp.Or(contentType, protobufType))
	switch message := parameters["proto"]; {
	case media != protobufType:
	case message == "" || message == "prometheus.WriteRequest":
		return remoteWrite{1}, nil
	case message == "io.prometheus.write.v2.Request":
		return remoteWrite{2}, nil
	}
	return remoteWrite{1}, fmt.Errorf("the Content-Type is %.100q: use %s, with proto=io.prometheus.write.v2.Request for version 2.0", contentType, protobufType)
}

func (p remoteWrite) name() string { return "remote-write-" + strconv.Itoa(p.version) }

func (p remoteWrite) written(w http.ResponseWriter, q *request) int {
	stale := min(q.staleHistograms, q.floats) // a 2.0 sender reports data loss unless our counts match its own
	for kind, n := range map[string]int{"Samples": q.floats - stale, "Histograms": q.histograms + stale, "Exemplars": 0} {
		w.Header().Set("X-Prometheus-Remote-Write-"+kind+"-Written", strconv.Itoa(n))
	}
	if err := q.refusal(); err != nil {
		p.failed(w, http.StatusBadRequest, err)
		return http.StatusBadRequest
	}
	w.WriteHeader(http.StatusNoContent)
	return http.StatusNoContent
}

func (remoteWrite) failed(w http.ResponseWriter, status int, err error) {
	http.Error(w, err.Error(), status)
}

var errWireType = errors.New("a field has the wrong type")

// eachMessage calls f for each field in data whose number is a or b. These fields must be messages or strings.
// It charges for each of them, and stops once the request has used up its allowance.
func (q *request) eachMessage(data []byte, a, b uint32, f func(number uint32, data []byte) error) (err error) {
	var field easyproto.FieldContext
	for len(data) > 0 && err == nil {
		if data, err = field.NextField(data); err == nil && (field.FieldNum == a || field.FieldNum == b) {
			inner, ok := field.MessageData()
			if !ok {
				return errWireType
			}
			if err = q.spend(visitWork); err == nil {
				err = f(field.FieldNum, inner)
			}
		}
	}
	return err
}

func (p remoteWrite) decode(body []byte, q *request) error {
	if p.version == 2 {
		return decodeV2(body, q)
	}
	pending := v1Pending{tenant: keyOfBytes([]byte(q.tenant))}
	err := q.eachMessage(body, v1Series, v2Series, func(number uint32, series []byte) error {
		if number == v2Series {
			return errors.New("it is a request of version 2.0: add proto=io.prometheus.write.v2.Request to its Content-Type")
		}
		return pending.add(series, q)
	})
	if err != nil {
		return err
	}
	return pending.flush(q)
}

// v1Pending collects TimeSeries messages whose labels haven't been decoded yet, so that they can all be looked up in
// the seriesTable under one lock acquisition.
type v1Pending struct {
	// tenant is a hash of the tenant name. Identical labels from different tenants are different series.
	tenant  uint64
	count   int
	series  [v1Lookups]v1TimeSeries
	entries [v1Lookups]knownSeries
}

const v1Lookups = 128

type v1TimeSeries struct {
	message []byte
	// sample is the encoded Sample in the common case that the message contains only labels and a single sample.
	// Otherwise it is nil.
	sample []byte
}

// add queues a TimeSeries message. If the labels precede all other fields, as they do with every known encoder, their
// raw bytes are hashed to form the lookup key. Otherwise the key is 0.
func (p *v1Pending) add(message []byte, q *request) (err error) {
	s := v1TimeSeries{message: message}
	labelBytes := 0
	others := 0
	labelsFirst := true
	var field easyproto.FieldContext
	for rest := message; len(rest) > 0; {
		if rest, err = field.NextField(rest); err != nil {
			return err
		}
		if field.FieldNum == v1Label {
			labelBytes = len(message) - len(rest)
			labelsFirst = others == 0
		} else {
			others++
			if others == 1 && len(rest) == 0 && field.FieldNum == v1Sample {
				s.sample, _ = field.MessageData() // decodeV1Series reports a wrong type
			}
		}
	}
	p.series[p.count] = s
	p.entries[p.count] = knownSeries{}
	if labelsFirst {
		p.entries[p.count].key = (keyOfBytes(message[:labelBytes]) ^ p.tenant) | 1
	}
	p.count++
	if p.count < v1Lookups {
		return nil
	}
	return p.flush(q)
}

// flush adds the samples of the pending messages to the request.
func (p *v1Pending) flush(q *request) error {
	q.series.recall(p.entries[:p.count], q.now)
	for i, s := range p.series[:p.count] {
		var sample writev2.Sample // wire-compatible with 1.0
		if s.sample != nil && sample.UnmarshalVT(s.sample) == nil && q.addKnown(&p.entries[i], sample.Timestamp, sample.Value) {
			continue
		}
		if err := cmp.Or(decodeV1Series(s.message, p.entries[i].key, q), q.full()); err != nil {
			return err
		}
	}
	p.count = 0
	return q.full()
}

// decodeV1Series fully decodes a TimeSeries message. key is the seriesTable key, or 0 to compute it from the labels.
func decodeV1Series(series []byte, key uint64, q *request) (err error) {
	var samples []byte // the message from its first non-label field onward
	var field easyproto.FieldContext
	for rest := series; len(rest) > 0; series = rest {
		if rest, err = field.NextField(series); err != nil {
			return err
		}
		if field.FieldNum != v1Label {
			if samples == nil {
				samples = series
			}
			continue
		}
		label, ok := field.MessageData()
		name, _, nameErr := easyproto.GetString(label, v1Name)
		text, _, textErr := easyproto.GetString(label, v1Text)
		if err = cmp.Or(nameErr, textErr, q.spend(visitWork)); !ok || err != nil {
			return cmp.Or(err, errWireType)
		}
		if len(q.pairs) <= maxLabels { // any more labels would exceed the size limit anyway
			q.pairs = append(q.pairs, pair{name, text})
		}
	}
	q.beginSeries()
	q.current.key = cmp.Or(key, q.current.key)
	return q.eachMessage(samples, v1Sample, v1Histogram, func(number uint32, data []byte) error {
		if number == v1Sample {
			var s writev2.Sample // wire-compatible with 1.0
			err := s.UnmarshalVT(data)
			q.add(metric.Reading{Time: s.Timestamp, Value: s.Value})
			return err
		}
		if len(data) > maxMessageBytes {
			return errLargeSeries
		}
		var h writev2.Histogram
		err := h.UnmarshalVT(data)
		addNativeHistogram(&h, 0, q)
		return err
	})
}

func decodeV2(body []byte, q *request) error {
	var symbols []string
	err := q.eachMessage(body, v2Symbol, v1Series, func(number uint32, symbol []byte) error {
		if number == v1Series {
			return errors.New("it is a request of version 1.0: remove proto=io.prometheus.write.v2.Request from its Content-Type")
		}
		symbols = append(symbols, string(symbol))
		return nil
	})
	if err != nil {
		return err
	}
	var s writev2.TimeSeries
	return q.eachMessage(body, v2Series, v2Series, func(_ uint32, series []byte) error {
		if len(series) > maxMessageBytes {
			return errLargeSeries
		}
		s = writev2.TimeSeries{LabelsRefs: s.LabelsRefs[:0], Samples: s.Samples[:0]}
		if err := s.UnmarshalVT(series); err != nil {
			return err
		}
		for refs := s.LabelsRefs; len(refs) > 0; refs = refs[2:] {
			if len(refs) == 1 || int64(max(refs[0], refs[1])) >= int64(len(symbols)) {
				return errors.New("the labels of a series are not pairs of references to symbols")
			}
			q.pairs = append(q.pairs, pair{symbols[refs[0]], symbols[refs[1]]})
		}
		q.beginSeries()
		for _, sample := range s.Samples {
			q.add(metric.Reading{Time: sample.Timestamp, Start: cmp.Or(startOf(sample.ProtoReflect().GetUnknown(), sampleStart), s.CreatedTimestamp), Value: sample.Value})
		}
		for _, h := range s.Histograms {
			addNativeHistogram(h, cmp.Or(startOf(h.ProtoReflect().GetUnknown(), histogramStart), s.CreatedTimestamp), q)
		}
		return q.spend(visitWork * len(s.Exemplars))
	})
}

// Field numbers of start_timestamp in Sample and Histogram. These fields replaced TimeSeries.created_timestamp in
// version 2.0-rc.4, and the generated types don't include them yet.
const sampleStart, histogramStart = 3, 17

func startOf(unknownFields []byte, number uint32) int64 {
	start, _, _ := easyproto.GetInt64(unknownFields, number) // 0 means that the start is not known
	return start
}

func addNativeHistogram(h *writev2.Histogram, start int64, q *request) {
	spans := len(h.PositiveSpans) + len(h.NegativeSpans)
	if q.spend(visitWork*(1+spans)+2*parseWork*(len(h.PositiveDeltas)+len(h.NegativeDeltas))) != nil { // a delta is parsed, and then converted
		return
	}
	if metric.IsStale(h.Sum) {
		q.staleHistograms++
		q.add(metric.Reading{Time: h.Timestamp, Value: h.Sum})
		return
	}
	out := &metric.Histogram{Schema: h.Schema, Bounds: h.CustomValues, Sum: h.Sum, ZeroThreshold: h.ZeroThreshold, Gauge: h.ResetHint == writev2.Histogram_RESET_HINT_GAUGE,
		Count: float64(h.GetCountInt()) + h.GetCountFloat(), ZeroCount: float64(h.GetZeroCountInt()) + h.GetZeroCountFloat()}
	var positiveErr, negativeErr error
	out.Positive, positiveErr = bucketsOf(h.PositiveSpans, h.PositiveDeltas, h.PositiveCounts)
	out.Negative, negativeErr = bucketsOf(h.NegativeSpans, h.NegativeDeltas, h.NegativeCounts)
	if problem := cmp.Or(positiveErr, negativeErr); problem != nil {
		q.refuse(invalidSample, invalidSeries{q.current.Labels, problem.Error()})
		return
	}
	q.add(metric.Reading{Time: h.Timestamp, Start: start, Histogram: out})
}

var errSpans = errors.New("a histogram whose spans do not fit its buckets")

// bucketsOf returns the buckets that are not empty. A histogram has either deltas or counts.
func bucketsOf(spans []*writev2.BucketSpan, deltas []int64, counts []float64) (buckets []metric.Bucket, err error) {
	var count int64
	for _, delta := range deltas {
		count += delta
		counts = append(counts, float64(count))
	}
	var index int64
	for _, span := range spans {
		index += int64(span.Offset)
		if int64(span.Length) > int64(len(counts)) || index < math.MinInt32 || index+int64(span.Length) > math.MaxInt32 {
			return nil, errSpans
		}
		for _, count := range counts[:span.Length] {
			if count != 0 {
				buckets = append(buckets, metric.Bucket{Index: int32(index), Count: count})
			}
			index++
		}
		counts = counts[span.Length:]
	}
	if len(counts) > 0 {
		return nil, errSpans
	}
	return buckets, nil
}
