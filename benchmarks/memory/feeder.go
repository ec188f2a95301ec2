package main

import (
	"context"
	"math/rand/v2"
	"strconv"
	"time"

	"github.com/leatlog/leat/stream"
)

const (
	// backlog is how many unread records each input should hold to keep the app busy.
	backlog = 500_000
	// feedBatch is the number of records that are written at once.
	feedBatch = 50_000
)

// feeder writes a load test's input. All inputs use the same keys, and values are about 50% compressible.
type feeder struct {
	cluster *cluster
	load    load
	writers []*stream.Writer[string, string]
	random  *rand.Rand
	written int // records written to each input topic
	trimmed time.Time
}

func newFeeder(c *cluster, l load) (*feeder, error) {
	f := &feeder{cluster: c, load: l, random: rand.New(rand.NewPCG(1, 1)), trimmed: time.Now()}
	for _, topic := range l.inputs {
		w, err := stream.NewWriter(stream.Config{Bootstrap: []string{c.broker.Addr()}}, topic)
		if err != nil {
			f.close()
			return nil, err
		}
		f.writers = append(f.writers, w)
	}
	return f, nil
}

func (f *feeder) close() {
	for _, w := range f.writers {
		w.Close()
	}
}

// writeUpTo writes until each input topic has received the given number of records.
func (f *feeder) writeUpTo(records int) error {
	// The feeder shares the CPU with the app, so it saves work by slicing a batch's values out of one string.
	for step := f.load.valueBytes / 10; f.written < records; {
		batch := make([]*record, min(feedBatch, records-f.written))
		text := f.text(len(batch)*step + f.load.valueBytes)
		for i := range batch {
			n, at := f.written+i, f.random.IntN(len(batch)*step)
			batch[i] = &record{Key: f.key(n), Value: text[at:][:f.load.valueBytes], Time: time.UnixMilli(start + int64(n/10))}
		}
		for _, w := range f.writers {
			if err := w.WriteRecords(context.Background(), batch...); err != nil {
				return err
			}
		}
		f.written += len(batch)
	}
	return nil
}

func (f *feeder) text(size int) string {
	var text []byte
	for len(text) < size {
		text = strconv.AppendUint(append(text, `,"measurement":`...), f.random.Uint64(), 36)
	}
	return string(text)
}

// key returns the key of record n.
func (f *feeder) key(n int) string {
	if f.load.keys > 0 && n >= f.load.keys {
		n = f.random.IntN(f.load.keys)
	}
	return strconv.FormatUint(uint64(n)*0x9e3779b97f4a7c15, 36) // spreads the keys
}

// refill writes enough input to stay a full backlog ahead of the app's committed records. From time to time, it
// deletes the committed input to save disk space.
func (f *feeder) refill(committed int) error {
	if err := f.writeUpTo(committed + backlog); err != nil || time.Since(f.trimmed) < 10*time.Second {
		return err
	}
	offsets, _, err := f.cluster.committed()
	f.trimmed = time.Now()
	if err != nil || len(offsets) == 0 {
		return err
	}
	return f.cluster.admin.DeleteRecords(context.Background(), offsets)
}
