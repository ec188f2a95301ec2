// Package jsonl writes a stream or table to files in the JSON Lines format. Each record is written exactly once, even if the
// app crashes. Pass [Dir] to ToSink:
//
//	orders.ToSink("archive", jsonl.Dir[string, Order]("archive", jsonl.MaxAge(time.Hour)))
//
// A file appears in the directory only when it is complete, so other programs can safely pick it up.
package jsonl

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/leatlog/leat/topology/sink"
)

// Option configures [Dir].
type Option func(*limits)

// limits say when a file is complete.
type limits struct {
	bytes int64
	age   time.Duration
}

// MaxBytes completes a file as soon as a line brings it to at least n bytes. The default is 128 MiB.
func MaxBytes(n int64) Option { return func(l *limits) { l.bytes = n } }

// MaxAge completes a file once d has passed since its first line was written, even if no more records arrive. The app
// checks the age about once a second. The default is one minute.
func MaxAge(d time.Duration) Option { return func(l *limits) { l.age = d } }

// Dir returns a target that writes *.jsonl files to a directory. All of the app's processes must share the directory.
// Each record ends up in exactly one file, even after a crash. A line looks like this:
//
//	{"id":"shop-orders-sink.Zl0xJ6nKQ0Sx1uV9c2b7Aw.0.17","time":"2026-01-02T15:04:05Z","key":"anna","value":{"total":3}}
//
// A provisional result also has "provisional":true. See [sink.Record].
//
// Each partition has its own files, whose names sort in record order. A file appears only once it is complete: when
// it reaches [MaxBytes] or [MaxAge], or when the app stops. It never changes after that, so other programs can move
// or delete it. They must not touch the .open subdirectory, which holds the incomplete files and the positions.
func Dir[K, V any](path string, options ...Option) sink.Target[K, V] {
	d := &dir{path: path, limits: limits{bytes: 128 << 20, age: time.Minute}, partitions: map[sink.Partition]*partition{}}
	for _, option := range options {
		option(&d.limits)
	}
	return target[K, V]{d}
}

// dir is the part of a target that does not depend on the types of the records.
type dir struct {
	path   string
	limits limits

	mu         sync.Mutex
	partitions map[sink.Partition]*partition
}

func (d *dir) partition(id sink.Partition) *partition {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.partitions[id] == nil {
		d.partitions[id] = newPartition(d.path, id.String(), d.limits)
	}
	return d.partitions[id]
}

// Validate is called by Topology.Build.
func (d *dir) Validate() error {
	if d.limits.bytes <= 0 || d.limits.age <= 0 {
		return fmt.Errorf("jsonl: MaxBytes is %d and MaxAge is %v: use positive values", d.limits.bytes, d.limits.age)
	}
	return nil
}

// Position implements [sink.Target].
func (d *dir) Position(ctx context.Context, id sink.Partition) (int64, error) {
	if err := d.completeFormer(ctx, id); err != nil {
		return 0, err
	}
	return d.partition(id).position(time.Now())
}

// completeFormer completes any files that the partition left open under previous topic IDs. If a process was killed
// before a reset or a move, nothing else would ever finish its file. The check runs once per partition.
func (d *dir) completeFormer(ctx context.Context, id sink.Partition) error {
	p := d.partition(id)
	if p.followsFormer.Load() {
		return nil
	}
	ids, err := d.TopicIDs(ctx, id)
	for _, other := range ids {
		former := sink.Partition{Topic: id.Topic, TopicID: other, Number: id.Number}
		if other != id.TopicID && err == nil {
			err = d.partition(former).complete()
		}
	}
	p.followsFormer.Store(err == nil)
	return err
}

// TopicIDs implements [sink.Lister].
func (d *dir) TopicIDs(_ context.Context, p sink.Partition) (ids []string, err error) {
	entries, err := os.ReadDir(filepath.Join(d.path, privateDir))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	for _, e := range entries {
		rest, isTopic := strings.CutPrefix(e.Name(), p.Topic+".")
		if id, isNumber := strings.CutSuffix(rest, fmt.Sprint(".", p.Number)); isTopic && isNumber && !strings.Contains(id, ".") {
			ids = append(ids, id)
		}
	}
	return ids, err
}

// Close completes the files. The target can be used again afterwards.
func (d *dir) Close() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	var failed []error
	for _, p := range d.partitions {
		failed = append(failed, p.close())
	}
	return errors.Join(failed...)
}

type target[K, V any] struct{ *dir }

type line[K, V any] struct {
	ID          string    `json:"id"`
	Time        time.Time `json:"time"`
	Key         K         `json:"key"`
	Value       *V        `json:"value"`
	Provisional bool      `json:"provisional,omitempty"`
}

// Write implements [sink.Target].
func (t target[K, V]) Write(_ context.Context, b sink.Batch[K, V]) error {
	var text bytes.Buffer
	var ends []lineEnd
	e := json.NewEncoder(&text)
	name := b.Partition.String()
	for _, r := range b.Records {
		l := line[K, V]{ID: fmt.Sprintf("%s.%d", name, r.Offset), Time: r.Time, Key: r.Key, Provisional: r.Provisional}
		if !r.Null {
			l.Value = &r.Value
		}
		if err := e.Encode(l); err != nil {
			return fmt.Errorf("%w: %w", sink.ErrRejected, err)
		}
		ends = append(ends, lineEnd{byte: text.Len(), position: r.Offset + 1})
	}
	return t.partition(b.Partition).write(b.From, b.To, text.Bytes(), ends, time.Now())
}
