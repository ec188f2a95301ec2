// Package metrics connects package topology/rollup to Prometheus and OpenTelemetry.
//
// A [Receiver] accepts samples over Prometheus remote write and OTLP, and writes them to a topic. [RemoteWrite] is a
// sink that sends rollup results to Prometheus, VictoriaMetrics or Mimir. Alternatively, a [Page] exposes the results
// for scraping. See docs/guides/metrics.md for a complete program.
package metrics

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/pause"
	"github.com/leatlog/leat/internal/plan/metric"
	budgets "github.com/leatlog/leat/stream/internal/process/budget"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/rollup"
)

// Writer writes to a samples topic. To obtain one, call stream.App.Writer with a topic from rollup.NewTopic.
// WriteRecords must not retain the records.
type Writer interface {
	Partitions(context.Context) (int, error)
	WriteRecords(context.Context, ...*topology.Record[string, rollup.Batch]) error
}

// Config configures a [Receiver]. Zero fields use their defaults.
type Config struct {
	// Rollup is the configuration of the rollup that reads the topic. If it is set, series that match no rule don't count
	// toward MaxSeries. By default, every series counts, and the receiver assumes the rollup's default durations.
	Rollup rollup.Config
	// Pass says which samples pass through. Default: none.
	Pass PassThrough
	// Token is a secret that senders must present as a bearer token. Default: none.
	Token string
	// KeyStore is the path of a PEM file with a private key and certificate. Setting it enables TLS in [Receiver.Serve].
	// Changes to the file apply to new connections. Default: no encryption.
	KeyStore string
	// ReplicaLabel is the label that tells the replicas of a sender apart, such as "replica". The receiver removes it, and a rollup
	// counts the samples of only one replica of each series at a time. Default: none.
	ReplicaLabel string
	// MaxRequestBytes limits a request, before and after decompression. Default: 16 MiB.
	MaxRequestBytes int
	// MaxSeries limits the number of series that were active at this receiver in the last 15 minutes. Each replica of a
	// series counts separately. Samples for additional series are refused. To keep one job from locking out the others,
	// an extra 25% is reserved for jobs with less than half as many series as the largest job. Default: MemoryBytes/1000.
	//
	// Series that match no rule are stored too, in case you add a rule later. They have a separate limit of the same
	// size, beyond which their samples are acknowledged but not stored.
	MaxSeries int
	// MemoryBytes should match the app's stream.Config.MemoryBytes, and has the same default. It determines the default
	// for MaxSeries.
	MemoryBytes int64
	// Logger receives warnings about refused requests and samples, at most once every ten seconds per reason. Default: no
	// logging.
	Logger zerolog.Logger
	// Metrics is the registry for the leat_receiver_* metrics. Default: none.
	Metrics prometheus.Registerer
}

// Receiver accepts samples and writes them to a topic. It is safe for concurrent use. Any number of receivers can
// write to the same topic, so you can run them behind a load balancer.
//
// A request is acknowledged once its samples are durable. If the write fails, the receiver responds with 503, so that
// the sender retries. A retry can store a sample twice, but rollups count it only once.
//
// The receiver refuses samples that are invalid, more than ten minutes in the future, or over Config.MaxSeries. It
// still writes the request's other samples, and tells the sender not to retry. Exemplars and metadata are ignored.
//
// A request's X-Scope-OrgID header becomes the __tenant__ label. Only [Receiver.Write] may set that label directly.
type Receiver struct {
	config Config
	writer Writer
	now    func() time.Time
	// buffered limits the bytes of the requests in progress. decoding limits the requests that are being decoded, each of which can
	// need many times its size.
	buffered *budget
	decoding *semaphore.Weighted

	// failing tells the rollup that senders may have a backlog to retry. It is set at startup and after a failed write,
	// until a write has reached all partitions. See topology/rollup/event_time.go.
	failing atomic.Bool

	series            seriesTable
	requests, samples *prometheus.CounterVec

	mu sync.Mutex
	// keys[p] is a record key that hashes to partition p, and written[p] describes the last record sent there. Both
	// slices are nil until the first write, after which keys never changes.
	keys    []string
	written []lastRecord
	logged  map[string]time.Time // by reason
	// requested is when the last request was written. writing counts the writes in progress.
	requested time.Time
	writing   int
	// failed lists the calls of Write that have failed and haven't been retried yet.
	failed []writeCall
}

// lastRecord holds the timestamp of a partition's last record, and the newest sample time reported to that partition.
type lastRecord struct {
	time   time.Time
	newest int64
}

// needsUpdate reports whether a partition that receives no samples from q needs an empty record to advance its time.
// It does if a heartbeat is due, or if sample time has entered a new second, which could close a window.
func (l lastRecord) needsUpdate(q *request) bool {
	return q.now.Sub(l.time).Abs() >= heartbeat || q.reached()/1000 > l.newest/1000
}

// reached returns the request's newest sample time, capped at the current time.
func (q *request) reached() int64 { return min(q.newest, q.now.UnixMilli()) }

const (
	// maxAhead limits how far in the future a sample may be. Accepting a future sample makes its series drop all other
	// samples until that time.
	maxAhead = 10 * time.Minute
	// heartbeat is the longest that a partition goes without a record while other partitions are receiving samples. See
	// topology/rollup/event_time.go.
	heartbeat = 250 * time.Millisecond
	// batchBytes limits a record's size. It is well below the default limit for topics.
	batchBytes = 700 << 10
	// bytesPerSeries is used to derive the default Config.MaxSeries from the memory budget. A counter takes about 400
	// bytes across the receiver and the rollup. The reserve for small jobs and the unselected series can more than double
	// the series count.
	bytesPerSeries = 1000
	// writeTimeout limits a write to the topic. It is shorter than senders' default timeouts, so that they receive an
	// error response instead of timing out.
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
		if !errors.Is(ctx.Err(), context.Canceled) { // a sender that disconnects doesn't mean that the cluster is failing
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
			Msg("more than max_series series match no rule, so the excess series are not stored; this only matters if you add a rule with backfill")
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

// ReportIdle runs until ctx is done, and notifies the rollup whenever no requests are arriving. That lets windows close
// between requests. Otherwise, if the only sender reports once a minute, results would have to wait for its later
// requests. [Receiver.Serve] calls ReportIdle, so you only need it if you run your own HTTP server.
func (r *Receiver) ReportIdle(ctx context.Context) {
	for pause.For(ctx, r.idlePeriod()) {
		r.reportIdle(ctx)
	}
}

// idlePeriod returns the time between two calls of reportIdle.
func (r *Receiver) idlePeriod() time.Duration {
	return max(heartbeat, cmp.Or(r.config.Rollup.Grace, metric.DefaultGrace)/16)
}

// reportIdle writes an idle marker to every partition if no request has arrived recently, so that grace periods can
// elapse. It stops once the receiver has been idle for so long that no window can still be waiting.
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
	_ = r.writer.WriteRecords(ctx, records...) // on failure, later requests will close the windows
}

// findPartitions finds a record key that hashes to each partition. Once is enough, because a rollup stops if
// partitions are added to its topic.
func (r *Receiver) findPartitions(ctx context.Context) error {
	r.mu.Lock()
	found := r.keys != nil
	r.mu.Unlock()
	if found {
		return nil
	}
	n, err := r.writer.Partitions(ctx)
	if err != nil {
		return err
	}
	if n == 0 {
		return errors.New("the topic of samples has no partitions yet")
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.keys != nil { // another request was faster
		return nil
	}
	r.keys = make([]string, n)
	r.written = make([]lastRecord, n)
	for number := 0; slices.Contains(r.keys, ""); number++ {
		key := strconv.Itoa(number)
		p := client.PartitionOf([]byte(key), int32(n))
		r.keys[p] = cmp.Or(r.keys[p], key)
	}
	return nil
}

// pack groups q's samples into records by partition. The records are valid until q is released.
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
		marksEmptyRequest := partition == 0 && len(q.points) == q.leftOut // refusals reach the rollup in a record, so write one even without samples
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

// fitting returns how many leading points fit in one record. It always includes the first point.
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

// seldom starts a rate-limited warning. It returns nil, which zerolog ignores, if the same reason was logged in the
// last ten seconds.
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
