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

	"github.com/leatlog/leat/internal/testenv/slow"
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

// Each request repeats something large for many small things, or is padded with things that compress to nothing. Allocations
// stand in for CPU time.
func TestWorkIsBounded(t *testing.T) {
	slow.Extra(t)
	emptyPoints := func(n int) []byte { return bytes.Repeat(nested(otlpPoints), n) }
	many := attributesIn(otlpResourceAttributes, 900, "v")
	tooMany := attributesIn(otlpResourceAttributes, 40_000, "")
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
		Timeseries: slices.Repeat([]*writev2.TimeSeries{{LabelsRefs: []uint32{1, 2}}}, 20_000)}).MarshalVT()
	must(t, err)

	const padding = 15 << 20
	fill := func(part []byte) []byte { return bytes.Repeat(part, padding/len(part)) }
	fillSeries := func(part []byte) []byte { return fill(nested(v2Series, bytes.Repeat(part, 100_000))) }
	inScope := func(metrics []byte) []byte { return nested(otlpResources, nested(otlpScopes, metrics)) }
	jsonList := func(field, value string) []byte {
		const format = `{"resourceMetrics":[{"scopeMetrics":[{"metrics":[{"histogram":{"dataPoints":[{%q:[%s1]}]}}]}]}]}`
		return fmt.Appendf(nil, format, field, fill([]byte(value)))
	}
	refusedPoint := nested(otlpPoints, nested(6, make([]byte, 8)), nested(7, make([]byte, 8)))
	const v1Type = protobufType + ";proto=prometheus.WriteRequest"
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
		"huge resource":               {exportOf(tooMany, gaugeField, emptyPoints(200_000)), protobufType, invalid},
		"empty attributes":            {exportOf(nil, gaugeField, nested(otlpPoints, bytes.Repeat(nested(7), 470_000))), protobufType, invalid},
		"equal keys":                  {exportOf(nil, gaugeField, bytes.Repeat(equalKeys, 47)), protobufType, tooLarge},
		"attributes times points":     {exportOf(many, gaugeField, emptyPoints(470_000)), protobufType, tooLarge},
		"the same in a small request": {exportOf(many, gaugeField, emptyPoints(20_000)), protobufType, tooLarge},
		"the same in JSON":            {[]byte(asJSON), jsonType, tooLarge},
		"long value times points":     {exportOf(long, gaugeField, emptyPoints(20_000)), protobufType, tooLarge},
		"attributes times buckets":    {exportOf(many, histogramField, pointAt(1, bucketFields(20_000))), protobufType, tooLarge},
		"attributes times quantiles":  {exportOf(many, summaryField, pointAt(1, bytes.Repeat(nested(6), 20_000))), protobufType, tooLarge},
		"attributes times refusals":   {exportOf(many, histogramField, bytes.Repeat(pointAt(1, nested(6, make([]byte, 16))), 3000)), protobufType, accepted},
		"quantiles out of order":      {exportOf(nil, summaryField, backwards), protobufType, accepted},
		"references to a long symbol": {references, v2Type, tooLarge},

		// The following requests cost version 0.2 seconds of CPU time, or are padding that compresses to almost nothing.
		"large resource":   {exportOf(tooMany, histogramField, bytes.Repeat(refusedPoint, 5000)), protobufType, invalid},
		"many refusals":    {exportOf(many, histogramField, bytes.Repeat(refusedPoint, 42_000)), protobufType, tooLarge},
		"JSON counts":      {jsonList("bucketCounts", "1,"), jsonType, tooLarge},
		"JSON bounds":      {jsonList("explicitBounds", "5e-324,"), jsonType, tooLarge},
		"long name":        {inScope(nested(otlpMetrics, nested(otlpName, fill([]byte("a."))))), protobufType, accepted},
		"many long names":  {inScope(fill(nested(otlpMetrics, nested(otlpName, bytes.Repeat([]byte("a."), 50))))), protobufType, tooLarge},
		"empty metrics":    {inScope(fill(nested(otlpMetrics))), protobufType, tooLarge},
		"empty resources":  {fill(nested(otlpResources)), protobufType, tooLarge},
		"many attributes":  {exportOf(nil, gaugeField, fill(nested(otlpPoints, attributesIn(7, 64, "")))), protobufType, tooLarge},
		"empty histograms": {nested(v1Series, fill(nested(v1Histogram))), v1Type, tooLarge},
		"empty samples":    {nested(v1Series, fill(nested(v1Sample))), v1Type, tooLarge},
		"empty labels":     {nested(v1Series, fill(nested(v1Label))), v1Type, tooLarge},
		"empty symbols":    {fill(nested(v2Symbol)), v2Type, tooLarge},
		"empty exemplars":  {fillSeries(nested(4)), v2Type, tooLarge},
		"empty spans":      {fill(nested(v2Series, nested(3, bytes.Repeat(nested(8), 1000)))), v2Type, tooLarge},
	} {
		t.Run(name, func(t *testing.T) {
			r, _ := newReceiver(t, Config{})
			path := otlpPath
			if c.contentType == v1Type || c.contentType == v2Type {
				path = writePath
			}
			body := snappy.Encode(nil, c.body)
			var status int
			allocated := allocatedBy(func() { status = post(r, path, body, "Content-Type", c.contentType, "Content-Encoding", "snappy").Code })
			if limit := uint64(4 * expansion * r.config.MaxRequestBytes); status != c.want || allocated > limit {
				t.Errorf("%d bytes are answered with %d after allocating %d bytes, want %d and at most %d", len(c.body), status, allocated, c.want, limit)
			}
		})
	}
}

// A collector on Kubernetes adds dozens of resource attributes, which become labels of every bucket.
func TestHeavySenderIsAccepted(t *testing.T) {
	slow.Extra(t)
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

func TestRaisingTheLimitAdmitsARejectedRequest(t *testing.T) {
	body := exportOf(attributesIn(otlpResourceAttributes, 200, "v"), histogramField, pointAt(1, bucketFields(1000)))
	r, _ := newReceiver(t, Config{MaxRequestBytes: 64 << 10})
	answer := post(r, otlpPath, body, "Content-Type", protobufType)
	if answer.Code != http.StatusRequestEntityTooLarge || !strings.Contains(answer.Body.String(), "raise max_request_bytes") {
		t.Errorf("the answer is %d %.200q", answer.Code, answer.Body)
	}
	r, _ = newReceiver(t, Config{MaxRequestBytes: 1 << 20})
	if answer := post(r, otlpPath, body, "Content-Type", protobufType); answer.Code != http.StatusOK || answer.Body.Len() > 0 {
		t.Errorf("with a higher limit, the answer is %d %.200q", answer.Code, answer.Body)
	}
}

// Requests with ordinary labels must reach the limit for their size before they use up their allowance.
func TestFullRequestsAreAccepted(t *testing.T) {
	const limit = 1 << 20
	value := strings.Repeat("v", 20)
	resource := attributesIn(otlpResourceAttributes, 10, value)
	jsonPoint := `{"timeUnixNano":"1000000","asInt":"1","attributes":[` +
		strings.Repeat(`{"key":"http.route","value":{"stringValue":"/orders"}},`, 5) + `{"key":"pod","value":{"stringValue":"shop-1"}}]},`
	fill := func(part []byte) []byte { return bytes.Repeat(part, (limit-1000)/len(part)) }
	series := sample("http_requests_total", 1, 1, "job", "shop", "instance", "10.0.0.1:80", "code", "200", "pod", value)
	for _, c := range []struct {
		path, contentType string
		body              []byte
	}{
		{writePath, protobufType, fill(appendV1(nil, outgoingOf(recordsOf(series))))},
		{otlpPath, protobufType, exportOf(resource, gaugeField, fill(pointAt(1, attributesIn(7, 6, value))))},
		{otlpPath, jsonType, fmt.Appendf(nil, `{"resourceMetrics":[{"scopeMetrics":[{"metrics":[{"name":"x","gauge":{"dataPoints":[%s{}]}}]}]}]}`,
			fill([]byte(jsonPoint)))},
	} {
		r, _ := newReceiver(t, Config{MaxRequestBytes: limit})
		if answer := post(r, c.path, c.body, "Content-Type", c.contentType, "Content-Encoding", "identity"); answer.Code >= 300 {
			t.Errorf("%s as %s: %d %.200q", c.path, c.contentType, answer.Code, answer.Body)
		}
	}
}
