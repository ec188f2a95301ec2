package sinks

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
)

// retention is the least time for which delivered records stay in their topic. A target can lose its last
// transactions, for example in a failover, and then needs them again.
const retention = 10 * time.Minute

// trim deletes the records whose retention has passed. Call it only when the target has just confirmed its position.
func (w *writer) trim(ctx context.Context) {
	now := w.cfg.Now()
	if w.committed == w.trimmed || now.Before(w.trimAt) {
		return
	}
	w.trimAt = now.Add(retention)
	if err := w.trimToNote(ctx, now); err != nil && ctx.Err() == nil {
		w.log.Warn().Err(err).Msg("could not delete delivered records, so the sink's topic will keep growing")
	}
}

// trimToNote deletes the records that a note in the plan topic shows to have been delivered long enough ago, and then
// replaces the note. The note outlives the writer, so the partition is trimmed however often it changes its owner.
func (w *writer) trimToNote(ctx context.Context, now time.Time) error {
	ctx, cancel := context.WithTimeout(ctx, measureTimeout)
	defer cancel()
	key := fmt.Sprintf("%s/delivered/%s", w.cfg.App, w.partition)
	note, err := plantopic.LastNote(ctx, w.cfg.Client, w.cfg.App, key)
	var delivered checkpoint.SinkPosition
	if err == nil && note.Value != "" {
		err = json.Unmarshal([]byte(note.Value), &delivered)
	}
	if err == nil && delivered.ID == w.id.TopicID {
		if now.Sub(note.Time).Abs() < retention {
			w.trimAt = note.Time.Add(retention)
			return nil
		}
		err = w.deleteBefore(ctx, min(delivered.Offset, w.committed))
	}
	if err != nil {
		return err
	}
	value, _ := json.Marshal(checkpoint.SinkPosition{ID: w.id.TopicID, Offset: w.committed}) // encoding this type can't fail
	return plantopic.Write(ctx, w.cfg.Client, w.cfg.App, key, value, now)
}

// deleteBefore deletes the records before an offset. The request identifies the topic only by name, so deleteBefore first
// checks that it hasn't been recreated.
func (w *writer) deleteBefore(ctx context.Context, offset int64) error {
	current, err := w.cfg.IDs.ID(ctx, w.id.Topic)
	if err != nil || current.Topic != w.topic {
		return err
	}
	if err := w.forgetRetries(ctx, offset); err != nil {
		return err
	}
	w.trimmed = offset
	return w.cfg.Client.DeleteRecords(ctx, map[client.Partition]int64{w.partition: offset})
}
