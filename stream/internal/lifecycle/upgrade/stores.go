package upgrade

import (
	"context"
	"fmt"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/statekey"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/stream/internal/lifecycle/upgrade/rows"
)

// storeWork says from which old changelog one of the program's stores gets its rows.
type storeWork struct {
	Name       string `json:"name"`
	From       string `json:"from"`
	Partitions int32  `json:"partitions"`
	// Sources lists the topics that the old store's tasks read.
	Sources []string   `json:"sources,omitempty"`
	Rows    rows.Store `json:"rows"`
}

// convert passes one partition's new rows to write, and returns [rows.Converter.Clock].
func (s storeWork) convert(ctx context.Context, c *client.Client, old *oldPosition, partition int32, write func(rows.Row) error) (clock int64, err error) {
	task, err := old.task(s.Sources, partition)
	if err != nil {
		return 0, err
	}
	converter := rows.New(s.Rows, task, write)
	err = old.read(ctx, c, client.Partition{Topic: s.From, Partition: partition}, 0, func(r *plan.Record) error {
		key, ok := statekey.StoreKey([]byte{}, s.Rows.Kind, r.Key)
		if !ok {
			return rows.ErrLayout
		}
		return converter.Add(rows.Row{Key: key, Value: r.Value, Timestamp: r.Timestamp})
	})
	if err == nil {
		err = converter.Finish()
	}
	return converter.Clock(), err
}

func (c *conversion) copyStores(ctx context.Context) error {
	for _, s := range c.Stores {
		for partition := range s.Partitions {
			write := func(r rows.Row) error {
				if r.InIndex {
					return c.writeRow(ctx, s.Name+plan.IndexSuffix, partition, r)
				}
				return c.writeRow(ctx, s.Name, partition, r)
			}
			if _, err := s.convert(ctx, c.Client, c.Old, partition, write); err != nil {
				return fmt.Errorf("store %q: %w", s.Name, err)
			}
			// The next partition may be read for longer than a transaction can stay open, before anything is written.
			if err := c.op.Out.Commit(ctx); err != nil {
				return err
			}
		}
	}
	return nil
}

// writeRow appends a row to the changelog that a store has after the conversion.
func (c *conversion) writeRow(ctx context.Context, store string, partition int32, r rows.Row) error {
	s := c.manifest.Store(store)
	if s == nil {
		return fmt.Errorf("the plan has no store %.100q", store)
	}
	kind := kindOf(s)
	key, ok := statekey.ChangelogKey([]byte{}, kind, r.Key)
	if !ok {
		return rows.ErrLayout
	}
	if r.Timestamp == 0 && kind == state.KeyValue { // in a store with windows, the timestamp of a clock row says what has expired
		r.Timestamp = time.Now().UnixMilli()
	}
	return c.op.Out.Copy(ctx, client.Partition{Topic: s.Changelog, Partition: partition}, &plan.Record{Key: key, Value: r.Value, Timestamp: r.Timestamp})
}
