// Package metrics connects the rollups of package topology/rollup with Prometheus and OpenTelemetry.
//
// A [Receiver] takes samples by Prometheus remote write and by OTLP, and writes them to a topic. [RemoteWrite] is a sink that
// sends the results to Prometheus, VictoriaMetrics or Mimir, and a [Page] shows them to a Prometheus that scrapes.
// docs/guides/metrics.md has a complete program.
package metrics

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"runtime"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/metric"
	budgets "github.com/leatlog/leat/stream/internal/budget"
	"github.com/leatlog/leat/stream/internal/pause"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/rollup"
)

// Writer writes to a topic of samples. The result of stream.App.Writer for a topic of rollup.NewTopic is one. WriteRecords
// must not keep the records.
type Writer interface {
	Partitions(context.Context) (int, error)
	WriteRecords(context.Context, ...*topology.Record[string, rollup.Batch]) error
}

// Config configures a [Receiver]. A field that is zero has the default.
type Config struct {
	// Rollup is the configuration of the rollup that reads the topic. With it, the series that no rule selects
	// do not count for MaxSeries. Default: every series counts as selected, and the rollup's durations have their defaults.
	Rollup rollup.Config
	// Pass says which samples pass through. Default: none.
	Pass PassThrough
	// Token is a secret that senders must present as a bearer token. Default: none.
	Token string
	// KeyStore is a PEM file with the private key and the certificate for [Receiver.Serve]. It turns on TLS. Changes of the file
	// apply to new connections. Default: no encryption.
	KeyStore string
	// ReplicaLabel is the label that tells the replicas of a sender apart, such as "replica". The receiver removes it, and a rollup
	// counts the samples of only one replica of each series at a time. Default: none.
	ReplicaLabel string
	// MaxRequestBytes limits a request, before and after decompression. Default: 16 MiB.
	MaxRequestBytes int
	// MaxSeries limits the series for which this receiver has taken samples in the last quarter of an hour. A series counts once for
	// each replica. The receiver refuses the samples of further series. But it has room for a quarter more, for the values of the label
	// job that have less than half as many series as the largest. So one job cannot lock out the others. Default: one for each
	// 1,000 bytes of MemoryBytes.
	//
	// Series that no rule selects have the same limit for themselves. The topic gets them for the sake of later rules. Beyond the
	// limit, their samples are accepted and left out.
	MaxSeries int
	// MemoryBytes is stream.Config.MemoryBytes of the app in this process, and has the same default.
	MemoryBytes int64
	// Logger gets a line for refused requests and samples, at most every ten seconds for each reason. Default: none.
	Logger zerolog.Logger
	// Metrics registers the metrics leat_receiver_*. Default: none.
	Metrics prometheus.Registerer
}

// Receiver takes samples from senders, and writes them to a topic. It is safe for concurrent use. Any number of receivers can write
// to the same topic, so a sender can reach them through a load balancer.
//
// It answers a request when the samples are durable. If they could not be written, it answers with 503, so the sender tries again.
// That can write a sample twice, which a rollup counts once. It refuses samples that are invalid, more than ten minutes ahead of its
// clock, or beyond Config.MaxSeries. It then writes the others, and tells the sender not to try again. Exemplars and metadata are
// ignored.
//
// The header X-Scope-OrgID of a request becomes the label __tenant__ of its series. Only [Receiver.Write] accepts that label itself.
type Receiver struct {
	config Config
	writer Writer
	now    func() time.Time
	// buffered limits the bytes of the requests in progress. decoding limits the requests that are being decoded, each of which can
	// need many times its size.
	buffered *budget
	decoding *semaphore.Weighted

	// failing is set at the start and after a failed write, until a write has reached all partitions. See topology/rollup/event_time.go.
	failing atomic.Bool

	series            seriesTable
	requests, samples *prometheus.CounterVec

	mu sync.Mutex
	// keys has a key for each partition, and written describes the last record for it. Both are nil before the first write, and
	// keys never changes afterwards.
	keys    []string
	written []lastRecord
	logged  map[string]time.Time // by reason
	// requested is the time at which the last request was written, and writing the number of those that are being written.
	requested time.Time
	writing   int
}

// lastRecord has the timestamp of a partition's last record, and the newest sample time that the partition has learned.
type lastRecord struct {
	time   time.Time
	newest int64
}

// needsUpdate reports whether the partition must learn of a request that has no samples for it: because time has passed, or because
// the samples have reached another second, at which a window can end.
func (l lastRecord) needsUpdate(q *request) bool {
	return q.now.Sub(l.time).Abs() >= heartbeat || q.reached()/1000 > l.newest/1000
}

// reached returns the time of the request's newest sample, but no time in the future.
func (q *request) reached() int64 { return min(q.newest, q.now.UnixMilli()) }

const (
	// maxAhead is how far a sample can be ahead of the clock. Until that time has come, its series would lose all other samples.
	maxAhead = 10 * time.Minute
	// heartbeat is the longest time for which a partition gets no record while others do, see topology/rollup/event_time.go.
	heartbeat = 250 * time.Millisecond
	// batchBytes is well below the size of records that topics accept by default.
	batchBytes = 700 << 10
	// bytesPerSeries is the memory for each series of Config.MaxSeries. A counter takes about 400 bytes in a receiver and a rollup together,
	// and with the reserve and the unselected series there can be more than twice as many.
	bytesPerSeries = 1000
	// writeTimeout is less than the time for which senders wait by default.
	writeTimeout = 9 * time.Second
)

// NewReceiver returns a receiver that writes with w.
func NewReceiver(w Writer, config Config) (*Receiver, error) {
	if config.MaxRequestBytes < 0 || config.MaxSeries < 0 {
		return nil, errors.New("metrics: MaxRequestBytes and MaxSeries must not be negative: use 0 for the default")
	}
	config.MaxRequestBytes = cmp.Or(config.MaxRequestBytes, 16<<20)
	config.MaxSeries = cmp.Or(config.MaxSeries, int(max(1, cmp.Or(config.MemoryBytes, budgets.Default())/bytesPerSeries)))
	classes, err := newClasses(config.Rollup.Rules, config.Pass)
	if err != nil {
		return nil, err
	}
	r := &Receiver{
		config: config, writer: w, now: time.Now, series: seriesTable{limit: config.MaxSeries, classes: classes, instruments: instruments{}}, logged: map[string]time.Time{},
		buffered: &budget{limit: 16 * config.MaxRequestBytes, byHost: map[string]int{}},
		decoding: semaphore.NewWeighted(int64(runtime.GOMAXPROCS(0)) + 1),
		requests: prometheus.NewCounterVec(prometheus.CounterOpts{Name: "leat_receiver_requests_total", Help: "Number of requests with samples."}, []string{"protocol", "code"}),
		samples: prometheus.NewCounterVec(prometheus.CounterOpts{Name: "leat_receiver_samples_total",
			Help: "Number of samples that were written, have passed through, or were refused for a reason."}, []string{"result"}),
	}
	r.failing.Store(true)
	if config.Metrics == nil {
		return r, nil
	}
	series := prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "leat_receiver_series", Help: "Number of series with a sample in the last 15 minutes."}, func() float64 {
		return float64(r.series.len())
	})
	if err := errors.Join(config.Metrics.Register(r.requests), config.Metrics.Register(r.samples), config.Metrics.Register(series)); err != nil {
		return nil, fmt.Errorf("metrics: register the metrics of the receiver: %w", err)
	}
	return r, nil
}

// ErrRefused is the error of [Receiver.Write] if it has refused some samples. The others are written.
var ErrRefused = errors.New("samples were refused")

// Write takes samples from the program itself, as if they came in a request. The samples of a series must be in the order of their
// times. After any error but [ErrRefused], call it again with the same samples.
func (r *Receiver) Write(ctx context.Context, samples ...rollup.Sample) error {
	q := r.newRequest()
	defer q.release()
	q.trusted = true
	for _, s := range samples {
		for name, value := range s.Labels.All() {
			q.pairs = append(q.pairs, pair{name, value})
		}
		q.beginSeries()
		reading := metric.Reading{Time: s.Time.UnixMilli(), Value: s.Value, Histogram: (*metric.Histogram)(s.Histogram)}
		if s.Stale {
			reading.Value = metric.StaleMarker()
			reading.Histogram = nil
		}
		q.add(reading)
	}
	if err := r.write(ctx, q); err != nil {
		return err
	}
	return q.refusal()
}

// write writes the samples of a request.
func (r *Receiver) write(ctx context.Context, q *request) error {
	if len(q.points) == 0 && len(q.refused) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, writeTimeout)
	defer cancel()
	if err := r.findPartitions(ctx); err != nil {
		return err
	}
	r.series.admit(q)
	q.count()
	failing := r.failing.Load()
	r.noteWriting(1)
	defer r.noteWriting(-1)
	var passing errgroup.Group
	if len(q.passing) > 0 {
		passing.Go(func() error { return r.writePassing(ctx, q) })
	}
	if err := cmp.Or(r.writer.WriteRecords(ctx, r.pack(q, failing)...), passing.Wait()); err != nil {
		if !errors.Is(ctx.Err(), context.Canceled) { // a sender that hangs up says nothing about the cluster
			r.failing.Store(true)
		}
		return err
	}
	if failing {
		r.failing.Store(false)
	}
	r.series.written(q)
	r.samples.WithLabelValues("written").Add(float64(q.floats + q.histograms - q.leftOut))
	if len(q.passing) > 0 {
		r.samples.WithLabelValues("passed").Add(float64(len(q.passing)))
	}
	if q.leftOut > 0 {
		r.samples.WithLabelValues(unselected).Add(float64(q.leftOut))
		r.seldom(unselected).Str("sender", q.sender).Int("samples", q.leftOut).
			Msg("there are more than max_series series that no rule selects; the topic lacks the further ones, which only matters for a rule with backfill")
	}
	for reason, refused := range q.refused {
		r.samples.WithLabelValues(reason).Add(float64(refused.samples))
		r.seldom(reason).Err(refused.example).Str("sender", q.sender).Int("samples", refused.samples).
			Msg("refused samples are missing from the rollups or do not pass through; leat_receiver_samples_total counts all")
	}
	return nil
}

func (r *Receiver) noteWriting(change int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.writing += change
	r.requested = r.now()
}

// ReportIdle tells the rollup when no requests come, until ctx ends. Without that, the results of a single sender wait for its next
// requests. [Receiver.Serve] calls it, so only a program with a server of its own has to.
func (r *Receiver) ReportIdle(ctx context.Context) {
	for pause.For(ctx, r.idlePeriod()) {
		r.reportIdle(ctx)
	}
}

// idlePeriod returns the time between two calls of reportIdle.
func (r *Receiver) idlePeriod() time.Duration {
	return max(heartbeat, cmp.Or(r.config.Rollup.Grace, metric.DefaultGrace)/16)
}

// reportIdle tells all partitions that no request has come for a while, so that their grace passes. It does that only for as long as a
// window can be waiting for the last request.
func (r *Receiver) reportIdle(ctx context.Context) {
	r.mu.Lock()
	now := r.now()
	keys := r.keys
	idle := now.Sub(r.requested)
	writing := r.writing
	r.mu.Unlock()
	useful := cmp.Or(r.config.Rollup.Grace, metric.DefaultGrace) + cmp.Or(r.config.Rollup.Silence, metric.DefaultSilence) + 4*r.idlePeriod()
	if writing > 0 || r.failing.Load() || idle < r.idlePeriod() || idle > useful {
		return
	}
	var batch rollup.Batch
	*metric.ContentsOf(&batch) = metric.Contents{Partitions: len(keys), Idle: true}
	var records []*topology.Record[string, rollup.Batch]
	for _, key := range keys {
		records = append(records, &topology.Record[string, rollup.Batch]{Key: key, Time: now, Value: batch})
	}
	ctx, cancel := context.WithTimeout(ctx, writeTimeout)
	defer cancel()
	_ = r.writer.WriteRecords(ctx, records...) // without them, the windows close with the next requests
}

// findPartitions finds a key for each partition, once. A rollup stops if partitions are added later, because series would move.
func (r *Receiver) findPartitions(ctx context.Context) error {
	r.mu.Lock()
	found := r.keys != nil
	r.mu.Unlock()
	if found {
		return nil
	}
	keys, err := partitionKeys(ctx, r.writer)
	if err != nil {
		return err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.keys == nil {
		r.keys = keys
		r.written = make([]lastRecord, len(keys))
	}
	return nil
}

// partitionKeys returns a key for each partition of a topic.
func partitionKeys(ctx context.Context, w Writer) ([]string, error) {
	n, err := w.Partitions(ctx)
	if err != nil {
		return nil, err
	}
	if n == 0 {
		return nil, errors.New("the topic of samples has no partitions yet")
	}
	keys := make([]string, n)
	for number, missing := 0, n; missing > 0; number++ {
		key := strconv.Itoa(number)
		if p := client.PartitionOf([]byte(key), int32(n)); keys[p] == "" {
			keys[p] = key
			missing--
		}
	}
	return keys, nil
}

// pack returns the records for a request. They are valid until it is released.
func (r *Receiver) pack(q *request, failing bool) (records []*topology.Record[string, rollup.Batch]) {
	byPartition := q.split(len(r.keys))
	r.mu.Lock()
	defer r.mu.Unlock()
	add := func(partition int, points []metric.Point) {
		var batch rollup.Batch
		*metric.ContentsOf(&batch) = metric.Contents{Partitions: len(r.keys), Newest: q.newest, Failing: failing, Points: points}
		records = append(records, &topology.Record[string, rollup.Batch]{Key: r.keys[partition], Time: q.now, Value: batch})
		r.written[partition] = lastRecord{q.now, max(q.reached(), r.written[partition].newest)}
	}
	for partition, points := range byPartition {
		marksEmptyRequest := partition == 0 && len(q.points) == q.leftOut // a refusal needs at least one record
		needsEmptyBatch := len(points) == 0 && (failing || r.written[partition].needsUpdate(q) || marksEmptyRequest)
		if needsEmptyBatch {
			add(partition, nil)
		}
		for len(points) > 0 {
			n := fitting(points)
			add(partition, points[:n])
			points = points[n:]
		}
	}
	if err := q.refusal(); err != nil {
		first := metric.ContentsOf(&records[0].Value)
		first.Refused = q.refusedSamples()
		first.Refusal = err.Error()
	}
	return records
}

// fitting returns how many of the first points fit into one record. It is at least one.
func fitting(points []metric.Point) int {
	size := 0
	for i := range points {
		size += points[i].Size()
		if size > batchBytes && i > 0 {
			return i
		}
	}
	return len(points)
}

// seldom returns a warning, or nil if there has been one for the same reason within ten seconds.
func (r *Receiver) seldom(reason string) *zerolog.Event {
	r.mu.Lock()
	defer r.mu.Unlock()
	now := r.now()
	if now.Sub(r.logged[reason]).Abs() < 10*time.Second {
		return nil
	}
	r.logged[reason] = now
	return r.config.Logger.Warn()
}
