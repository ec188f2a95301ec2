package rules

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/pause"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/tool/inspect"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/stream/metrics"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/rollup"
)

const (
	defaultMaxBytes = 10 << 30
	// Bounds for the segment size. Segments should be small, because a broker frees only whole segments, and never a
	// partition's active one. smallestSegment is large enough for any batch.
	smallestSegment, largestSegment = 2 << 20, 64 << 20
	measureInterval                 = time.Second
)

// queue is a topic that buffers samples or results.
type queue struct {
	// readers lists the apps that must read a record before it can be deleted.
	readers []string
	// keep is the retention time for records that every reader has read.
	keep time.Duration
	// ofSink is set for a sink's topic. The app creates such topics and manages their retention settings.
	ofSink bool
}

// queues returns the queues, keyed by topic name.
func (f *File) queues() map[string]queue {
	apps := []string{f.name}
	for _, rule := range f.backfill {
		apps = append(apps, f.name+"."+rule)
	}
	queues := map[string]queue{f.samples().Name: {readers: apps, keep: f.retention}}
	for _, to := range f.remotes { // pass-through samples are never reread, so keep them only briefly
		keep := min(f.retention, time.Minute)
		queues[f.passing().Name] = queue{readers: apps[:1], keep: keep}
		queues[plan.SinkTopic(f.name, to.passName())] = queue{apps[:1], keep, true}
	}
	for _, app := range apps {
		for _, to := range f.remotes {
			queues[plan.SinkTopic(app, to.name)] = queue{[]string{app}, f.retention, true}
		}
		if f.files != "" {
			queues[plan.SinkTopic(app, "files")] = queue{[]string{app}, f.retention, true}
		}
	}
	return queues
}

// leastMaxBytes returns the lowest allowed samples.max_bytes: twice the space needed for every partition's active
// segment.
func (f *File) leastMaxBytes() int64 {
	return 2 * smallestSegment * int64(f.partitions*len(f.queues()))
}

// disk enforces the queues' retention and size limit. It deletes old records, and rejects new samples when the queues
// are full. Broker retention isn't suitable, because it would also delete unprocessed records. Every process runs
// this logic independently, without coordination.
type disk struct {
	file   atomic.Pointer[File]
	client *client.Client
	log    zerolog.Logger
	// failures and evictions each log at most one message every ten minutes.
	failures, evictions zerolog.Logger
	// full holds the error to return to senders while the queues are full, and is nil otherwise.
	full        atomic.Pointer[error]
	used, limit prometheus.Gauge
	// nearlyFull is set while the queues exceed 90% of their size limit.
	nearlyFull atomic.Bool

	// settings holds the configuration last applied to each topic. expired is when old records were last deleted.
	settings map[string]map[string]string
	expired  time.Time
}

func newDisk(config stream.Config, f *File) (d *disk, err error) {
	seldom := func() zerolog.Logger {
		return config.Logger.Sample(&zerolog.BurstSampler{Burst: 1, Period: 10 * time.Minute})
	}
	d = &disk{log: config.Logger, failures: seldom(), evictions: seldom(), settings: map[string]map[string]string{},
		used: prometheus.NewGauge(prometheus.GaugeOpts{Name: "leat_rollup_disk_bytes", Help: "Size of the topics that buffer " +
			"samples and results, counting one replica per partition."}),
		limit: prometheus.NewGauge(prometheus.GaugeOpts{Name: "leat_rollup_disk_limit_bytes", Help: "Size limit for the topics " +
			"that buffer samples and results. At the limit, senders receive HTTP 503."})}
	d.file.Store(f)
	if err := errors.Join(config.Metrics.Register(d.used), config.Metrics.Register(d.limit)); err != nil {
		return nil, err
	}
	d.client, err = client.New(client.Config{Bootstrap: config.Bootstrap, Dialer: config.Dialer, TLS: config.TLS, SASL: config.SASL, ClientID: config.AppID})
	return d, err
}

// run watches the queues until ctx ends.
func (d *disk) run(ctx context.Context) {
	defer d.client.Close()
	for range pause.Every(ctx, measureInterval) {
		limited, cancel := context.WithTimeout(ctx, time.Minute)
		if err := d.tidy(limited, d.file.Load()); err != nil && ctx.Err() == nil {
			d.failures.Warn().Err(err).Msg("could not delete old samples, so the topics may grow beyond samples.max_bytes")
		}
		cancel()
	}
}

// extent holds a partition's start and end offsets. read is the offset that the slowest reader has reached.
type extent struct{ start, read, end int64 }

// tidy deletes the records that are no longer needed, and decides whether there is room for more samples.
func (d *disk) tidy(ctx context.Context, f *File) error {
	queues := f.queues()
	topics, err := d.client.Topics(ctx, slices.Collect(maps.Keys(queues))...) // omits topics that the app hasn't created yet
	if err != nil {
		return err
	}
	var partitions []client.Partition
	for _, topic := range topics {
		partitions = append(partitions, topic.All()...)
	}
	if len(partitions) == 0 {
		return nil
	}
	var failed []error
	for name := range topics {
		failed = append(failed, d.configure(ctx, name, queues[name], f.maxBytes/int64(8*len(partitions))))
	}
	if time.Since(d.expired) >= min(f.retention/10, time.Minute) {
		d.expired = time.Now()
		failed = append(failed, d.expire(ctx, queues, partitions))
	}
	return errors.Join(append(failed, d.makeRoom(ctx, f.maxBytes, queues, partitions))...)
}

// configure disables broker retention for a topic, and makes its segments small enough that deleting records frees
// space promptly.
func (d *disk) configure(ctx context.Context, topic string, q queue, segmentBytes int64) error {
	set := map[string]string{"segment.bytes": strconv.FormatInt(min(max(segmentBytes, smallestSegment), largestSegment), 10)}
	if !q.ofSink {
		set["retention.ms"] = "-1"
		set["retention.bytes"] = "-1"
		set["segment.ms"] = strconv.FormatInt(max(q.keep/4, time.Second).Milliseconds(), 10)
	}
	if maps.Equal(set, d.settings[topic]) {
		return nil
	}
	err := d.client.AlterConfigs(ctx, client.TopicResource(topic), set)
	if errors.Is(err, client.ErrInvalidConfig) { // managed clusters enforce minimum segment settings
		d.log.Warn().Err(err).Str("topic", topic).Msg("the cluster does not allow small segments, so deleted samples will stay on disk longer")
		err = d.client.AlterConfigs(ctx, client.TopicResource(topic), map[string]string{"retention.ms": "-1", "retention.bytes": "-1"})
	}
	if err != nil {
		return fmt.Errorf("change the settings of topic %s: %w", topic, err)
	}
	d.settings[topic] = set
	return nil
}

func (d *disk) extents(ctx context.Context, queues map[string]queue, partitions []client.Partition) (map[client.Partition]extent, error) {
	starts, ends, err := d.client.Bounds(ctx, partitions, false)
	if err != nil {
		return nil, err
	}
	extents := map[client.Partition]extent{}
	committed := map[string]plantopic.Offsets{}
	for _, p := range partitions {
		e := extent{starts[p], ends[p], ends[p]}
		for _, app := range queues[p.Topic].readers {
			if _, known := committed[app]; !known {
				fetched, err := d.client.CommittedSoFar(ctx, app, partitions)
				if err != nil {
					return nil, err
				}
				committed[app], err = plantopic.DecodeOffsets(app, fetched)
				if err != nil {
					return nil, err
				}
			}
			e.read = max(e.start, min(e.read, committed[app].Processed(p)))
		}
		extents[p] = e
	}
	return extents, nil
}

// expire deletes the records that have been read and are past their retention time.
func (d *disk) expire(ctx context.Context, queues map[string]queue, partitions []client.Partition) error {
	extents, err := d.extents(ctx, queues, partitions)
	if err != nil {
		return err
	}
	byKeep := map[time.Duration][]client.Partition{}
	before := map[client.Partition]int64{}
	for p, e := range extents {
		keep := queues[p.Topic].keep
		if e.read > e.start {
			byKeep[keep] = append(byKeep[keep], p)
		}
	}
	for keep, partitions := range byKeep {
		young, err := d.client.ListOffsets(ctx, partitions, max(0, time.Now().Add(-keep).UnixMilli()), false)
		if err != nil {
			return err
		}
		for p, offset := range young {
			if e := extents[p]; offset < 0 || offset > e.read {
				before[p] = e.read
			} else if offset > e.start {
				before[p] = offset
			}
		}
	}
	return d.client.DeleteRecords(ctx, before)
}

// makeRoom deletes records that have already been read, oldest first, until the queues are below 75% of their limit.
func (d *disk) makeRoom(ctx context.Context, limit int64, queues map[string]queue, partitions []client.Partition) error {
	var extents map[client.Partition]extent
	var failed error
	for part := int64(4); ; part /= 2 { // delete a quarter, then half of the rest, then everything
		sizes, used := d.sizes(ctx, partitions)
		if len(sizes) == 0 {
			return errors.New("the brokers did not report topic sizes: allow the Describe operation on the cluster")
		}
		d.used.Set(float64(used))
		d.limit.Set(float64(limit))
		if used < limit/4*3 || part == 0 || failed != nil {
			d.nearlyFull.Store(used > limit/10*9)
			d.decide(used, limit, sizes, extents)
			return failed
		}
		if extents, failed = d.extents(ctx, queues, partitions); failed != nil {
			return failed
		}
		before := map[client.Partition]int64{}
		for p, e := range extents {
			if n := (e.read - e.start) / part; n > 0 {
				before[p] = e.start + n
			}
		}
		failed = d.client.DeleteRecords(ctx, before)
		if len(before) > 0 {
			d.evictions.Info().Msg("the topics are near samples.max_bytes, so processed samples are deleted before their retention ends")
		}
	}
}

// sizes returns the size in bytes of each partition's largest replica, and the total.
func (d *disk) sizes(ctx context.Context, partitions []client.Partition) (sizes map[client.Partition]int64, sum int64) {
	sizes = inspect.PartitionSizes(inspect.LogDirs(ctx, d.client, partitions))
	for _, size := range sizes {
		sum += size
	}
	return sizes, sum
}

// decide sets or clears d.full, which makes the port reject samples.
//
// Reaching the limit isn't enough: partitions with unread records must also account for at least half of it.
// Rejecting samples helps such a backlog to drain. But if the space is taken up by large active segments, the broker
// can't free them until more records arrive, so rejecting samples would deadlock.
func (d *disk) decide(used, limit int64, sizes map[client.Partition]int64, extents map[client.Partition]extent) {
	waiting := int64(0)
	byTopic := map[string]int64{}
	largest := ""
	for p, e := range extents {
		if e.read < e.end {
			waiting += sizes[p]
			byTopic[p.Topic] += sizes[p]
			if byTopic[p.Topic] > byTopic[largest] {
				largest = p.Topic
			}
		}
	}
	if used < limit || waiting < limit/2 {
		if d.full.Swap(nil) != nil {
			d.log.Info().Msg("there is room for samples again")
		}
		return
	}
	err := fmt.Errorf("the topics have reached their limit of %s, mostly because of the backlog in %s: check the targets and the rules, or raise samples.max_bytes",
		humanize.IBytes(uint64(limit)), largest)
	if d.full.Swap(&err) == nil {
		d.log.Error().Err(err).Msg("refusing samples with status 503; senders must retry later")
	}
}

// limited is a writer that fails while the disk is full.
type limited struct {
	metrics.Writer
	disk *disk
}

func (l limited) WriteRecords(ctx context.Context, records ...*topology.Record[string, rollup.Batch]) error {
	if err := l.disk.full.Load(); err != nil {
		return *err
	}
	return l.Writer.WriteRecords(ctx, records...)
}
