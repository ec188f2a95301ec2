package peers

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/VictoriaMetrics/easyproto"
	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/snappy"
	"golang.org/x/sync/errgroup"

	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/rollup"
	"github.com/leatlog/leat/topology/serde"
)

// Parameters of the "rollup" workload. The requests and shards mimic a Prometheus server that is catching up.
const (
	scrapeInterval             = 15 * time.Second
	warmRounds, measuredRounds = 5, 8
	requestSamples, shards     = 2000, 16
	keysPerSeries              = 20 // the series count is --keys divided by this
)

// rollupLoad is a variant of the rollup workload. If otlp is set, samples arrive over OTLP/HTTP. If passes is set, no
// rule matches them, so they are passed through to a server that just counts them.
type rollupLoad struct{ otlp, passes bool }

const rollupRules = `receive: {listen: %q}
wait: {grace: 500ms}
rules: [{name: r, match: %s, by: [job, path, status], every: 1m, outputs: [total, count]}]
send: %s`

// scrapes has the compressed requests of each shard for each round. They are encoded before the clock starts.
type scrapes struct {
	otlp     bool
	requests [shards][warmRounds + measuredRounds][][]byte
}

// counter is one generated series. Each scrape target has 1,000 of them.
type counter struct {
	number int
	value  float64
	// labels are encoded for remote write.
	labels []byte
}

func (c *counter) target() (cluster, instance, job, pod string) {
	n := c.number / 1000
	return "eu-west-1", fmt.Sprintf("10.0.%d.%d:8080", n/250, n%250), fmt.Sprint("service-", n%10), fmt.Sprintf("service-%d-7d9f8b6c5-%05x", n%10, n*613)
}

func (c *counter) request() (method, path, status string) {
	return []string{"GET", "POST"}[c.number/500%2], fmt.Sprint("/api/v1/resource", c.number/5%100), []string{"200", "204", "400", "404", "500"}[c.number%5]
}

// newScrapes returns the samples of counters with eight labels. The last round is at end.
func newScrapes(series int, end time.Time, otlp bool) *scrapes {
	all := scrapes{otlp: otlp}
	random := rand.New(rand.NewPCG(1, 2))
	encode := new(remoteWriteEncoder).encode
	if otlp {
		encode = encodeOTLP
	}
	for shard := range shards {
		var own []counter
		for i := shard; i < series; i += shards {
			own = append(own, counter{number: i, value: float64(random.IntN(1e6))})
		}
		for round := range all.requests[shard] {
			at := end.Add(-time.Duration(warmRounds+measuredRounds-1-round) * scrapeInterval)
			for i := range own {
				own[i].value += float64(random.IntN(100))
			}
			for counters := range slices.Chunk(own, requestSamples) {
				all.requests[shard][round] = append(all.requests[shard][round], slices.Clone(encode(counters, at)))
			}
		}
	}
	return &all
}

// remoteWriteEncoder reuses its buffers, so that the sender takes little CPU time from the measured system.
type remoteWriteEncoder struct{ plain, compressed []byte }

// encode returns a request, which is valid until the next call.
func (e *remoteWriteEncoder) encode(counters []counter, at time.Time) []byte {
	var m easyproto.Marshaler
	e.plain = e.plain[:0]
	for i := range counters {
		c := &counters[i]
		if c.labels == nil {
			cluster, instance, job, pod := c.target()
			method, path, status := c.request()
			c.labels = encodeLabels("__name__", "http_requests_total", "cluster", cluster, "instance", instance, "job", job, "method", method, "path", path, "pod", pod, "status", status)
		}
		e.plain = appendSeries(e.plain, &m, c.labels, at, c.value)
	}
	e.compressed = snappy.Encode(e.compressed[:cap(e.compressed)], e.plain)
	return e.compressed
}

// encodeLabels returns the labels of a TimeSeries, from names and values.
func encodeLabels(pairs ...string) []byte {
	var m easyproto.Marshaler
	for pair := range slices.Chunk(pairs, 2) {
		label := m.MessageMarshaler().AppendMessage(1)
		label.AppendString(1, pair[0])
		label.AppendString(2, pair[1])
	}
	return m.Marshal(nil)
}

// encodeOTLP returns a request as the OpenTelemetry Collector sends it: with a resource for each target, and compressed with gzip.
func encodeOTLP(counters []counter, at time.Time) []byte {
	attributes := func(to *easyproto.MessageMarshaler, field uint32, pairs ...string) {
		for pair := range slices.Chunk(pairs, 2) {
			attribute := to.AppendMessage(field)
			attribute.AppendString(1, pair[0])
			attribute.AppendMessage(2).AppendString(1, pair[1])
		}
	}
	var m easyproto.Marshaler
	var sum *easyproto.MessageMarshaler
	for i, c := range counters {
		if i == 0 || c.number/1000 != counters[i-1].number/1000 {
			cluster, instance, job, pod := c.target()
			resource := m.MessageMarshaler().AppendMessage(1)
			attributes(resource.AppendMessage(1), 1, "cluster", cluster, "pod", pod, "service.instance.id", instance, "service.name", job)
			metric := resource.AppendMessage(2).AppendMessage(2)
			metric.AppendString(1, "http.requests")
			sum = metric.AppendMessage(7)
			sum.AppendInt32(2, 2)   // cumulative
			sum.AppendBool(3, true) // monotonic
		}
		method, path, status := c.request()
		point := sum.AppendMessage(1)
		point.AppendFixed64(2, uint64(time.Date(2020, 1, 1, 0, 0, 0, 0, time.UTC).UnixNano()))
		point.AppendFixed64(3, uint64(at.UnixNano()))
		point.AppendDouble(4, c.value)
		attributes(point, 7, "method", method, "path", path, "status", status)
	}
	var compressed bytes.Buffer
	w := gzip.NewWriter(&compressed)
	_, _ = w.Write(m.Marshal(nil)) // writing to a buffer can't fail
	_ = w.Close()
	return compressed.Bytes()
}

// appendSeries appends a TimeSeries with encoded labels and one sample to a WriteRequest.
func appendSeries(dst []byte, m *easyproto.Marshaler, labels []byte, at time.Time, value float64) []byte {
	m.Reset()
	sample := m.MessageMarshaler().AppendMessage(2)
	sample.AppendDouble(1, value)
	sample.AppendInt64(2, at.UnixMilli())
	var buffer [256]byte
	series := m.Marshal(append(buffer[:0], labels...))
	m.Reset()
	m.MessageMarshaler().AppendBytes(1, series)
	return m.Marshal(dst)
}

var senders = &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: shards}}

func postSamples(ctx context.Context, address string, body []byte) error {
	return post(ctx, "http://"+address+"/api/v1/write", "snappy", body)
}

func post(ctx context.Context, url, encoding string, body []byte) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, url, bytes.NewReader(body))
	if err != nil {
		return err
	}
	request.Header.Set("Content-Type", "application/x-protobuf")
	request.Header.Set("Content-Encoding", encoding)
	response, err := senders.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	answer, _ := io.ReadAll(response.Body)
	if response.StatusCode/100 != 2 {
		return fmt.Errorf("%s: %s", response.Status, answer)
	}
	return nil
}

// send sends the rounds in [from, to). Each shard waits for a response before sending its next request.
func (s *scrapes) send(ctx context.Context, address string, from, to int) error {
	var sending errgroup.Group
	path, encoding := "/api/v1/write", "snappy"
	if s.otlp {
		path, encoding = "/v1/metrics", "gzip"
	}
	for shard := range shards {
		sending.Go(func() error {
			for _, body := range slices.Concat(s.requests[shard][from:to]...) {
				if err := post(ctx, "http://"+address+path, encoding, body); err != nil {
					return err
				}
			}
			return nil
		})
	}
	return sending.Wait()
}

// aggregator is a running system under test in the rollup workload.
type aggregator struct {
	*process
	address string
	// await waits until the results account for the given number of samples. last is true at the end of the input.
	await func(ctx context.Context, samples int, last bool) error
}

// run measures from the first request of the measured rounds until their results are complete.
func (l rollupLoad) run(ctx context.Context, t *trial) error {
	addresses, err := freeAddresses(2)
	if err != nil {
		return err
	}
	series := t.keys / keysPerSeries
	load := newScrapes(series, time.Now().Truncate(time.Minute), l.otlp)
	var a *aggregator
	switch {
	case t.system != leat:
		a, err = t.startVictoria(addresses, "total")
	case l.passes:
		var target sampleCounter
		server := httptest.NewServer(&target)
		defer server.Close()
		if a, err = t.startRollup(addresses, "other", fmt.Sprintf("{pass_through: true, remote_write: {url: %q}}", server.URL)); err == nil {
			a.await = target.await
		}
	default:
		a, err = t.startRollup(addresses, "http_requests_total", "{topic: true}")
	}
	if err == nil {
		err = retry(ctx, func() error { return postSamples(ctx, a.address, snappy.Encode(nil, nil)) }, a.process)
	}
	if err == nil {
		err = load.send(ctx, a.address, 0, 1) // introduce all series first, because windows wait only for known series
	}
	if err == nil {
		err = load.send(ctx, a.address, 1, warmRounds)
	}
	if err == nil {
		err = a.await(ctx, series*warmRounds, false)
	}
	if err != nil {
		return err
	}
	return t.record(ctx, a.process, func(ctx context.Context, _ time.Duration) (sample, error) {
		samples := float64(series * measuredRounds)
		allBefore, samplesBefore := t.logBytes("*"), t.logBytes("*-samples-*")
		s, err := t.metered(a.process, func() (sample, float64, error) {
			began := time.Now()
			err := load.send(ctx, a.address, warmRounds, warmRounds+measuredRounds)
			if err == nil {
				err = a.await(ctx, series*(warmRounds+measuredRounds), true)
			}
			return spread(samples/time.Since(began).Seconds(), nil, time.Since(began)), samples, err
		})
		s.Note = number(s.Memory*(1<<20)/float64(series)) + " B of memory per series"
		if t.system == leat {
			s.Note += fmt.Sprintf(", %s B per sample in its topic and %s B in all topics",
				number((t.logBytes("*-samples-*")-samplesBefore)/samples), number((t.logBytes("*")-allBefore)/samples))
		}
		return s, err
	})
}

// logBytes returns the size of the partitions that match a pattern, without the space that the broker has allocated in advance.
func (t *trial) logBytes(partitions string) (size float64) {
	segments, _ := filepath.Glob(filepath.Join(t.scope.dir, "rollup", "broker", partitions, "*.log"))
	for _, name := range segments {
		const header = 12 // the offset and the length of a batch
		for data, _ := os.ReadFile(name); len(data) >= header; {
			length := header + int(binary.BigEndian.Uint32(data[header-4:]))
			if length == header || length > len(data) {
				break
			}
			size += float64(length)
			data = data[length:]
		}
	}
	return size
}

func (t *trial) startVictoria(addresses []string, output string) (*aggregator, error) {
	p, err := t.scope.start(t.competitors("target", "victoriametrics"), addresses[0], output)
	return &aggregator{p, addresses[0], func(ctx context.Context, samples int, last bool) error {
		if !last { // VictoriaMetrics aggregates before it responds, so there is nothing to wait for
			return nil
		}
		counted, err := p.ask(ctx, "flush")
		if err == nil && counted != int64(samples) {
			err = fmt.Errorf("the results count %d samples, want %d", counted, samples)
		}
		return err
	}}, err
}

func (t *trial) startRollup(addresses []string, match, send string) (*aggregator, error) {
	return t.startRollupWith(addresses, fmt.Sprintf(rollupRules, addresses[0], match, send), "--http=", "--console=")
}

// startRollupWith starts `leat rollup` with its embedded broker, so the measured costs include the broker. The first two
// addresses are the receiver's and the broker's.
func (t *trial) startRollupWith(addresses []string, rules string, options ...string) (*aggregator, error) {
	file := filepath.Join(t.dir, "rules.yaml")
	if err := os.WriteFile(file, []byte(rules), 0o600); err != nil {
		return nil, err
	}
	p, err := t.scope.start(slices.Concat(t.child, []string{"rollup", file, "--data-dir", filepath.Join(t.scope.dir, "rollup"),
		"--listen", addresses[1]}, options)...)
	if err != nil {
		return nil, err
	}
	for lines := bufio.NewScanner(p.out); lines.Scan() && !strings.Contains(lines.Text(), "OTLP"); { // the last line of the startup message
	}
	up := encodeLabels("__name__", "up")
	return &aggregator{p, addresses[0], func(ctx context.Context, samples int, _ bool) error {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		go func() { // keep sending, because the grace period elapses only while samples arrive
			for ctx.Err() == nil {
				_ = postSamples(ctx, addresses[0], snappy.Encode(nil, appendSeries(nil, &easyproto.Marshaler{}, up, time.UnixMilli(1), 1)))
				time.Sleep(50 * time.Millisecond)
			}
		}()
		firstRound := t.keys / keysPerSeries // not counted, because the rollup skips its first, partial window
		return awaitCount(ctx, addresses[1], samples-firstRound)
	}}, nil
}

// awaitCount reads committed results until they account for the given number of samples.
func awaitCount(ctx context.Context, broker string, samples int) error {
	counted := 0
	results := topology.NewTopic("rollup-results", serde.String, serde.Bytes)
	for r, err := range stream.Read(ctx, stream.Config{Bootstrap: []string{broker}}, results) {
		var s rollup.Sample
		if err == nil && strings.Contains(r.Key, ":count1m") {
			err = s.UnmarshalJSON(r.Value)
		}
		if err != nil {
			return fmt.Errorf("the results count %d of %d samples: %w", counted, samples, err)
		}
		counted += int(s.Value)
		if counted >= samples {
			break
		}
	}
	if counted != samples {
		return fmt.Errorf("the results count %d samples, want %d", counted, samples)
	}
	return nil
}

// sampleCounter is a remote write server that counts samples. It assumes one sample per series in each request.
type sampleCounter struct{ samples atomic.Int64 }

func (c *sampleCounter) ServeHTTP(w http.ResponseWriter, request *http.Request) {
	body, err := io.ReadAll(request.Body)
	if err == nil {
		body, err = snappy.Decode(nil, body)
	}
	var series easyproto.FieldContext
	var count int64
	for ; err == nil && len(body) > 0; count++ {
		body, err = series.NextField(body)
	}
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	c.samples.Add(count)
}

func (c *sampleCounter) await(ctx context.Context, samples int, _ bool) error {
	for c.samples.Load() < int64(samples) && ctx.Err() == nil {
		time.Sleep(10 * time.Millisecond)
	}
	if got := c.samples.Load(); got != int64(samples) {
		return fmt.Errorf("the server received %d samples, want %d", got, samples)
	}
	return nil
}
