package metrics

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"sync"

	"github.com/VictoriaMetrics/easyproto"
	"github.com/klauspost/compress/snappy"
	writev2 "github.com/prometheus/client_golang/exp/api/remote/genproto/v2"
	"golang.org/x/net/http/httpguts"

	"github.com/leatlog/leat/internal/metric"
	"github.com/leatlog/leat/topology/rollup"
	"github.com/leatlog/leat/topology/sink"
)

// RemoteWriteOption is an option of [RemoteWrite].
type RemoteWriteOption func(*remoteTarget)

// Header adds a header to each request, such as Authorization, or X-Scope-OrgID for Mimir.
func Header(name, value string) RemoteWriteOption {
	return func(t *remoteTarget) { t.header.Add(name, value) }
}

// HTTPClient sends the requests with a client of your own, for example one with TLS settings.
func HTTPClient(c *http.Client) RemoteWriteOption { return func(t *remoteTarget) { t.client = c } }

// RemoteWrite returns a target for topology.Stream.ToSink that sends samples by remote write 1.0, which Prometheus, VictoriaMetrics
// and Mimir accept. The URL can have a user and a password.
//
// The samples of a series are sent in order. The protocol has no transactions, so some are sent again after a failure, with the same
// times and values. If the server answers that it has later ones already, they count as stored.
//
// If the server rejects any other sample with the status 400, the error policy of the sink applies to it. So it does after the status
// 500, if the answer blames a histogram or the age of a sample. A server will never accept a sample that is too old, so give the sink
// topology.OnError with Skip or DeadLetter. After all other failures, such as a wrong password, the samples wait and the sink tries again.
func RemoteWrite(address string, opts ...RemoteWriteOption) sink.Target[string, rollup.Sample] {
	t := &remoteTarget{url: address, client: http.DefaultClient, header: http.Header{}, partitions: map[sink.Partition]sent{}}
	t.header.Set("Content-Type", protobufType)
	t.header.Set("Content-Encoding", "snappy")
	t.header.Set("X-Prometheus-Remote-Write-Version", "0.1.0")
	t.header.Set("User-Agent", "leat")
	for _, o := range opts {
		o(t)
	}
	client := *t.client
	client.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse } // a login page would answer 200
	t.client = &client
	return t
}

type remoteTarget struct {
	url    string
	client *http.Client
	header http.Header

	mu         sync.Mutex
	partitions map[sink.Partition]sent
}

// sent is how far this process has sent a partition without a failure.
type sent struct {
	position int64
	// certain is the number of records since the start or since the last failure. The server may have had the first ones before.
	certain int
}

// maxRepeated is the size of the largest batch of a sink. Only one is under way at a time.
const maxRepeated = 10_000

// alreadyStored matches the answers of Prometheus and Mimir to a sample that is older than the last one of its series.
var alreadyStored = regexp.MustCompile(`out.of.order|duplicate sample`)

// badSample matches the reasons for which Prometheus answers 500 although only one sample is at fault: native histograms are turned
// off, a histogram is invalid, or a sample is older than out_of_order_time_window. Waiting would stop all other series for ever.
var badSample = regexp.MustCompile(`(?i)histogram|too old sample`)

// Validate makes Topology.Build report a wrong address or header. It does not quote them, because they can have secrets.
func (t *remoteTarget) Validate() error {
	if u, err := url.Parse(t.url); err != nil || u.Host == "" || u.Scheme != "http" && u.Scheme != "https" {
		return fmt.Errorf("the address for remote write is not a URL: use one like %s", "http://localhost:9090/api/v1/write")
	}
	for _, name := range slices.Sorted(maps.Keys(t.header)) {
		if !httpguts.ValidHeaderFieldName(name) {
			return errors.New("the name of a header is not valid: use letters, digits and hyphens, such as X-Scope-OrgID")
		}
		if slices.ContainsFunc(t.header[name], func(value string) bool { return !httpguts.ValidHeaderFieldValue(value) }) {
			return fmt.Errorf("the value of the header %s has a line break or another control character: remove it", name)
		}
	}
	return nil
}

// Position implements sink.Target.
func (t *remoteTarget) Position(context.Context, sink.Partition) (int64, error) {
	return 0, sink.ErrNoPosition
}

// Write implements sink.Target. Prometheus can reject a whole request because of one repeated sample. The app then halves the batch
// until that sample is alone.
func (t *remoteTarget) Write(ctx context.Context, b sink.Batch[string, rollup.Sample]) error {
	t.mu.Lock()
	s := t.partitions[b.Partition]
	t.mu.Unlock()
	if s.position != b.From {
		s = sent{position: b.From}
	}
	n := fitIntoRequest(b.Records)
	status, answer, err := t.post(ctx, b.Records[:n])
	for rest := b.Records[n:]; len(rest) > 0 && err == nil; rest = rest[n:] {
		n = fitIntoRequest(rest)
		if status, answer, err = t.post(ctx, rest[:n]); err != nil {
			s.certain = 0 // the records before these will be sent again
		}
	}
	switch {
	case err == nil, status == http.StatusBadRequest && len(b.Records) == 1 && s.certain < maxRepeated && alreadyStored.MatchString(answer):
		s, err = sent{b.To, s.certain + len(b.Records)}, nil
	case status == http.StatusBadRequest, status == http.StatusInternalServerError && badSample.MatchString(answer):
		if len(b.Records) == 1 {
			err = fmt.Errorf("%.300s: %w", b.Records[0].Value.Labels.String(), err)
		}
		err = fmt.Errorf("%w: %w", sink.ErrRejected, err)
	default:
		s.certain = 0
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.partitions[b.Partition] = s
	return err
}

// fitIntoRequest returns how many of the records can be in one request. A histogram must not follow the stale marker of its series
// there. Prometheus 3 would store the histogram first, and then drop the marker without an error.
func fitIntoRequest(records []sink.Record[string, rollup.Sample]) int {
	ended := map[rollup.Labels]bool{}
	for i := range records {
		if s := &records[i].Value; s.Stale {
			ended[s.Labels] = true
		} else if s.Histogram != nil && ended[s.Labels] {
			return i
		}
	}
	return len(records)
}

// post sends one request. The status is 0 if there was no answer.
func (t *remoteTarget) post(ctx context.Context, records []sink.Record[string, rollup.Sample]) (status int, answer string, err error) {
	if len(records) == 0 {
		return 0, "", nil
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, t.url, bytes.NewReader(snappy.Encode(nil, encodeV1(records))))
	if err != nil {
		return 0, "", err
	}
	request.Header = t.header.Clone()
	response, err := t.client.Do(request)
	if err != nil {
		return 0, "", err
	}
	defer response.Body.Close()
	body, _ := io.ReadAll(io.LimitReader(response.Body, 1000)) // the status is what counts
	if answer = strings.TrimSpace(string(body)); response.StatusCode/100 != 2 {
		err = fmt.Errorf("%s answers %s: %q", request.URL.Redacted(), response.Status, answer)
	}
	return response.StatusCode, answer, err
}

var marshalers easyproto.MarshalerPool

// encodeV1 returns a WriteRequest.
func encodeV1(records []sink.Record[string, rollup.Sample]) []byte {
	m := marshalers.Get()
	defer marshalers.Put(m)
	request := m.MessageMarshaler()
	for i := range records {
		if records[i].Null {
			continue
		}
		s, series := &records[i].Value, request.AppendMessage(v1Series)
		for name, value := range s.Labels.All() {
			label := series.AppendMessage(v1Label)
			label.AppendString(v1Name, name)
			label.AppendString(v1Text, value)
		}
		if s.Histogram != nil && !s.Stale {
			encoded, _ := nativeHistogram(s).MarshalVT() // it cannot fail
			series.AppendBytes(v1Histogram, encoded)
			continue
		}
		sample, value := series.AppendMessage(v1Sample), s.Value
		if s.Stale {
			value = metric.StaleMarker()
		}
		sample.AppendDouble(v1Value, value)
		sample.AppendInt64(v1Timestamp, s.Time.UnixMilli())
	}
	return m.Marshal(nil)
}

func nativeHistogram(s *rollup.Sample) *writev2.Histogram {
	h := s.Histogram
	out := &writev2.Histogram{Timestamp: s.Time.UnixMilli(), Schema: h.Schema, CustomValues: h.Bounds, Sum: h.Sum, ZeroThreshold: h.ZeroThreshold,
		ZeroCount: &writev2.Histogram_ZeroCountFloat{ZeroCountFloat: h.ZeroCount}}
	out.PositiveSpans, out.PositiveCounts = spansOf(h.Positive)
	out.NegativeSpans, out.NegativeCounts = spansOf(h.Negative)
	if h.Gauge {
		out.ResetHint = writev2.Histogram_RESET_HINT_GAUGE
	} else if addUpTo(slices.Concat(out.PositiveCounts, out.NegativeCounts, []float64{h.ZeroCount}), h.Count) {
		// Servers store whole numbers in much less space. But they reject them unless they add up, and one observation of NaN, which
		// is in no bucket, would stay in a running total for ever.
		out.Count, out.ZeroCount = &writev2.Histogram_CountInt{CountInt: uint64(h.Count)}, &writev2.Histogram_ZeroCountInt{ZeroCountInt: uint64(h.ZeroCount)}
		out.PositiveDeltas, out.NegativeDeltas, out.PositiveCounts, out.NegativeCounts = deltasOf(out.PositiveCounts), deltasOf(out.NegativeCounts), nil, nil
		return out
	}
	// Prometheus 2 rejects a histogram whose buckets add up to more than its count, even by a rounding error. This is its order of adding.
	out.Count = &writev2.Histogram_CountFloat{CountFloat: max(h.Count, sumOf(out.NegativeCounts)+sumOf(out.PositiveCounts)+h.ZeroCount)}
	return out
}

func sumOf(counts []float64) (sum float64) {
	for _, count := range counts {
		sum += count
	}
	return sum
}

// addUpTo reports whether counts are whole numbers with a given sum.
func addUpTo(counts []float64, sum float64) bool {
	for _, count := range counts {
		if sum -= count; count != math.Trunc(count) || count >= 1<<53 {
			return false
		}
	}
	return sum == 0
}

func deltasOf(counts []float64) (deltas []int64) {
	last := 0.0
	for _, count := range counts {
		deltas, last = append(deltas, int64(count)-int64(last)), count
	}
	return deltas
}

// spansOf returns the runs of adjacent buckets, and their counts.
func spansOf(buckets []rollup.Bucket) (spans []*writev2.BucketSpan, counts []float64) {
	next := int32(0)
	for i, b := range buckets {
		if i == 0 || b.Index != next {
			spans = append(spans, &writev2.BucketSpan{Offset: b.Index - next})
		}
		spans[len(spans)-1].Length++
		counts, next = append(counts, b.Count), b.Index+1
	}
	return spans, counts
}
