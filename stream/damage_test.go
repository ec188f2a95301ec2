package stream_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/rs/zerolog"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/state/badger"
	"github.com/leatlog/leat/state/memory"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/report"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// damaged is an app of one process whose disk is damaged between its runs.
type damaged struct {
	*cluster
	t    *testing.T
	plan *topology.Plan
	in   string
	out  *reader
	got  *counts
	n    int64 // the expected count for each of tenWords

	backend state.Backend // used by the current run

	memoryBytes int64 // the stores' memory budget: 1 writes all rows to Badger, and 0 writes none
}

func newDamaged(t *testing.T) *damaged {
	t.Helper()
	c := newCluster(t)
	in, out := c.topic("lines", 2), c.topic("counts", 2)
	return &damaged{cluster: c, t: t, plan: wordCount(t, in, out), in: in, out: c.reader(out), got: newCounts()}
}

// count has the running app count each word ten times more.
func (d *damaged) count() {
	d.t.Helper()
	d.produce(d.in, lines("wN", 100)...)
	d.n += 10
	d.got.reach(d.out, d.n, tenWords...)
	for word, n := range d.got.latest {
		if n != d.n {
			d.t.Fatalf("%s was counted to %d, not to %d", word, n, d.n)
		}
	}
}

// over starts the app on the given backend, and returns the app and its log.
func (d *damaged) over(backend func(zerolog.Logger) state.Backend, change func(*stream.Config)) (*running, *shared) {
	d.t.Helper()
	log := &shared{}
	logger := zerolog.New(log).Level(zerolog.DebugLevel)
	app := d.start(d.plan, func(cfg *stream.Config) {
		d.backend = backend(logger)
		cfg.Logger = logger
		cfg.Stores = d.backend
		if change != nil {
			change(cfg)
		}
	})
	return app, log
}

// end stops the app and closes its backend.
func (d *damaged) end(app *running) {
	d.t.Helper()
	app.stopped()
	if err := d.backend.Close(); err != nil {
		d.t.Fatal(err)
	}
}

// disk returns a function that opens a Badger backend in dir.
func (d *damaged) disk(dir string) func(zerolog.Logger) state.Backend {
	return func(logger zerolog.Logger) state.Backend {
		b, err := badger.New(badger.Config{Dir: dir, Logger: logger, MemoryBytes: d.memoryBytes, ReserveBytes: 1 << 20})
		if err != nil {
			d.t.Fatal(err)
		}
		return b
	}
}

// shared is a log that is read while it is written.
type shared struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (s *shared) Write(b []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.text.Write(b)
}

func (s *shared) String() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.text.String()
}

// keeping is a backend that copies each store's files just before closing it, to capture what kill -9 would leave
// behind.
type keeping struct {
	state.Backend
	dir, to string
}

func (k keeping) Open(ctx context.Context, task string, spec state.Spec) (state.Engine, error) {
	e, err := k.Backend.Open(ctx, task, spec)
	store := filepath.Join(task, spec.Name)
	return keptEngine{e, filepath.Join(k.dir, store), filepath.Join(k.to, store)}, err
}

type keptEngine struct {
	state.Engine
	dir, to string
}

func (e keptEngine) Close() error {
	return errors.Join(copyStore(e.dir, e.to), e.Engine.Close())
}

// copyStore copies a store's files.
func copyStore(from, to string) error {
	return filepath.WalkDir(from, func(path string, entry os.DirEntry, err error) (result error) {
		defer func() {
			if errors.Is(result, os.ErrNotExist) && path != from { // a merge has removed it meanwhile
				result = nil
			}
		}()
		if err != nil {
			return err
		}
		relative, err := filepath.Rel(from, path)
		if err != nil {
			return err
		}
		target := filepath.Join(to, relative)
		if entry.IsDir() {
			return os.MkdirAll(target, 0o755)
		}
		content, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		return os.WriteFile(target, content, 0o644)
	})
}

// flipIn flips a bit in the middle of a file.
func flipIn(path string) error {
	content, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	if len(content) == 0 {
		return nil // a file that a merge has just created
	}
	content[len(content)/2] ^= 4
	return os.WriteFile(path, content, 0o644)
}

// everyFile returns a function that calls damage on every store file that matches pattern.
func everyFile(pattern string, damage func(path string) error) func(t *testing.T, disk string) {
	return func(t *testing.T, disk string) {
		t.Helper()
		files, err := filepath.Glob(filepath.Join(disk, "*", "word-counts", pattern))
		if err != nil {
			t.Fatal(err)
		}
		if len(files) == 0 {
			t.Fatalf("no store has a %s", pattern)
		}
		for _, f := range files {
			if err := damage(f); err != nil {
				t.Fatal(err)
			}
		}
	}
}

func cut(path string) error {
	info, err := os.Stat(path)
	if err != nil {
		return err
	}
	return os.Truncate(path, info.Size()/2)
}

// No matter how a stopped app's files are damaged, the next run produces correct counts and logs what it rebuilt.
func TestDamagedDisk(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	d := newDamaged(t)
	d.memoryBytes = 1
	home, image := t.TempDir(), t.TempDir()
	app, _ := d.over(d.disk(home), nil)
	d.count()
	d.end(app) // its rows go to a table
	app, _ = d.over(func(l zerolog.Logger) state.Backend { return keeping{d.disk(home)(l), home, image} }, nil)
	d.count() // and these are after the checkpoint
	d.end(app)
	const (
		goesOn  = "from its checkpoint"
		rebuilt = "from the beginning: the store has no checkpoint"
		warning = "rebuilt from its changelog"
	)
	cases := []struct {
		name   string
		damage func(t *testing.T, disk string)
		reason string // the expected reason for restoring
		warns  bool
	}{
		{"none", func(*testing.T, string) {}, goesOn, false},
		{"stores deleted", everyFile("", os.RemoveAll), rebuilt, false},
		{"runs deleted", everyFile("badger", os.RemoveAll), rebuilt, true},
		{"contents deleted", everyFile("badger/*/contents", os.Remove), rebuilt, true},
		{"contents cut", everyFile("badger/*/contents", cut), rebuilt, true},
		{"tables flipped", everyFile("badger/*/tables", flipIn), rebuilt, true},
		{"tables deleted", everyFile("badger/*/tables", os.Remove), rebuilt, true},
		{"contents flipped", everyFile("badger/*/contents", flipIn), rebuilt, true},
		{"tables cut", everyFile("badger/*/tables", cut), rebuilt, true},
		{"checkpoints flipped", everyFile("checkpoint", flipIn), rebuilt, true},
	}
	// The tests of package badger cover each kind of damage in a quick run too.
	for _, c := range cases[:slow.Size(3, len(cases))] {
		disk := t.TempDir()
		if err := copyStore(image, disk); err != nil {
			t.Fatal(err)
		}
		c.damage(t, disk)
		app, log := d.over(d.disk(disk), nil)
		d.count()
		d.end(app)
		text := log.String()
		if strings.Contains(text, warning) != c.warns {
			t.Errorf("%s: whether the log warns is not %v: %s", c.name, c.warns, text)
		}
		if n, all := strings.Count(text, c.reason), strings.Count(text, "restoring a store"); n != all || (n == 0 && c.reason == rebuilt) {
			t.Errorf("%s: %d of %d restores began %s: %s", c.name, n, all, c.reason, text)
		}
	}
}

// If a table file is damaged while the app is running, the app reports the damage, rebuilds the store, and resumes
// from its last commit.
func TestDamageUnderARunningApp(t *testing.T) {
	t.Parallel()
	d := newDamaged(t)
	d.memoryBytes = 1 // rows in the write buffer are not read from disk
	disk := t.TempDir()
	app, _ := d.over(d.disk(disk), nil)
	d.count()
	d.end(app)
	var reported atomic.Int64
	app, log := d.over(d.disk(disk), func(cfg *stream.Config) {
		cfg.OnError = func(err error) {
			if errors.Is(err, state.ErrDamaged) {
				reported.Add(1)
			}
		}
	})
	app.reach(stream.Running)
	ten := []byte{0, 0, 0, 0, 0, 0, 0, 10}
	everyFile("badger/*/tables", func(path string) error {
		content, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		if !bytes.Contains(content, ten) {
			return nil // a table with earlier counts
		}
		return overwrite(path, content, ten, []byte{0, 0, 0, 0, 0, 0, 1, 10})
	})(t, disk)
	d.count()
	d.end(app)
	if text := log.String(); reported.Load() == 0 || !strings.Contains(text, "store damaged") {
		t.Errorf("%d reports: %s", reported.Load(), text)
	}
}

// overwrite replaces bytes of a file in place.
func overwrite(path string, content, old, replacement []byte) error {
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = f.Write(bytes.ReplaceAll(content, old, replacement))
	return errors.Join(err, f.Close())
}

// full is a backend on a disk that is full for a moment.
type full struct {
	state.Backend
	left *atomic.Int64 // batches left until the disk is full
}

func (f full) Open(ctx context.Context, task string, spec state.Spec) (state.Engine, error) {
	e, err := f.Backend.Open(ctx, task, spec)
	return fullEngine{e, f.left}, err
}

type fullEngine struct {
	state.Engine
	left *atomic.Int64
}

func (e fullEngine) Apply(b *state.Batch) error {
	if e.left.Add(-1) == 0 {
		return fmt.Errorf("%w: 0 MiB are free", state.ErrNoSpace)
	}
	return e.Engine.Apply(b)
}

// The disk fills up after a transaction commits, but before its writes reach the stores. The app restores the stores
// from their changelogs and keeps counting.
func TestFullDiskAfterTheEndOfATransaction(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	d := newDamaged(t)
	disk := t.TempDir()
	var left atomic.Int64
	app, log := d.over(func(l zerolog.Logger) state.Backend { return full{d.disk(disk)(l), &left} }, nil)
	for batch := range int64(2) { // each of the two tasks applies one or more
		app.reach(stream.Running)
		left.Store(batch + 1)
		d.count()
		// Results are visible before the stores get the writes of their transaction.
		await.True(t, "the disk is full", func() bool { return left.Load() <= 0 })
	}
	d.end(app)
	if text := log.String(); strings.Count(text, "the disk is full") != 2 {
		t.Error(text)
	}
}

// cut deletes a topic's records below the given offsets. Kafka only allows this if the cleanup policy includes
// "delete".
func (d *damaged) cut(topic string, before map[client.Partition]int64) {
	d.t.Helper()
	if err := d.client.AlterConfigs(context.Background(), client.TopicResource(topic), map[string]string{"cleanup.policy": "compact,delete"}); err != nil {
		d.t.Error(err)
	}
	if err := d.client.DeleteRecords(context.Background(), before); err != nil {
		d.t.Error(err)
	}
}

// If unread changelog records are deleted during a restore, the restore starts over with an empty store. Rows from
// the first attempt must not survive.
func TestChangelogIsCutDuringARestore(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	d := newDamaged(t)
	app, _ := d.over(d.disk(t.TempDir()), nil)
	d.count()
	d.end(app)
	changelog := d.prefix + "app-word-counts-changelog"
	before := make(map[client.Partition]int64)
	for p := range int32(2) {
		at := client.Partition{Topic: changelog, Partition: p}
		end, err := d.client.ListOffset(t.Context(), at, client.LatestOffset)
		if err != nil {
			t.Fatal(err)
		}
		before[at] = end
	}
	app, _ = d.over(d.disk(t.TempDir()), nil)
	d.count() // every row is in what follows
	d.end(app)
	var once sync.Once
	app, log := d.over(d.disk(t.TempDir()), func(cfg *stream.Config) {
		cfg.AcceptLostRecords = true
		cfg.OnRestore = func(report.RestoreProgress) {
			once.Do(func() { d.cut(changelog, before) })
		}
	})
	d.count()
	d.end(app)
	if text := log.String(); !strings.Contains(text, "the changelog has lost") {
		t.Errorf("log: %s", text)
	}
}

// damagedOnce is a backend that, when armed, makes one store report damage while applying a batch.
type damagedOnce struct {
	state.Backend
	armed *atomic.Bool
}

func (b damagedOnce) Open(ctx context.Context, task string, spec state.Spec) (state.Engine, error) {
	e, err := b.Backend.Open(ctx, task, spec)
	if err != nil {
		return nil, err
	}
	return damagedEngine{e, b.armed}, nil
}

type damagedEngine struct {
	state.Engine
	armed *atomic.Bool
}

func (e damagedEngine) Apply(b *state.Batch) error {
	if e.armed.CompareAndSwap(true, false) {
		return fmt.Errorf("%w: as the test says", state.ErrDamaged)
	}
	return e.Engine.Apply(b)
}

// The app must survive finding a damaged store during the commit that precedes a task handover.
func TestDamageInTheCommitBeforeTasksMove(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	c := newCluster(t)
	in, out := c.topic("lines", 4), c.topic("counts", 4)
	var processed atomic.Int64
	top := topology.New()
	text := top.From(topology.NewTopic(in, serde.String, serde.String)).MapValues(func(v string) string {
		processed.Add(1)
		return v
	})
	text.GroupByKey().Count("by-key").To(topology.NewTopic(out, serde.String, serde.Int64))
	p, err := top.Build()
	if err != nil {
		t.Fatal(err)
	}
	var armed atomic.Bool
	first := c.start(p, func(cfg *stream.Config) {
		cfg.Stores = damagedOnce{memory.New(), &armed}
		cfg.CommitInterval = never / 2 // nothing commits until the tasks move
		cfg.TransactionTimeout = never
	})
	first.reach(stream.Running)
	c.produce(in, lines("wN", 100)...)
	eventually(t, func() error {
		if n := processed.Load(); n < 100 {
			return fmt.Errorf("%d records are processed", n)
		}
		return nil
	})
	armed.Store(true)
	second := c.start(p, nil)
	awaitTasks(t, second, 2)
	awaitTasks(t, first, 2)
	first.stopped()
	c.produce(in, lines("wN", 100)...)
	got := newCounts()
	keys := []string{}
	for i := range 100 {
		keys = append(keys, fmt.Sprint("k", i))
	}
	got.reach(c.reader(out), 2, keys...)
	if armed.Load() {
		t.Error("no store was found damaged")
	}
	second.stopped()
}
