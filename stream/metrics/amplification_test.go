package metrics

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/klauspost/compress/snappy"
	writev2 "github.com/prometheus/client_golang/exp/api/remote/genproto/v2"
	"google.golang.org/protobuf/encoding/protowire"
)

// nested encodes a protobuf field that holds a message or a string.
func nested(number protowire.Number, parts ...[]byte) []byte {
	return protowire.AppendBytes(protowire.AppendTag(nil, number, protowire.BytesType), slices.Concat(parts...))
}

// attributesIn encodes n attributes with different keys.
func attributesIn(number protowire.Number, n int, value string) (encoded []byte) {
	for i := range n {
		key := nested(otlpKey, fmt.Appendf(nil, "a%x", i))
		encoded = append(encoded, nested(number, key, nested(otlpValue, nested(otlpAnyText, []byte(value))))...)
	}
	return encoded
}

// The field numbers of the metric types.
const (
	gaugeField     = 5
	histogramField = 9
	summaryField   = 11
)

// exportOf encodes an OTLP request with one metric, whose resource has the given attributes.
func exportOf(attributes []byte, kind protowire.Number, points []byte) []byte {
	metric := nested(otlpMetrics, nested(otlpName, []byte("x")), nested(kind, points))
	return nested(otlpResources, nested(otlpResource, attributes), nested(otlpScopes, metric))
}

func pointAt(ms int, fields ...[]byte) []byte {
	time := protowire.AppendFixed64(protowire.AppendTag(nil, otlpTime, protowire.Fixed64Type), uint64(ms)*1e6)
	return nested(otlpPoints, time, slices.Concat(fields...))
}

// bucketFields encodes the counts and bounds of a classic histogram.
func bucketFields(n int) []byte {
	var bounds []byte
	for i := range n - 1 {
		bounds = binary.LittleEndian.AppendUint64(bounds, math.Float64bits(float64(i)))
	}
	return slices.Concat(nested(6, make([]byte, 8*n)), nested(7, bounds))
}

// Each request repeats something large for many small things. Allocations stand in for CPU time.
func TestWorkIsProportionalToTheRequest(t *testing.T) {
	emptyPoints := func(n int) []byte { return bytes.Repeat(nested(otlpPoints), n) }
	many := attributesIn(otlpResourceAttributes, 900, "v")
	long := attributesIn(otlpResourceAttributes, 1, strings.Repeat("v", 8000))
	equalKeys := nested(otlpPoints, bytes.Repeat(nested(7, nested(otlpKey, []byte("k")), nested(otlpValue, nested(otlpAnyText, []byte("v")))), 2000))
	var backwards []byte
	for ms := range 400 {
		backwards = append(backwards, pointAt(1000-ms, bytes.Repeat(nested(6), 1000))...)
	}
	var jsonAttributes []string
	for i := range 900 {
		jsonAttributes = append(jsonAttributes, fmt.Sprintf(`{"key":"a%x"}`, i))
	}
	asJSON := fmt.Sprintf(`{"resourceMetrics":[{"resource":{"attributes":[%s]},"scopeMetrics":[{"metrics":[{"name":"x","gauge":{"dataPoints":[%s{}]}}]}]}]}`,
		strings.Join(jsonAttributes, ","), strings.Repeat("{},", 30_000))
	references, err := (&writev2.Request{Symbols: []string{"", "__name__", strings.Repeat("x", 8000)},
		Timeseries: slices.Repeat([]*writev2.TimeSeries{{LabelsRefs: []uint32{1, 2}}}, 15_000)}).MarshalVT()
	must(t, err)

	const (
		accepted = http.StatusOK
		invalid  = http.StatusBadRequest
		tooLarge = http.StatusRequestEntityTooLarge
	)
	for name, c := range map[string]struct {
		body        []byte
		contentType string
		want        int
	}{
		"huge resource":               {exportOf(attributesIn(otlpResourceAttributes, 40_000, ""), gaugeField, emptyPoints(200_000)), protobufType, invalid},
		"empty attributes":            {exportOf(nil, gaugeField, nested(otlpPoints, bytes.Repeat(nested(7), 470_000))), protobufType, invalid},
		"equal keys":                  {exportOf(nil, gaugeField, bytes.Repeat(equalKeys, 47)), protobufType, accepted},
		"attributes times points":     {exportOf(many, gaugeField, emptyPoints(470_000)), protobufType, tooLarge},
		"the same in a small request": {exportOf(many, gaugeField, emptyPoints(15_000)), protobufType, tooLarge},
		"the same in JSON":            {[]byte(asJSON), jsonType, tooLarge},
		"long value times points":     {exportOf(long, gaugeField, emptyPoints(15_000)), protobufType, tooLarge},
		"attributes times buckets":    {exportOf(many, histogramField, pointAt(1, bucketFields(5000))), protobufType, tooLarge},
		"attributes times quantiles":  {exportOf(many, summaryField, pointAt(1, bytes.Repeat(nested(6), 10_000))), protobufType, tooLarge},
		"attributes times refusals":   {exportOf(many, histogramField, bytes.Repeat(pointAt(1, nested(6, make([]byte, 16))), 3000)), protobufType, accepted},
		"quantiles out of order":      {exportOf(nil, summaryField, backwards), protobufType, accepted},
		"references to a long symbol": {references, v2Type, tooLarge},
	} {
		t.Run(name, func(t *testing.T) {
			r, _ := newReceiver(t, Config{})
			path, encoding := otlpPath, "gzip"
			body := gzipped(c.body)
			if c.contentType == v2Type {
				path, encoding = writePath, "snappy"
				body = snappy.Encode(nil, c.body)
			}
			var status int
			allocated := allocatedBy(func() { status = post(r, path, body, "Content-Type", c.contentType, "Content-Encoding", encoding).Code })
			if limit := uint64(baseWork + 2*workPerByte*len(c.body)); status != c.want || allocated > limit {
				t.Errorf("%d bytes are answered with %d after allocating %d bytes, want %d and at most %d", len(c.body), status, allocated, c.want, limit)
			}
		})
	}
}

// A collector on Kubernetes adds dozens of resource attributes, which become labels of every bucket.
func TestHeavySenderIsAccepted(t *testing.T) {
	var points []byte
	for i := range 800 {
		points = append(points, pointAt(1+i, bucketFields(50))...)
	}
	body := exportOf(attributesIn(otlpResourceAttributes, 80, strings.Repeat("v", 20)), histogramField, points)
	r, _ := newReceiver(t, Config{})
	if answer := post(r, otlpPath, body, "Content-Type", protobufType); answer.Code != http.StatusOK || answer.Body.Len() > 0 {
		t.Errorf("the answer is %d %.200q", answer.Code, answer.Body)
	}
}
