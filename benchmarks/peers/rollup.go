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
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/VictoriaMetrics/easyproto"
	"github.com/klauspost/compress/snappy"
	"golang.org/x/sync/errgroup"

	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/rollup"
	"github.com/leatlog/leat/topology/serde"
)

// The load of the workload "rollup". Requests and shards are like those of a Prometheus that is catching up.
const (
	scrapeInterval             = 15 * time.Second
	warmRounds, measuredRounds = 4, 8
	requestSamples, shards     = 2000, 16
	keysPerSeries              = 20 // the flag --keys has this many times the number of series
)

const rollupRules = `receive: {listen: %q}
wait: {grace: 500ms}
rules: [{name: r, match: http_requests_total, by: [job, path, status], every: 1m, outputs: [total, count]}]
send: {topic: true}`

// scrapes has the compressed requests of each shard for each round. They are encoded before the clock starts.
type scrapes [shards][warmRounds + measuredRounds][][]byte

// newScrapes returns the samples of counters with eight labels, of which each target has a thousand. The last round is at end.
func newScrapes(series int, end time.Time) *scrapes {
	var all scrapes
	var m easyproto.Marshaler
	values, random := make([]float64, series), rand.New(rand.NewPCG(1, 2))
	var plain []byte
	for shard := range shards {
		var own [][]byte // the labels of its series
		for i := shard; i < series; i += shards {
			target := i / 1000
			m.Reset()
			for pair := range slices.Chunk([]string{"__name__", "http_requests_total", "cluster", "eu-west-1", "instance", fmt.Sprintf("10.0.%d.%d:8080", target/250, target%250),
				"job", fmt.Sprint("service-", target%10), "method", []string{"GET", "POST"}[i/500%2], "path", fmt.Sprint("/api/v1/resource", i/5%100),
				"pod", fmt.Sprintf("service-%d-7d9f8b6c5-%05x", target%10, target*613), "status", []string{"200", "204", "400", "404", "500"}[i%5]}, 2) {
				label := m.MessageMarshaler().AppendMessage(1)
				label.AppendString(1, pair[0])
				label.AppendString(2, pair[1])
			}
			own, values[i] = append(own, m.Marshal(nil)), float64(random.IntN(1e6))
		}
		for round := range all[shard] {
			at := end.Add(-time.Duration(len(all[shard])-1-round) * scrapeInterval)
			for first := 0; first < len(own); first += requestSamples {
				plain = plain[:0]
				for j := first; j < min(first+requestSamples, len(own)); j++ {
					values[shard+j*shards] += float64(random.IntN(100))
					plain = appendSeries(plain, &m, own[j], at, values[shard+j*shards])
				}
				all[shard][round] = append(all[shard][round], slices.Clone(snappy.Encode(nil, plain)))
			}
		}
	}
	return &all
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
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+address+"/api/v1/write", bytes.NewReader(body))
	if err != nil {
		return err
	}
	response, err := senders.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if answer, _ := io.ReadAll(response.Body); response.StatusCode/100 != 2 {
		return fmt.Errorf("%s: %s", response.Status, answer)
	}
	return nil
}

// send sends some rounds. Each shard waits for each answer.
func (s *scrapes) send(ctx context.Context, address string, from, to int) error {
	var sending errgroup.Group
	for shard := range s {
		sending.Go(func() error {
			for _, body := range slices.Concat(s[shard][from:to]...) {
				if err := postSamples(ctx, address, body); err != nil {
					return err
				}
			}
			return nil
		})
	}
	return sending.Wait()
}

// aggregator is a running system of the workload.
type aggregator struct {
	*process
	address string
	// await waits until the results count a number of samples. last is set at the end of the input.
	await func(ctx context.Context, samples int, last bool) error
}

// rollupWorkload measures from the first request of the measured rounds until their results are complete.
func rollupWorkload(ctx context.Context, t *trial) error {
	addresses, err := freeAddresses(2)
	if err != nil {
		return err
	}
	series, start := t.keys/keysPerSeries, t.startVictoria
	load := newScrapes(series, time.Now().Truncate(time.Minute))
	if t.system == leat {
		start = t.startRollup
	}
	a, err := start(addresses)
	if err == nil {
		err = retry(ctx, func() error { return postSamples(ctx, a.address, snappy.Encode(nil, nil)) }, a.process)
	}
	if err == nil {
		err = load.send(ctx, a.address, 0, warmRounds)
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
		if s.Note = number(s.Memory*(1<<20)/float64(series)) + " B of memory per series"; t.system == leat {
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
			size, data = size+float64(length), data[length:]
		}
	}
	return size
}

func (t *trial) startVictoria(addresses []string) (*aggregator, error) {
	p, err := t.scope.start(t.competitors("target", "victoriametrics"), addresses[0])
	return &aggregator{p, addresses[0], func(ctx context.Context, samples int, last bool) error {
		if !last { // it aggregates before it answers
			return nil
		}
		counted, err := p.ask(ctx, "flush")
		if err == nil && counted != int64(samples) {
			err = fmt.Errorf("the results count %d samples, want %d", counted, samples)
		}
		return err
	}}, err
}

// startRollup starts `leat rollup` with its own broker, so the costs include that.
func (t *trial) startRollup(addresses []string) (*aggregator, error) {
	rules := filepath.Join(t.dir, "rules.yaml")
	if err := os.WriteFile(rules, fmt.Appendf(nil, rollupRules, addresses[0]), 0o600); err != nil {
		return nil, err
	}
	p, err := t.scope.start(slices.Concat(t.child, []string{"rollup", rules, "--data-dir", filepath.Join(t.scope.dir, "rollup"),
		"--listen", addresses[1], "--http=", "--console="})...)
	if err != nil {
		return nil, err
	}
	for lines := bufio.NewScanner(p.out); lines.Scan() && !strings.Contains(lines.Text(), "OTLP"); { // the last line of its start
	}
	var m easyproto.Marshaler
	name := m.MessageMarshaler().AppendMessage(1)
	name.AppendString(1, "__name__")
	name.AppendString(2, "up")
	up := m.Marshal(nil)
	return &aggregator{p, addresses[0], func(ctx context.Context, samples int, _ bool) error {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		go func() { // the grace passes only while samples arrive
			for ctx.Err() == nil {
				_ = postSamples(ctx, addresses[0], snappy.Encode(nil, appendSeries(nil, &easyproto.Marshaler{}, up, time.UnixMilli(1), 1)))
				time.Sleep(50 * time.Millisecond)
			}
		}()
		return awaitCount(ctx, addresses[1], samples)
	}}, nil
}

// awaitCount reads committed results until they count a number of samples.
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
		if counted += int(s.Value); counted >= samples {
			break
		}
	}
	if counted != samples {
		return fmt.Errorf("the results count %d samples, want %d", counted, samples)
	}
	return nil
}
