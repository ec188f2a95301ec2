package lifecycle_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/pause"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/admin"
	"github.com/leatlog/leat/stream/eventsource"
	"github.com/leatlog/leat/stream/internal/lifecycle/offline"
	"github.com/leatlog/leat/stream/report"
	"github.com/leatlog/leat/topology"
)

// The log messages at which the tests interfere with a save.
const (
	beforePause = "save: pausing to copy the last changes"
	duringPause = "save: the app has been told to pause"
	afterPause  = "save: the pause has ended"
)

// onLog returns a logger that calls f with each message.
func onLog(f func(message string)) zerolog.Logger {
	return zerolog.New(io.Discard).Hook(zerolog.HookFunc(func(_ *zerolog.Event, _ zerolog.Level, message string) { f(message) }))
}

// wire counts the bytes that a client receives, and can be cut as if its process were killed.
type wire struct {
	received atomic.Int64
	isCut    atomic.Bool
}

type wireConn struct {
	net.Conn
	wire *wire
}

func (w *wire) dial(ctx context.Context, network, address string) (net.Conn, error) {
	conn, err := new(net.Dialer).DialContext(ctx, network, address)
	if err != nil {
		return nil, err
	}
	return wireConn{conn, w}, nil
}

func (c wireConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.wire.received.Add(int64(n))
	return n, err
}

func (c wireConn) Write(b []byte) (int, error) {
	if c.wire.isCut.Load() {
		return 0, net.ErrClosed
	}
	return c.Conn.Write(b)
}

func wordOf(n int) string { return fmt.Sprint("word ", n%23) }

// keepSending writes records to the input until stop is called. Their values repeat, and their keys don't.
func (c *cluster) keepSending() (stop func()) {
	producer := get(c.client.NewProducer(c.Context(), client.ProducerConfig{}))(c)
	to := get(producer.Topic(c.Context(), in.Name))(c)
	ctx, cancel := context.WithCancel(context.Background())
	var sending sync.WaitGroup
	sending.Go(func() {
		defer producer.Close()
		for n := 0; pause.For(ctx, time.Millisecond); n++ {
			key := []byte(strconv.Itoa(n))
			err := to.Append(client.PartitionOf(key, to.Partitions()), time.Now().UnixMilli(), key, []byte(wordOf(n)), nil)
			if err == nil {
				err = producer.Flush(ctx)
			}
			if err != nil && ctx.Err() == nil {
				c.Error(err)
				return
			}
		}
	})
	stop = func() {
		cancel()
		sending.Wait()
	}
	c.Cleanup(stop)
	return stop
}

// numbered counts each value of a stream behind a repartition, and writes every count to the output.
func numbered(t *topology.Topology, words *topology.Stream[string, string], options ...topology.TableOption) *topology.Topology {
	next := func(count, _ string) string {
		n, _ := strconv.Atoi(count) // 0 for the first record
		return strconv.Itoa(n + 1)
	}
	words.GroupBy("by-word", func(word string) string { return word }).Aggregate("counts", next, options...).Stream().To(out)
	return t
}

func numberedInput(options ...topology.TableOption) *topology.Topology {
	t := topology.New()
	return numbered(t, t.From(in), options...)
}

// checkNumbered checks that the output has counted each record of a topic exactly once.
func (c *cluster) checkNumbered(topic string) {
	c.Helper()
	want := map[string][]string{}
	for _, words := range c.values(topic) {
		for _, word := range words {
			want[word] = append(want[word], strconv.Itoa(len(want[word])+1))
		}
	}
	c.same("the output", c.values(out.Name), want)
}

// awaitProgress waits until the output has grown by many commits.
func (c *cluster) awaitProgress() {
	c.Helper()
	size := func() (sum int64) {
		for _, end := range get(c.client.ListOffsets(c.Context(), get(c.client.Partitions(c.Context(), out.Name))(c), client.LatestOffset, true))(c) {
			sum += end
		}
		return sum
	}
	enough := size() + 100
	await.True(c, "the output grows", func() bool { return size() >= enough })
}

// saveWithPause saves the busy app with all of its input and output, and calls observe with each log message. It repeats the
// save if that has found a moment without commits, and so needed no pause.
func (c *cluster) saveWithPause(observe func(message string), otherApps ...string) (dir string) {
	c.Helper()
	cfg := c.config
	var hasPaused atomic.Bool // the save logs from several goroutines
	cfg.Logger = onLog(func(message string) {
		if message == duringPause {
			hasPaused.Store(true)
		}
		observe(message)
	})
	await.True(c, "a save needs a pause", func() bool {
		dir = c.TempDir()
		get(admin.Save(c.Context(), cfg, dir, admin.SaveOptions{WholeTopics: true, Apps: otherApps}))(c)
		return hasPaused.Load()
	})
	return dir
}

// compactEagerly makes the broker compact a topic within moments.
func (c *cluster) compactEagerly(topic, tombstoneMillis string) {
	settings := map[string]string{"segment.ms": "50", "min.cleanable.dirty.ratio": "0", "delete.retention.ms": tombstoneMillis}
	c.must(c.client.AlterConfigs(c.Context(), client.TopicResource(topic), settings))
}

func newCompactingCluster(t *testing.T) *cluster {
	return newCluster(t, brokertest.InMemoryDisk(), brokertest.Set("log.cleaner.backoff.ms", "20")).create(2, in.Name, out.Name)
}

func TestSaveOfARunningApp(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	c := newCompactingCluster(t)
	c.config.OnError = func(err error) { t.Errorf("the app has reported %v", err) }
	first, second := c.start(numberedInput()), c.start(numberedInput())
	stopSending := c.keepSending()
	await.True(t, "both processes have tasks", func() bool { return len(first.Health().Tasks) == 2 && len(second.Health().Tasks) == 2 })
	c.awaitProgress()
	c.compactEagerly("shop-counts-changelog", "600000")

	var dirs []string
	for range 2 {
		dirs = append(dirs, c.saveWithPause(func(string) {}))
		c.awaitProgress()
	}
	stopSending()
	c.must(second.stop())
	c.must(first.EndInput(t.Context()))
	c.checkNumbered(in.Name)

	for _, dir := range dirs {
		other := newCluster(t)
		other.restore(dir)
		other.run(numberedInput())
		other.checkNumbered(in.Name)
	}
}

func TestSaveOfARunningEntityAndItsReader(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	entity := func() *topology.Topology {
		t := topology.New()
		eventsource.Add(t, counters)
		t.From(in).MapValues(func(id string) eventsource.Command { return eventsource.Command{ID: id, Data: raise{}} }).To(counters.Commands())
		return t
	}
	reader := func() *topology.Topology {
		t := topology.New()
		return numbered(t, t.From(counters.Events()).MapValuesRecord(func(r *topology.Record[string, eventsource.Event]) (string, error) {
			n, err := strconv.Atoi(r.Key)
			return wordOf(n), err
		}))
	}
	asReader := func(c *cluster) *cluster {
		same := *c
		same.config.AppID = "reader"
		return &same
	}
	c := newCluster(t).create(2, in.Name, out.Name, "counters-commands", "counters-replies", "counters-events")
	c.startAndWait(entity())
	asReader(c).start(reader())
	stopSending := c.keepSending()
	c.awaitProgress()
	dir := c.saveWithPause(func(string) {}, "reader")
	c.awaitProgress()
	stopSending()

	other := newCluster(t)
	other.restore(dir)
	other.until(entity(), "each input record has an event", func(*process) bool {
		return len(other.values("counters-events")) == len(other.values(in.Name))
	})
	asReader(other).run(reader())
	other.checkNumbered(in.Name)
}

// The app is stopped, so nothing but the input changes. Its old record is gone before the first pass reads it.
func TestSaveDoesNotMissAKeyThatIsUpdatedMeanwhile(t *testing.T) {
	t.Parallel()
	c := newCompactingCluster(t)
	c.must(c.client.AlterConfigs(t.Context(), client.TopicResource(in.Name), map[string]string{"cleanup.policy": "compact"}))
	c.compactEagerly(in.Name, "86400000")
	write := func(key, value string) {
		c.write(client.Partition{Topic: in.Name, Partition: client.PartitionOf([]byte("busy"), 2)}, rawRecord(key, value, time.Now().UnixMilli()))
	}
	write("busy", "old")
	c.run(numberedInput())

	var update sync.Once
	cfg := c.config
	cfg.Logger = onLog(func(message string) {
		if message != "save: copying a topic" {
			return
		}
		update.Do(func() {
			write("busy", "new")
			await.True(t, "compaction has removed the old record", func() bool {
				write("filler", "rolls the segment")
				return len(c.values(in.Name)["busy"]) == 1
			})
		})
	})
	dir := t.TempDir()
	get(admin.Save(t.Context(), cfg, dir, admin.SaveOptions{WholeTopics: true}))(t)
	other := newCluster(t)
	other.restore(dir)
	if got := other.values(in.Name)["busy"]; len(got) != 1 {
		t.Errorf("the savepoint has %q for the updated key", got)
	}
}

// The first passes copy a row. Before the last one, the row is deleted, and compaction removes even its tombstone.
func TestSaveDoesNotMissADeletion(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	const changelog = "shop-rows-changelog"
	c := newCompactingCluster(t)
	top := func() *topology.Topology {
		t := topology.New()
		t.From(in).ToTable("rows").Stream().To(out)
		return t
	}
	p := client.Partition{Topic: in.Name, Partition: client.PartitionOf([]byte("doomed"), 2)}
	isInChangelog := func(c *cluster) bool { return c.values(changelog)["doomed"] != nil }
	c.write(p, rawRecord("doomed", "row", time.Now().UnixMilli()))
	c.start(top())
	c.keepSending()
	c.awaitProgress()
	await.True(t, "the row is stored", func() bool { return isInChangelog(c) })
	c.compactEagerly(changelog, "1")

	dir := c.saveWithPause(func(message string) {
		if message == beforePause {
			c.write(p, plan.Record{Timestamp: time.Now().UnixMilli(), Key: []byte("doomed")})
			await.True(t, "compaction has removed the row and its tombstone", func() bool { return !isInChangelog(c) })
		}
	})
	other := newCluster(t)
	other.restore(dir)
	if isInChangelog(other) || len(other.values(changelog)) == 0 {
		t.Error("the savepoint has the deleted row, or lacks the others")
	}
}

func TestAppResumesIfTheSaveIsKilled(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	c := newCluster(t).create(2, in.Name, out.Name)
	p := c.start(numberedInput())
	stopSending := c.keepSending()
	c.awaitProgress()

	var killed wire
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	cfg := c.config
	cfg.Dialer = killed.dial
	cfg.Logger = onLog(func(message string) {
		if message == duringPause {
			killed.isCut.Store(true)
			cancel()
		}
	})
	var dir string
	await.True(t, "a save is killed", func() bool {
		dir = t.TempDir()
		_, err := admin.Save(ctx, cfg, dir, admin.SaveOptions{})
		return err != nil && killed.isCut.Load()
	})
	stopSending()
	c.wantError(c.tryRestore(dir), "there is no complete savepoint")
	c.must(p.EndInput(t.Context()))
	c.checkNumbered(in.Name)
	get(admin.Save(t.Context(), c.config, dir, admin.SaveOptions{}))(t)
}

func TestSaveOutlastsOtherChanges(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	for name, test := range map[string]struct {
		at     string
		change func(c *cluster, first process)
		// version is that of the program that runs afterwards.
		version int
	}{
		"another save": {duringPause, func(c *cluster, _ process) { c.save(admin.SaveOptions{}) }, 1},
		"the leader is replaced": {duringPause, func(c *cluster, first process) {
			c.must(first.stop())
			c.start(numberedInput(topology.Version(1)))
		}, 1},
		"a deploy": {beforePause, func(c *cluster, first process) {
			next := c.start(numberedInput(topology.Version(2)))
			await.True(c, "the new version is ready", func() bool { return next.Ready() == nil })
			c.must(first.stop())
		}, 2},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := newCluster(t).create(2, in.Name, out.Name)
			first := c.startAndWait(numberedInput(topology.Version(1)))
			stopSending := c.keepSending()
			c.awaitProgress()
			change := sync.OnceFunc(func() { test.change(c, first) })
			dir := c.saveWithPause(func(message string) {
				if message == test.at {
					change()
				}
			})
			c.awaitProgress()
			stopSending()

			other := newCluster(t)
			other.restore(dir)
			other.run(numberedInput(topology.Version(test.version)))
			other.checkNumbered(in.Name)
		})
	}
}

// A save that keeps rejoining the app's group would never end, and would keep the app rebalancing.
func TestPauseIsGivenUpIfNoProcessGrantsIt(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	c := newCluster(t).create(2, in.Name, out.Name)
	c.run(numberedInput())
	ctx, cancel := context.WithTimeout(t.Context(), await.Timeout)
	defer cancel()
	if _, err := (offline.App{ID: c.config.AppID, Client: c.client}).Pause(ctx); !errors.Is(err, offline.ErrPauseLost) {
		t.Errorf("got %v, want %v", err, offline.ErrPauseLost)
	}
}

func TestSaveOfARunningSource(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	var isSlow atomic.Bool
	isSlow.Store(true)
	words := newScript()
	words.finite = true
	for n := range 20_000 {
		words.add(func(ctx context.Context, out output) error {
			if isSlow.Load() {
				pause.For(ctx, 2*time.Millisecond)
			}
			return out.Emit(sourceRecord{Key: strconv.Itoa(n), Value: wordOf(n), Time: lastYear.Add(time.Duration(n) * time.Second)})
		})
	}
	top := func() *topology.Topology {
		t := topology.New()
		return numbered(t, t.FromSource("words", words))
	}
	c := newSourceCluster(t)
	c.config.OnError = func(err error) { t.Errorf("the app has reported %v", err) }
	p := c.start(top())
	c.awaitProgress()
	dir := c.saveWithPause(func(string) {})
	c.awaitProgress()
	c.must(p.stop())

	isSlow.Store(false)
	other := newSourceCluster(t)
	other.restore(dir)
	other.must(other.runToEnd(top()))
	other.checkNumbered("shop-words-source")
	records := other.values("shop-words-source")
	for key, values := range records {
		if len(values) != 1 || len(records) != len(words.add()) {
			t.Fatalf("the source has written %d keys, and key %s has the values %q", len(records), key, values)
		}
	}
}

// pauseCost describes a save of a running app.
type pauseCost struct {
	// inPause and total count the bytes that the command has received.
	inPause, total int64
	took           time.Duration
}

// saveWhileBusy saves the app while it receives input, and returns the output's longest gap too.
func (r *tableRig) saveWhileBusy() (cost pauseCost, gap time.Duration) {
	gap = r.longestGap(func() {
		r.await("a save needs a pause", func() bool {
			var counted wire
			cost = pauseCost{}
			cfg := stream.Config{AppID: "table", Bootstrap: []string{r.address}, Dialer: counted.dial}
			cfg.Logger = onLog(func(message string) {
				switch message {
				case beforePause:
					cost.inPause -= counted.received.Load()
				case afterPause:
					cost.inPause += counted.received.Load()
				}
			})
			began := time.Now()
			get(admin.Save(r.Context(), cfg, r.TempDir(), admin.SaveOptions{}))(r)
			cost.took = time.Since(began)
			cost.total = counted.received.Load()
			return cost.inPause > 0
		})
	})
	return cost, gap
}

func TestPauseOfASaveReadsOnlyTheChanges(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	r := newTableRig(t, 100_000, brokertest.InMemoryDisk())
	var isSaving atomic.Bool
	p := r.start(1, stream.Config{CommitInterval: 10 * time.Millisecond, OnRestore: func(p report.RestoreProgress) {
		if isSaving.Load() {
			t.Errorf("the task has reopened store %s", p.Store)
		}
	}})
	r.awaitServing(p)
	isSaving.Store(true)
	if cost, _ := r.saveWhileBusy(); cost.inPause > cost.total/5 {
		t.Errorf("the save has received %d bytes, and %d of them during the pause", cost.total, cost.inPause)
	}
}

// BenchmarkSavePause measures the output's longest gap during a save, and what the command reads while the app is paused. Run
// it with -benchtime 3x; the large size takes minutes, and -short skips it.
func BenchmarkSavePause(b *testing.B) {
	for _, rows := range []int{1_000_000, 20_000_000} {
		b.Run(fmt.Sprint("rows=", rows), func(b *testing.B) {
			if testing.Short() && rows > 1_000_000 {
				b.Skip("it takes minutes")
			}
			r := newTableRig(b, rows, productionDefaults)
			r.awaitServing(r.start(1, stream.Config{}))
			var gaps []time.Duration
			for b.Loop() {
				cost, gap := r.saveWhileBusy()
				b.Logf("gap %v; %+v", gap, cost)
				gaps = append(gaps, gap)
			}
			b.ReportMetric(slices.Max(gaps).Seconds()*1000, "pause-ms")
		})
	}
}
