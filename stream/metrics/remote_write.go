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

	"github.com/leatlog/leat/internal/metric"
)

// remoteWrite is version 1.0 or 2.0 of the protocol, see https://prometheus.io/docs/specs/.
//
// The generated types of 2.0 come from the client library of Prometheus. Those of 1.0 are only in the module of the server, and
// allocate for each label. So easyproto reads its three small messages, and the outer message of 2.0. Histograms are the same in
// both. The tests compare with what real servers send.
type remoteWrite struct{ version int }

// The numbers of the fields that easyproto reads, and encodeV1 writes.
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

// maxMessageBytes limits a message that generated code decodes, which can take a hundred times as much memory.
const maxMessageBytes = 1 << 20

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
	stale := min(q.staleHistograms, q.floats) // a sender of 2.0 reports a loss if the numbers are not its own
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

// eachMessage calls f for the fields of a message that have one of two numbers, and are messages or strings.
func eachMessage(data []byte, a, b uint32, f func(number uint32, data []byte) error) (err error) {
	var field easyproto.FieldContext
	for len(data) > 0 && err == nil {
		if data, err = field.NextField(data); err == nil && (field.FieldNum == a || field.FieldNum == b) {
			inner, ok := field.MessageData()
			if !ok {
				return errWireType
			}
			err = f(field.FieldNum, inner)
		}
	}
	return err
}

func (p remoteWrite) decode(body []byte, q *request) error {
	if p.version == 2 {
		return decodeV2(body, q)
	}
	pending := v1Pending{tenant: keyOfBytes([]byte(q.tenant))}
	err := eachMessage(body, v1Series, v2Series, func(number uint32, series []byte) error {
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

// v1Pending has messages of the type TimeSeries whose labels are not decoded yet. They are looked up in the seriesTable together,
// because that has a lock.
type v1Pending struct {
	// tenant is a hash of the tenant, because the same bytes are another series for each.
	tenant  uint64
	count   int
	series  [v1Lookups]v1TimeSeries
	entries [v1Lookups]knownSeries
}

const v1Lookups = 128

type v1TimeSeries struct {
	message []byte
	// sample is the Sample if the message has one and nothing else but labels, which is the usual case. Otherwise it is nil.
	sample []byte
}

// add adds a message. Its key is a hash of its labels if they come first, as with all known encoders. Otherwise it is 0.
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
		var sample writev2.Sample // its fields are the same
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

func decodeV1Label(label []byte) (p pair, err error) {
	var field easyproto.FieldContext
	for ok := true; len(label) > 0; {
		if label, err = field.NextField(label); err != nil {
			return p, err
		} else if field.FieldNum == v1Name {
			p.name, ok = field.String()
		} else if field.FieldNum == v1Text {
			p.value, ok = field.String()
		}
		if !ok {
			return p, errWireType
		}
	}
	return p, nil
}

// decodeV1Series decodes a TimeSeries with its labels. key is that of the series, or 0 if it has to be computed from them.
func decodeV1Series(series []byte, key uint64, q *request) (err error) {
	var samples []byte // from the first field that is not a label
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
		p, err := decodeV1Label(label)
		if !ok || err != nil {
			return cmp.Or(err, errWireType)
		}
		if len(q.pairs) <= metric.MaxLabelBytes/4 { // more are too long in any case
			q.pairs = append(q.pairs, p)
		}
	}
	q.beginSeries()
	q.current.key = cmp.Or(key, q.current.key)
	return eachMessage(samples, v1Sample, v1Histogram, func(number uint32, data []byte) error {
		if number == v1Sample {
			var s writev2.Sample // its fields are the same
			err := s.UnmarshalVT(data)
			q.add(metric.Reading{Time: s.Timestamp, Value: s.Value})
			return err
		}
		if len(data) > maxMessageBytes {
			return errTooLarge
		}
		var h writev2.Histogram
		err := h.UnmarshalVT(data)
		addNativeHistogram(&h, 0, q)
		return err
	})
}

func decodeV2(body []byte, q *request) error {
	var symbols []string
	err := eachMessage(body, v2Symbol, v1Series, func(number uint32, symbol []byte) error {
		if number == v1Series {
			return errors.New("it is a request of version 1.0: remove proto=io.prometheus.write.v2.Request from its Content-Type")
		}
		symbols = append(symbols, string(symbol))
		q.room -= 16
		return q.full()
	})
	if err != nil {
		return err
	}
	var s writev2.TimeSeries
	return eachMessage(body, v2Series, v2Series, func(_ uint32, series []byte) error {
		if len(series) > maxMessageBytes {
			return errTooLarge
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
		return q.full()
	})
}

// The fields start_timestamp of Sample and Histogram. They have replaced created_timestamp of TimeSeries in version 2.0-rc.4, and
// the generated types do not have them yet.
const sampleStart, histogramStart = 3, 17

func startOf(unknownFields []byte, number uint32) int64 {
	start, _, _ := easyproto.GetInt64(unknownFields, number) // 0 means that the start is not known
	return start
}

func addNativeHistogram(h *writev2.Histogram, start int64, q *request) {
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
