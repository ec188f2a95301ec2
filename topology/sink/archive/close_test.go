package archive

import (
	"context"
	"errors"
	"io"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/leatlog/leat/internal/bucket"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/topology/sink"
)

// remoteBucket calls request before each upload, download, listing and move, and fails if request does.
type remoteBucket struct {
	fakeBucket
	request func(context.Context) error
}

func newRemoteTarget(dir string, request func(context.Context) error, options ...Option) target[string, int64] {
	to := newTarget(dir, options...)
	to.store = objectStore{remoteBucket{fakeBucket{bucket.Directory(dir)}, request}}
	return to
}

func (b remoteBucket) Create(ctx context.Context, name string, content *io.SectionReader) error {
	if err := b.request(ctx); err != nil {
		return err
	}
	return b.fakeBucket.Create(ctx, name, content)
}

func (b remoteBucket) ReadAll(ctx context.Context, name string) ([]byte, error) {
	if err := b.request(ctx); err != nil {
		return nil, err
	}
	return b.fakeBucket.ReadAll(ctx, name)
}

func (b remoteBucket) List(ctx context.Context, folder, after string) ([]bucket.Object, error) {
	if err := b.request(ctx); err != nil {
		return nil, err
	}
	return b.fakeBucket.List(ctx, folder, after)
}

func (b remoteBucket) Move(ctx context.Context, from, to string) error {
	if err := b.request(ctx); err != nil {
		return err
	}
	return b.fakeBucket.Move(ctx, from, to)
}

// Each request takes a second. Close must neither send them one by one, nor give up while the bucket answers.
func TestCloseFinishesManyDates(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const dates = 160
		dir := t.TempDir()
		to := newRemoteTarget(dir, func(context.Context) error { time.Sleep(time.Second); return nil }, ByDate())
		b := numbers(0, dates)
		for i := range b.Records {
			b.Records[i].Time = time.Unix(int64(i)*86400, 0)
		}
		must(t, to.Write(t.Context(), b))
		began := time.Now()
		must(t, to.Close())
		files, _ := filepath.Glob(filepath.Join(dir, "date=*", "*"))
		if took := time.Since(began); len(files) != dates || took > 30*time.Second {
			t.Errorf("Close has finished %d files in %v", len(files), took)
		}
	})
}

// The bucket falls silent at each of the requests of Close.
func TestCloseGivesUpOnSilence(t *testing.T) {
	for answers := range int64(6) {
		synctest.Test(t, func(t *testing.T) {
			dir := t.TempDir()
			var left atomic.Int64
			left.Store(100)
			to := newRemoteTarget(dir, func(ctx context.Context) error {
				if left.Add(-1) >= 0 {
					return nil
				}
				select {
				case <-ctx.Done():
				case <-time.After(95 * time.Second):
				}
				return context.DeadlineExceeded
			})
			must(t, to.Write(t.Context(), numbers(0, 6)))
			left.Store(answers)
			began := time.Now()
			err := to.Close()
			if took := time.Since(began); err == nil || !strings.Contains(err.Error(), "when it starts again") || took > 16*time.Second {
				t.Errorf("after %d answers and %v, Close returns %v", answers, took, err)
			}
			time.Sleep(time.Hour) // let the abandoned requests time out
			must(t, process(t.Context(), newRemoteTarget(dir, func(context.Context) error { return nil }), 1))
			if got := valuesIn(t, take(t, dir)); !slices.Equal(got, allNumbers) {
				t.Errorf("after %d answers and a restart, the files have %v", answers, got)
			}
		})
	}
}

// A file system can hang for ever, and then ignores every cancellation.
func TestCallsEndWithTheirContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mounted := make(chan struct{})
		to := newRemoteTarget(t.TempDir(), func(context.Context) error { <-mounted; return errors.New("stale file handle") })
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if _, err := to.Position(ctx, first); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("Position returns %v", err)
		}
		if err := to.Write(ctx, numbers(0, 1)); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("Write returns %v", err)
		}
		close(mounted)
	})
}

// heapBytes returns the size of the live objects.
func heapBytes() int64 {
	runtime.GC()
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return int64(stats.HeapAlloc)
}

// 200 partitions have unfinished files of 128 KiB each, or 25 MiB in total. Then they all write at once to a slow bucket.
func TestMemoryIsBoundedWithManyPartitions(t *testing.T) {
	slow.Extra(t)
	synctest.Test(t, func(t *testing.T) {
		const partitions, limit = 200, 16 << 20
		var delay atomic.Int64
		to := newRemoteTarget(t.TempDir(), func(context.Context) error { time.Sleep(time.Duration(delay.Load())); return nil })
		write := func(number int32, offset int64, key string) {
			b := numbers(offset, offset+1)
			b.Partition = sink.Partition{Topic: "t", Number: number}
			b.Records[0].Key = key
			if err := to.Write(t.Context(), b); err != nil {
				t.Error(err)
			}
		}
		before := heapBytes()
		for number := range int32(partitions) {
			write(number, 0, strings.Repeat("k", 128<<10))
		}
		delay.Store(int64(time.Second))
		var writers sync.WaitGroup
		for number := range int32(partitions) {
			writers.Go(func() { write(number, 1, "k") })
		}
		time.Sleep(2500 * time.Millisecond) // the first writers have read their chunks, and are uploading the next ones
		if used := heapBytes() - before; used > limit {
			t.Errorf("the archive holds %d bytes", used)
		}
		writers.Wait()
	})
}
