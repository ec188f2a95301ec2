// Package archive writes a stream or table to files, in a directory or on S3. Each record ends up in exactly one file,
// even if the app crashes. Pass [To] to ToSink:
//
//	orders.ToSink("archive", archive.To[string, Order]("s3://lake/orders", parquet.Format(), archive.ByDate()))
//
// A file appears only when it is finished, so other programs can read the archive at any time. The subpackages parquet
// and s3archive add Parquet and S3. Without them, the package writes JSON Lines to a directory.
package archive

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"maps"
	"reflect"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"

	"github.com/leatlog/leat/internal/sealed"
	"github.com/leatlog/leat/topology/internal/fileformat"
	"github.com/leatlog/leat/topology/sink"
)

// Option configures [To].
type Option struct{ sealedOption }

type sealedOption = sealed.Value[func(*fileformat.Settings)]

func option(apply func(*fileformat.Settings)) Option { return Option{sealed.New(apply)} }

// MaxBytes finishes a partition's files once a batch has brought them to n bytes in total, before compression. The
// default is 128 MiB. On S3, n may be at most 4 GiB.
func MaxBytes(n int64) Option { return option(func(s *fileformat.Settings) { s.MaxBytes = n }) }

// MaxAge finishes a partition's files once d has passed since their first record was written. If no more records arrive,
// the app can take up to 30 seconds longer to notice. The default is ten minutes.
func MaxAge(d time.Duration) Option { return option(func(s *fileformat.Settings) { s.MaxAge = d }) }

// ByDate puts each record in the folder for the date of its event time in UTC, such as date=2027-01-31. DuckDB, Spark and
// Athena read that name as a column. A late record adds a file to the folder of its own date.
func ByDate() Option { return option(func(s *fileformat.Settings) { s.ByDate = true }) }

// To returns a target that writes files to location. The location is either s3://BUCKET/PREFIX, which needs package
// s3archive, or a directory that all of the app's processes share. Topology.Build reports an invalid location or option.
//
// The format is JSON Lines, unless you pass parquet.Format. In both formats, a record has these fields:
//
//	{"id":"shop-orders-sink.Zl0xJ6nKQ0Sx1uV9c2b7Aw.0.17","time":"2026-01-02T15:04:05Z","key":"anna","value":{"total":3}}
//
// A provisional result also has "provisional":true. See [sink.Record].
//
// Each partition has its own files, whose names sort in record order. A file appears only once it is finished: when the
// partition reaches [MaxBytes] or [MaxAge], or when the app stops. It never changes after that. Other programs must not
// touch the folder .open, which holds the positions and the records of unfinished files.
//
// Other programs may move or delete finished files. S3 can't rename atomically, so if the app is killed just as a file
// appears there, it will store the same file again. A program that removes files from S3 must skip names that it has seen.
func To[K, V any](location string, options ...Option) sink.Target[K, V] {
	return target[K, V]{newArchive(location, reflect.TypeFor[row[K, V]](), options)}
}

// row is a record as it appears in a file.
type row[K, V any] struct {
	ID          string    `json:"id"`
	Time        time.Time `json:"time"`
	Key         K         `json:"key"`
	Value       *V        `json:"value"`
	Provisional bool      `json:"provisional,omitempty"`
}

type target[K, V any] struct{ *archive }

// Write implements [sink.Target].
func (t target[K, V]) Write(ctx context.Context, b sink.Batch[K, V]) error {
	p := t.partition(b.Partition)
	folders := map[string][]any{}
	for _, r := range b.Records {
		next := &row[K, V]{ID: fmt.Sprintf("%s.%d", p.partition, r.Offset), Time: r.Time, Key: r.Key, Provisional: r.Provisional}
		if !r.Null {
			next.Value = &r.Value
		}
		folder := t.folderFor(r.Time)
		folders[folder] = append(folders[folder], next)
	}
	return p.write(ctx, b.From, b.To, folders)
}

// Only this many of an archive's partitions write a batch, or finish their files, at once. Between those steps a
// partition holds no records in memory, so memory doesn't grow with the number of partitions.
const (
	maxWriters   = 16
	maxFinishers = 2
)

// archive is the part of a target that does not depend on the types of the records.
type archive struct {
	settings fileformat.Settings
	format   fileformat.Format
	// layout is a checksum of the format and its columns.
	layout uint32
	store  store
	// invalid is the mistake in the arguments of [To]. If there is one, the app doesn't start.
	invalid            error
	writers, finishers *semaphore.Weighted

	mu         sync.Mutex
	partitions map[sink.Partition]*partition
}

func newArchive(location string, row reflect.Type, options []Option) *archive {
	a := &archive{
		settings:   fileformat.Settings{MaxBytes: 128 << 20, MaxAge: 10 * time.Minute, NewFormat: newJSONLines},
		writers:    semaphore.NewWeighted(maxWriters),
		finishers:  semaphore.NewWeighted(maxFinishers),
		partitions: map[sink.Partition]*partition{},
	}
	for _, o := range options {
		sealed.Open(&o)(&a.settings)
	}
	a.invalid = a.open(location, row)
	return a
}

// open chooses the format and the store. It doesn't access the location yet.
func (a *archive) open(location string, row reflect.Type) (err error) {
	if a.settings.MaxBytes <= 0 || a.settings.MaxAge <= 0 {
		return fmt.Errorf("MaxBytes is %d and MaxAge is %v: use positive values", a.settings.MaxBytes, a.settings.MaxAge)
	}
	a.format, err = a.settings.NewFormat(row)
	if err != nil {
		return err
	}
	a.layout = crc32.ChecksumIEEE([]byte(a.format.Extension() + a.format.Columns()))
	a.store, err = openStore(location, a.settings.MaxBytes)
	return err
}

// Validate is called by Topology.Build.
func (a *archive) Validate() error { return a.invalid }

// Interval tells the app how long to collect records for a batch.
func (a *archive) Interval() time.Duration {
	if a.invalid != nil {
		return 0
	}
	return min(a.store.interval(), a.settings.MaxAge)
}

// folderFor returns the folder for a record's event time, with a final slash, or "" for the archive's root.
func (a *archive) folderFor(t time.Time) string {
	if !a.settings.ByDate {
		return ""
	}
	return t.UTC().Format("date=2006-01-02/")
}

func (a *archive) partition(id sink.Partition) *partition {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.partitions[id] == nil {
		a.partitions[id] = &partition{archive: a, objects: objects{a.store, id.String()}}
	}
	return a.partitions[id]
}

// Position implements [sink.Target]. Since the app calls it regularly, it also finishes the files that are due.
func (a *archive) Position(ctx context.Context, id sink.Partition) (int64, error) {
	p := a.partition(id)
	current, err := p.finishIf(ctx, a.isDue)
	if err != nil || p.tidy.Load() {
		return current.position, err
	}
	err = errors.Join(p.sweep(ctx, current), a.finishFormer(ctx, id))
	p.tidy.Store(err == nil)
	return current.position, err
}

// isDue reports whether a checkpoint's files must be finished before the partition accepts more records.
func (a *archive) isDue(c checkpoint) bool {
	age := time.Since(time.UnixMilli(c.began)).Abs() // Abs, because the clock can jump back
	return c.size >= a.settings.MaxBytes || age >= a.settings.MaxAge || c.layout != a.layout
}

// finishFormer finishes any files that the partition left open under previous topic IDs. If a process was killed before
// a reset or a move, nothing else would ever finish them.
func (a *archive) finishFormer(ctx context.Context, id sink.Partition) error {
	ids, err := a.TopicIDs(ctx, id)
	if err != nil {
		return err
	}
	for _, other := range ids {
		if other == id.TopicID {
			continue
		}
		former := a.partition(sink.Partition{Topic: id.Topic, TopicID: other, Number: id.Number})
		if _, err := former.finishIf(ctx, func(checkpoint) bool { return true }); err != nil {
			return err
		}
	}
	return nil
}

// TopicIDs implements [sink.Lister].
func (a *archive) TopicIDs(ctx context.Context, p sink.Partition) (ids []string, err error) {
	names, err := a.store.partitions(ctx)
	for _, name := range names {
		rest, isTopic := strings.CutPrefix(name, p.Topic+".")
		if id, isNumber := strings.CutSuffix(rest, fmt.Sprint(".", p.Number)); isTopic && isNumber && !strings.Contains(id, ".") {
			ids = append(ids, id)
		}
	}
	return ids, err
}

// Close finishes the files. It gives up at the first failure, so that an outage doesn't delay the app's exit once for each
// partition. The next process will continue the remaining files. The target can be used again afterwards.
func (a *archive) Close() error {
	a.mu.Lock()
	partitions := slices.Collect(maps.Values(a.partitions))
	a.mu.Unlock()
	group, ctx := errgroup.WithContext(context.Background())
	group.SetLimit(maxFinishers)
	for _, p := range partitions {
		group.Go(func() error { return p.close(ctx) })
	}
	return group.Wait()
}
