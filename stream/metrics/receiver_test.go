package metrics

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/klauspost/compress/snappy"
	"github.com/prometheus/client_golang/exp/api/remote"
	writev2 "github.com/prometheus/client_golang/exp/api/remote/genproto/v2"
	collectorpb "go.opentelemetry.io/proto/slim/otlp/collector/metrics/v1"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan/metric"
	"github.com/leatlog/leat/internal/security/certs"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/rollup"
	"github.com/leatlog/leat/topology/sink"
)

const partitions = 3

// topic is a topic in memory. It passes the batches through their serde.
type topic struct {
	mu      sync.Mutex
	failure error
	batches [partitions][]metric.Contents
}

func (*topic) Partitions(context.Context) (int, error) { return partitions, nil }

func (t *topic) WriteRecords(_ context.Context, records ...*topology.Record[string, rollup.Batch]) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.failure != nil {
		return t.failure
	}
	for _, r := range records {
		encoded := metric.AppendBatch(nil, metric.ContentsOf(&r.Value))
		b, err := metric.DecodeBatch(encoded)
		if err != nil || len(encoded) > 1_000_000 {
			panic(fmt.Sprint("a batch of ", len(encoded), " bytes is invalid: ", err))
		}
		p := client.PartitionOf([]byte(r.Key), partitions)
		t.batches[p] = append(t.batches[p], b)
	}
	return nil
}

// take removes the samples, and returns them as sorted lines.
func (t *topic) take() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	var lines []string
	for _, b := range slices.Concat(t.batches[:]...) {
		for _, p := range b.Points {
			line := fmt.Sprint(p.Labels, " ", p.Time, " ", p.Value)
			if p.Histogram != nil {
				line = fmt.Sprint(p.Labels, " ", p.Time, " ", *p.Histogram)
			}
			for text, set := range map[string]bool{" stale": metric.IsStale(p.Value), " delta": p.Delta, fmt.Sprint(" since ", p.Start): p.Start != 0} {
				if set {
					line += text
				}
			}
			lines = append(lines, line)
		}
	}
	t.batches = [partitions][]metric.Contents{}
	slices.Sort(lines)
	return strings.Join(lines, "\n")
}

// takeWithoutLabels removes the samples, and returns all their other fields, in the order of each partition.
func (t *topic) takeWithoutLabels() string {
	var text strings.Builder
	for _, b := range slices.Concat(t.batches[:]...) {
		for _, p := range b.Points {
			fmt.Fprintf(&text, "%x %x\n", p.Series, p.Append(nil, "", &metric.Reading{}))
		}
	}
	t.batches = [partitions][]metric.Contents{}
	return text.String()
}

func (t *topic) want(tb testing.TB, lines ...string) {
	tb.Helper()
	if got, want := t.take(), strings.Join(lines, "\n"); got != want {
		tb.Errorf("got:\n%s\nwant:\n%s", got, want)
	}
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func newReceiver(t testing.TB, config Config) (*Receiver, *topic) {
	to := &topic{}
	r, err := NewReceiver(to, config)
	must(t, err)
	return r, to
}

func sample(name string, ms int64, value float64, labels ...string) rollup.Sample {
	s := rollup.Sample{Labels: rollup.NewLabels(name, nil), Time: time.UnixMilli(ms), Value: value}
	for pair := range slices.Chunk(labels, 2) {
		s.Labels = s.Labels.With(pair[0], pair[1])
	}
	return s
}

func recordsOf(samples ...rollup.Sample) (records []sink.Record[string, rollup.Sample]) {
	for _, s := range samples {
		records = append(records, sink.Record[string, rollup.Sample]{Value: s})
	}
	return records
}

func v1(samples ...rollup.Sample) []byte {
	return snappy.Encode(nil, appendV1(nil, outgoingOf(recordsOf(samples...))))
}

// post sends a request with pairs of header and value.
func post(r *Receiver, path string, body []byte, headers ...string) *httptest.ResponseRecorder {
	request := httptest.NewRequest(http.MethodPost, path, bytes.NewReader(body))
	response := httptest.NewRecorder()
	for pair := range slices.Chunk(headers, 2) {
		request.Header.Set(pair[0], pair[1])
	}
	r.Handler().ServeHTTP(response, request)
	return response
}

const (
	writePath, otlpPath = "/api/v1/write", "/v1/metrics"
	v2Type              = protobufType + ";proto=io.prometheus.write.v2.Request"
)

func exampleV2() *writev2.Request {
	started := &writev2.Sample{Timestamp: 2000, Value: 7}
	started.ProtoReflect().SetUnknown(protowire.AppendVarint(protowire.AppendTag(nil, sampleStart, protowire.VarintType), 1500))
	return &writev2.Request{Symbols: []string{"", "__name__", "x", "a", "b", "h"}, Timeseries: []*writev2.TimeSeries{
		{LabelsRefs: []uint32{3, 4, 1, 2}, CreatedTimestamp: 500, Samples: []*writev2.Sample{{Timestamp: 1000, Value: 0.5}}},
		{LabelsRefs: []uint32{1, 2}, Samples: []*writev2.Sample{started}},
		{LabelsRefs: []uint32{1, 5}, Histograms: []*writev2.Histogram{{
			Timestamp: 1000, Schema: 1, Sum: 9, Count: &writev2.Histogram_CountInt{CountInt: 6}, ZeroCount: &writev2.Histogram_ZeroCountInt{ZeroCountInt: 1},
			PositiveSpans: []*writev2.BucketSpan{{Offset: -1, Length: 2}, {Offset: 2, Length: 1}}, PositiveDeltas: []int64{2, -2, 3},
		}}},
	}}
}

func TestRemoteWrite2FromTheOfficialClient(t *testing.T) {
	r, to := newReceiver(t, Config{})
	server := httptest.NewServer(r.Handler())
	defer server.Close()
	api, err := remote.NewAPI(server.URL)
	must(t, err)
	stats, err := api.Write(t.Context(), remote.WriteV2MessageType, "", exampleV2())
	if err != nil || stats.Samples != 2 || stats.Histograms != 1 {
		t.Errorf("the client reports %+v, %v", stats, err)
	}
	to.want(t, "h{} 1000 {1 [] 6 9 0 1 [{-1 2} {3 3}] [] false}", `x{a="b"} 1000 0.5 since 500`, "x{} 2000 7 since 1500")
}

func TestStaleHistogramIsConfirmedAsAHistogram(t *testing.T) {
	r, to := newReceiver(t, Config{})
	body, err := proto.Marshal(&writev2.Request{Symbols: []string{"", "__name__", "h"}, Timeseries: []*writev2.TimeSeries{
		{LabelsRefs: []uint32{1, 2}, Histograms: []*writev2.Histogram{{Timestamp: 1000, Sum: metric.StaleMarker()}}}}})
	must(t, err)
	header := post(r, writePath, snappy.Encode(nil, body), "Content-Type", v2Type).Header()
	if header.Get("X-Prometheus-Remote-Write-Histograms-Written") != "1" || header.Get("X-Prometheus-Remote-Write-Samples-Written") != "0" {
		t.Errorf("the answer has %v", header)
	}
	to.want(t, "h{} 1000 NaN stale")
}

const exampleOTLP = `{"resourceMetrics": [{
	"resource": {"attributes": [{"key": "service.name", "value": {"stringValue": "shop"}}, {"key": "k8s.pod", "value": {"intValue": 7}}]},
	"scopeMetrics": [{"metrics": [
		{"name": "cpu.load", "gauge": {"dataPoints": [{"timeUnixNano": 2e6, "asDouble": 0.5, "attributes": [
			{"key": "a.b", "value": {"boolValue": true}}, {"key": "a-b", "value": {"arrayValue": {"values": [{"doubleValue": 1.5}]}}}]},
			{"timeUnixNano": 2e6, "flags": 1}]}},
		{"name": "sent", "unit": "By", "sum": {"isMonotonic": true, "aggregationTemporality": 1, "dataPoints": [{"timeUnixNano": 2e6, "asInt": 3}]}},
		{"name": "open", "sum": {"aggregationTemporality": 2, "dataPoints": [{"startTimeUnixNano": 2e6, "timeUnixNano": 2000001, "asInt": -3}]}},
		{"name": "h", "histogram": {"aggregationTemporality": 1, "dataPoints": [
			{"timeUnixNano": 2e6, "count": 7, "sum": 9, "explicitBounds": [1, 2.5], "bucketCounts": [1, 2, 4]}]}},
		{"name": "e", "exponentialHistogram": {"dataPoints": [{"timeUnixNano": 2e6, "count": 7, "scale": 9, "positive": {"offset": -1, "bucketCounts": [1, 2, 4]}}]}},
		{"name": "s", "summary": {"dataPoints": [{"timeUnixNano": 2e6, "count": 2, "sum": 3, "quantileValues": [{"quantile": 0.5, "value": 1}]}]}}
	]}]}]}`

func exampleOTLPAsProtobuf(t testing.TB) []byte {
	var request collectorpb.ExportMetricsServiceRequest
	must(t, protojson.Unmarshal([]byte(exampleOTLP), &request))
	encoded, err := proto.Marshal(&request)
	must(t, err)
	return encoded
}

func gzipped(data []byte) []byte {
	var b bytes.Buffer
	w := gzip.NewWriter(&b)
	w.Write(data)
	w.Close()
	return b.Bytes()
}

func TestOTLP(t *testing.T) {
	for contentType, body := range map[string][]byte{jsonType: []byte(exampleOTLP), protobufType: exampleOTLPAsProtobuf(t)} {
		r, to := newReceiver(t, Config{})
		if answer := post(r, otlpPath, gzipped(body), "Content-Type", contentType, "Content-Encoding", "gzip"); answer.Code != 200 || answer.Body.Len() > 2 {
			t.Fatalf("%s: %d %s", contentType, answer.Code, answer.Body)
		}
		to.want(t, strings.ReplaceAll(`cpu_load{a_b="[1.5];true",@} 2 0.5
cpu_load{@} 2 NaN stale
e{@} 2 {8 [] 7 0 0 0 [{0 1} {1 6}] [] false}
h_bucket{@,le="+Inf"} 2 7 delta
h_bucket{@,le="1"} 2 1 delta
h_bucket{@,le="2.5"} 2 3 delta
h_count{@} 2 7 delta
h_sum{@} 2 9 delta
open{@} 2 -3 since 1
s_count{@} 2 2
s_sum{@} 2 3
sent_bytes_total{@} 2 3 delta
s{@,quantile="0.5"} 2 1`, "@", `job="shop",k8s_pod="7"`))
	}
}

func TestLabelsAreRepeatedOnlyWhenNeeded(t *testing.T) {
	r, to := newReceiver(t, Config{ReplicaLabel: "replica"})
	to.failure = errors.New("no leader")
	answer := post(r, writePath, v1(sample("x", 1, 1)))
	if answer.Code != http.StatusServiceUnavailable || strings.Contains(answer.Body.String(), "no leader") {
		t.Errorf("a failed write is answered with %d %s", answer.Code, answer.Body)
	}
	to.failure = nil
	must(t, r.Write(t.Context(), sample("x", 1, 1, "replica", "a"), sample("x", 2, 2, "replica", "a")))
	to.want(t, "x{} 1 1", "{} 2 2")
	must(t, r.Write(t.Context(), sample("x", 3, 3, "replica", "a"), sample("x", 3+metric.LabelPeriod, 4, "replica", "a")))
	to.want(t, "x{} 600003 4", "{} 3 3")
}

func TestAllPartitionsLearnTheTime(t *testing.T) {
	r, to := newReceiver(t, Config{})
	r.now = func() time.Time { return time.UnixMilli(2000) }
	must(t, r.Write(t.Context(), sample("x", 1234, 1)))
	for p, batches := range to.batches {
		if len(batches) != 1 || batches[0].Newest != 1234 || batches[0].Partitions != partitions {
			t.Errorf("partition %d has %+v", p, batches)
		}
	}
	must(t, r.Write(t.Context(), sample("x", 2000, 1)))
	for p, batches := range to.batches {
		if len(batches) != 2 || batches[1].Newest != 2000 {
			t.Errorf("partition %d does not learn that a window may have ended: %+v", p, batches)
		}
	}
}

func TestRefusedSamples(t *testing.T) {
	now := time.Now()
	good := sample("good", 1, 1)
	histogram := sample("h", 1, 0)
	histogram.Histogram = &rollup.Histogram{Count: math.NaN()}
	for want, bad := range map[string]rollup.Sample{
		"has no name":       sample("", 1, 1, "a", "b"),
		"not UTF-8":         sample("x", 1, 1, "a", "\xff"),
		"shorten them":      sample("x", 1, 1, "a", strings.Repeat("b", 9000)),
		"the timestamp is":  sample("x", -5, 1),
		"correct the clock": sample("x", now.Add(time.Hour).UnixMilli(), 1),
		"not finite":        histogram,
		"limit of 1 series": sample("x", 1, 1),
	} {
		r, to := newReceiver(t, Config{MaxSeries: 1})
		answer := post(r, writePath, v1(good, bad))
		if text := answer.Body.String(); answer.Code != http.StatusBadRequest || !strings.Contains(text, want) || !strings.Contains(text, "1 of 2") {
			t.Errorf("%s: %d %s", want, answer.Code, text)
		}
		if !slices.ContainsFunc(slices.Concat(to.batches[:]...), func(b metric.Contents) bool { return b.Refused == 1 && strings.Contains(b.Refusal, want) }) {
			t.Errorf("%s: the rollup does not learn of it", want)
		}
		to.want(t, "good{} 1 1")
	}
	r, _ := newReceiver(t, Config{MaxSeries: 12})
	if answer := post(r, otlpPath, []byte(exampleOTLP), "Content-Type", jsonType); answer.Code != 200 || !strings.Contains(answer.Body.String(), "rejectedDataPoints") {
		t.Errorf("OTLP: %d %s", answer.Code, answer.Body)
	}
	r.now = func() time.Time { return now.Add(17 * time.Minute) }
	must(t, r.Write(t.Context(), good)) // the old series do not count any more
}

func TestBadRequests(t *testing.T) {
	const limit = 64 << 10
	encodeV2 := func(request *writev2.Request) []byte {
		encoded, _ := request.MarshalVT()
		return snappy.Encode(nil, encoded)
	}
	bomb := &writev2.Request{Symbols: []string{"", "__name__", strings.Repeat("x", 5000)}}
	for range 1000 {
		bomb.Timeseries = append(bomb.Timeseries, &writev2.TimeSeries{LabelsRefs: []uint32{1, 2}})
	}
	r, to := newReceiver(t, Config{Token: "secret", MaxRequestBytes: limit})
	for _, c := range []struct {
		path    string
		body    []byte
		headers []string
		status  int
		message string
	}{
		{"", v1(), []string{"Authorization", "Bearer wrong"}, 401, "token"},
		{otlpPath, nil, []string{"Authorization", ""}, 401, "token"},
		{"/write", v1(), nil, 404, writePath},
		{"", v1(), []string{"Content-Type", protobufType + ";proto=v3"}, 415, "version 2.0"},
		{"", v1(), []string{"Content-Encoding", "zstd"}, 415, "use snappy"},
		{otlpPath, nil, []string{"Content-Type", "application/grpc"}, 415, "gRPC"},
		{"", []byte("up 1"), nil, 400, "not compressed with snappy"},
		{"", snappy.Encode(nil, []byte("up 1")), nil, 400, "not valid for remote-write-1"},
		{"", encodeV2(exampleV2()), nil, 400, "version 2.0"},
		{"", v1(sample("x", 1, 1)), []string{"Content-Type", v2Type}, 400, "version 1.0"},
		{"", encodeV2(&writev2.Request{Timeseries: bomb.Timeseries[:1]}), []string{"Content-Type", v2Type}, 400, "symbols"},
		{otlpPath, []byte("{"), []string{"Content-Type", jsonType}, 400, "not valid for otlp"},
		{"", make([]byte, limit+1), nil, 413, "max_request_bytes"},
		{"", snappy.Encode(nil, make([]byte, limit+1)), nil, 413, "max_request_bytes"},
		{"", encodeV2(bomb), []string{"Content-Type", v2Type}, 413, "max_request_bytes"},
		{"", snappy.Encode(nil, bytes.Repeat([]byte{0x0a, 2, 0x12, 0}, limit/4)), nil, 413, "max_request_bytes"}, // invalid samples
		{otlpPath, gzipped(make([]byte, 100*limit)), []string{"Content-Type", protobufType, "Content-Encoding", "gzip"}, 413, "max_request_bytes"},
		{otlpPath, bytes.Repeat([]byte{0x0a, 0}, limit/2), []string{"Content-Type", protobufType}, 413, "max_request_bytes"},
	} {
		answer := post(r, cmp.Or(c.path, writePath), c.body, append([]string{"Authorization", "Bearer secret"}, c.headers...)...)
		if answer.Code != c.status || !strings.Contains(answer.Body.String(), c.message) {
			t.Errorf("got %d %q, want %d with %q", answer.Code, answer.Body, c.status, c.message)
		}
	}
	to.want(t)
	if r.buffered.used != 0 || len(r.buffered.byHost) > 0 {
		t.Error("the requests have not returned their memory")
	}
}

func TestOneHostCannotTakeAllMemory(t *testing.T) {
	r, _ := newReceiver(t, Config{})
	const heavy = "192.0.2.9"
	for r.buffered.take(heavy, 1<<10) {
	}
	if answer := post(r, writePath, v1(sample("x", 1, 1))); answer.Code != http.StatusNoContent {
		t.Errorf("another host gets %d %s", answer.Code, answer.Body)
	}
	request := httptest.NewRequest(http.MethodPost, writePath, bytes.NewReader(v1(sample("x", 2, 1))))
	answer := httptest.NewRecorder()
	request.RemoteAddr = heavy + ":1"
	r.Handler().ServeHTTP(answer, request)
	if answer.Code != http.StatusServiceUnavailable {
		t.Errorf("the heavy host gets %d %s", answer.Code, answer.Body)
	}
}

func TestLargeHonestRequest(t *testing.T) {
	slow.Extra(t)
	r, to := newReceiver(t, Config{})
	var samples []rollup.Sample
	for i := range 50_000 {
		samples = append(samples, sample("http_request_duration_seconds_bucket", 1, 1, "pod", fmt.Sprintf("%0200d", i)))
	}
	if answer := post(r, writePath, v1(samples...)); answer.Code != http.StatusNoContent || strings.Count(to.take(), "pod=") != len(samples) {
		t.Errorf("got %d %s, or samples are missing", answer.Code, answer.Body)
	}
}

func TestTLSAndStalledSenders(t *testing.T) {
	authority, err := certs.NewAuthority()
	must(t, err)
	files, err := authority.Write(t.TempDir(), certs.Request{Name: "receiver", Hosts: []string{"127.0.0.1"}, Valid: time.Hour})
	must(t, err)
	trust, err := certs.Open(certs.Files{TrustStore: files.TrustStore}, Config{}.Logger)
	must(t, err)
	r, to := newReceiver(t, Config{KeyStore: files.KeyStore, Token: "secret"})
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	go r.Serve(t.Context(), l, r.Handler())
	for range 20 { // together they announce more than the receiver buffers
		stalled, err := tls.Dial("tcp", l.Addr().String(), trust.Client())
		must(t, err)
		defer stalled.Close()
		io.WriteString(stalled, "POST /api/v1/write HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer secret\r\nContent-Length: 16000000\r\n\r\nx")
	}
	target := RemoteWrite("https://"+l.Addr().String()+writePath, Header("Authorization", "Bearer secret"),
		HTTPClient(&http.Client{Transport: &http.Transport{TLSClientConfig: trust.Client()}}))
	must(t, target.Write(t.Context(), sink.Batch[string, rollup.Sample]{Records: recordsOf(sample("x", 1, 2))}))
	to.want(t, "x{} 1 2")
}

// fuzz checks that no body makes the receiver fail, or write a batch that a rollup cannot read. When the body is repeated, the receiver
// knows its series, and must write the same samples.
func fuzz(f *testing.F, path, contentType string, seed []byte) {
	f.Add(seed)
	f.Fuzz(func(t *testing.T, body []byte) {
		r, to := newReceiver(t, Config{MaxRequestBytes: 64 << 10, ReplicaLabel: "a"})
		r.now = func() time.Time { return time.UnixMilli(1e12) }
		var written [2]string
		for i := range written {
			if answer := post(r, path, body, "Content-Type", contentType, "Content-Encoding", "identity"); answer.Code >= 500 {
				t.Errorf("%d %s", answer.Code, answer.Body)
			}
			written[i] = to.takeWithoutLabels()
		}
		if written[0] != written[1] {
			t.Errorf("the receiver has written\n%s\nand then\n%s", written[0], written[1])
		}
	})
}

func FuzzRemoteWrite1(f *testing.F) {
	h := sample("h", 1, 0)
	h.Histogram = &rollup.Histogram{Count: 1, Positive: []rollup.Bucket{{Index: 2, Count: 1}}}
	fuzz(f, writePath, protobufType, appendV1(nil, outgoingOf(recordsOf(sample("x", 1, 2, "a", "b"), h))))
}

func FuzzRemoteWrite2(f *testing.F) {
	seed, _ := exampleV2().MarshalVT()
	fuzz(f, writePath, v2Type, seed)
}

func FuzzOTLP(f *testing.F)     { fuzz(f, otlpPath, protobufType, exampleOTLPAsProtobuf(f)) }
func FuzzOTLPJSON(f *testing.F) { fuzz(f, otlpPath, jsonType, []byte(exampleOTLP)) }
