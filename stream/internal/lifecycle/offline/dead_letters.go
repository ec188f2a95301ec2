package offline

import (
	"context"
	"encoding/json"
	"maps"
	"slices"
	"strconv"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
)

// A reset discards the dead letters whose records the app will read again. Each of those records then either succeeds or
// causes a new letter, so a redrive of the old letter would count it twice.
//
// Redrive progress is just an offset. So a reset moves it to the topic's end, and appends the letters that must keep waiting.

// Fate is what a reset does with a waiting dead letter.
type Fate string

// The fates. A letter from behind a repartition doesn't name its input record. So if only a part of the input is read
// again, nobody knows whether that record is in that part.
const (
	// Discard is for a record that is sure to be read again.
	Discard Fate = "discard"
	// Keep is for a record that won't be read again, or that can at worst be repeated in an output, like all others.
	Keep Fate = "keep"
	// Expire is for a record that a store might count twice. Its letter keeps waiting, but can't be redriven.
	Expire Fate = "expire"
)

func (r Rewind) fateOf(about map[string][]byte) Fate {
	source, partition, _ := plan.RouteOf(about)
	fate, isRewound := r.Sources[source]
	starts := r.Offsets[string(about[plan.HeaderTopic])]
	offset, err := strconv.ParseInt(string(about[plan.HeaderOffset]), 10, 64)
	namesInput := err == nil && int(partition) < len(starts)
	switch {
	case !isRewound:
		return Keep
	case !namesInput:
		return fate
	case offset >= starts[partition].Offset:
		return Discard
	}
	return Keep
}

// discardRepeatedLetters returns the notes with the new redrive progress, by key. The caller must write them in the same
// transaction.
func (op *Operation) discardRepeatedLetters(ctx context.Context, rewind Rewind) (map[string][]byte, error) {
	before, err := plantopic.ReadRedriven(ctx, op.app.Client, op.app.ID)
	names := slices.Concat(rewind.DeadLetters, slices.Collect(maps.Keys(before)))
	if err != nil || len(names) == 0 {
		return nil, err
	}
	topics, err := op.app.Client.Topics(ctx, slices.Compact(slices.Sorted(slices.Values(names)))...)
	if err != nil {
		return nil, err
	}
	notes := map[string][]byte{}
	for name, topic := range topics {
		sift := func(p client.Partition, from, end int64) (int64, error) {
			return op.siftLetters(ctx, rewind, p, from, end)
		}
		notes[plantopic.RedrivenKey(op.app.ID, name)], err = MoveRedrives(ctx, op.app.Client, topic, before[name], sift)
		if err != nil {
			return nil, err
		}
	}
	return notes, nil
}

// MoveRedrives returns the successor of a note with a topic's redrive progress. It calls move with the offsets between which a
// partition's letters are waiting, and move returns where they will begin.
func MoveRedrives(ctx context.Context, c *client.Client, topic *client.Topic, note string, move func(p client.Partition, from, end int64) (int64, error)) ([]byte, error) {
	offsets, err := plantopic.DecodeRedriven(note, topic.Name, topic.ID, len(topic.Partitions))
	if err != nil {
		return nil, err
	}
	ends, err := c.ListOffsets(ctx, topic.All(), client.LatestOffset, false)
	if err != nil {
		return nil, err
	}
	for p, end := range ends {
		offsets[p.Partition], err = move(p, offsets[p.Partition], end)
		if err != nil {
			return nil, err
		}
	}
	return json.Marshal(plantopic.Beginning{ID: plantopic.TopicID(topic.ID), Offsets: offsets})
}

// siftLetters applies the fates to one partition's letters, and returns the new offset of its first waiting letter.
func (op *Operation) siftLetters(ctx context.Context, rewind Rewind, p client.Partition, firstWaiting, end int64) (int64, error) {
	eachWaiting := func(each func(*plan.Record, Fate) error) error {
		return op.app.Client.ReadCommitted(ctx, p, firstWaiting, end, func(letter *plan.Record) error {
			_, about := plan.SplitDeadLetter(letter.Headers)
			if string(about[plan.HeaderApp]) != op.app.ID {
				return nil
			}
			return each(letter, rewind.fateOf(about))
		})
	}
	counts := map[Fate]int{}
	err := eachWaiting(func(_ *plan.Record, fate Fate) error {
		counts[fate]++
		return nil
	})
	if err != nil || counts[Discard]+counts[Expire] == 0 {
		return firstWaiting, err
	}
	op.app.Log.Warn().Stringer("partition", p).Int("discarded", counts[Discard]).Int("expired", counts[Expire]).
		Msg("some dead letters can no longer be redriven, because the app will read their input again")
	return end, eachWaiting(func(letter *plan.Record, fate Fate) error {
		if fate == Discard {
			return nil
		}
		again := *letter
		if fate == Expire {
			again.Headers = append(slices.Clip(letter.Headers), plan.Header{Key: plan.HeaderExpired, Value: []byte("true")})
		}
		return op.Out.AppendLetter(ctx, p, &again)
	})
}

// AppendLetter writes a dead letter again, so that it keeps waiting after the redrive progress has passed the original.
func (w *Writer) AppendLetter(ctx context.Context, p client.Partition, letter *plan.Record) error {
	again := *letter // drop the ID, or a redrive would skip the letter as a duplicate
	again.Headers = slices.DeleteFunc(slices.Clone(letter.Headers), func(h plan.Header) bool { return h.Key == plan.HeaderID })
	return w.Write(ctx, p.Topic, &again, again.Value, p.Partition)
}
