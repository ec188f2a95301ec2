package redrive

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/lifecycle/deploy"
)

// A store that catches up in a rollback can lack records that the undone version has processed, see redriven.go in package
// deploy. Those records return in three steps:
//
//  1. The rebuild's tasks write their dead letters to the topic [plan.RebuildLetters]. Nobody sees them there, so an abandoned
//     rollback has no effect.
//  2. While the app is held, [KeepMissed] adds the letters that the undone version has redriven.
//  3. After the cutover, [AfterRollback] redrives that topic, for only the stores that have caught up. Each record then either
//     reaches those stores, or becomes an ordinary dead letter.

// KeepMissed copies the missed letters to a rebuild's topic. It is safe to repeat, because a redrive skips the extra copies.
func KeepMissed(ctx context.Context, c *client.Client, missed deploy.MissedRedrives, topic string) error {
	producer, err := c.NewProducer(ctx, client.ProducerConfig{})
	if err != nil {
		return err
	}
	defer producer.Close()
	to, err := producer.Topic(ctx, topic)
	if err != nil {
		return err
	}
	for _, name := range slices.Sorted(maps.Keys(missed.Until)) {
		for partition, until := range missed.Until[name] {
			p := client.Partition{Topic: name, Partition: int32(partition)}
			err := c.ReadRange(ctx, p, missed.From.At(name, p.Partition), until, true, func(r *plan.Record) error {
				_, about := plan.SplitDeadLetter(r.Headers)
				if letter, err := plan.ParseLetter(about); err != nil || !missed.Includes(letter) {
					return nil // if the headers are damaged, the app has given the letter back
				}
				id := plan.Header{Key: plan.HeaderID, Value: fmt.Append(nil, p, "@", r.Offset)}
				return to.Append(0, r.Timestamp, r.Key, r.Value, append(slices.Clip(r.Headers), id))
			})
			if err != nil {
				return err
			}
		}
	}
	return producer.Flush(ctx)
}

// Adopted describes a rollback's rebuild after the cutover.
type Adopted struct {
	plan.Rollback
	// RebuildApp is the rebuild's app ID, and DeadLetters lists the app's dead-letter topics.
	RebuildApp  string
	DeadLetters []string
}

// AfterRollback redrives a rebuild's topic, which is o.Topic. It returns the number of records. Like [Run], it continues where an
// earlier call has stopped.
func AfterRollback(ctx context.Context, c *client.Client, o Options, a Adopted) (int64, error) {
	r := newRedrive(c, o)
	if isDone, err := r.isDone(ctx); isDone || err != nil {
		return 0, err
	}
	if err := r.openProducer(ctx); err != nil {
		return 0, err
	}
	defer r.producer.Close()
	if _, err := r.isDone(ctx); err != nil { // read the progress again, now that no other process can change it
		return 0, err
	}
	shared, err := r.share(ctx, a)
	if err != nil {
		return 0, err
	}
	err = r.takeAll(ctx, func(letter *plan.Record) (keeps bool) { return a.convert(o.App, shared, letter) })
	return r.report.Redriven + r.report.Expired, err
}

// isDone reads the progress, and reports whether it covers the whole topic, which must have one partition.
func (r *redrive) isDone(ctx context.Context) (bool, error) {
	topic, partitions, err := partitionsOf(ctx, r.client, r.report.Topic)
	if errors.Is(err, client.ErrUnknownTopic) {
		return true, nil
	}
	if err != nil {
		return false, err
	}
	end, err := r.client.ListOffset(ctx, partitions[0], client.LatestOffset)
	if err != nil || end == 0 {
		return true, err
	}
	err = r.readProgress(ctx, topic.ID)
	return slices.Equal(r.redriven.Offsets, []int64{end}), err
}

// convert turns a letter in the rebuild's topic into one of the app's. It returns false if the letter isn't needed.
func (a Adopted) convert(app string, shared fingerprints, record *plan.Record) (keeps bool) {
	own, about := plan.SplitDeadLetter(record.Headers)
	letter, err := plan.ParseLetter(about)
	if _, _, canRedrive := plan.RouteOf(about); err != nil || !canRedrive {
		return false // the verification has counted the record as lost
	}
	if isFromRebuild(about) {
		if shared[fingerprintOf(record, about)] {
			return false
		}
		letter.FailedIn = []int64{a.Generation}
		added := append(a.withAppTopics(app, record.Headers[len(own):]), plan.Header{Key: plan.HeaderApp, Value: []byte(app)})
		record.Headers = slices.Concat(own, added)
	}
	letter.OnlyFor = append(letter.OnlyFor, a.Generation)
	record.Headers = plan.WithLetter(record.Headers, letter)
	return true
}

// isFromRebuild tells the letters of the rebuild's tasks from those that [KeepMissed] has copied.
func isFromRebuild(about map[string][]byte) bool { return about[plan.HeaderApp] == nil }

// withAppTopics returns a copy of some headers that names the app's repartition topics instead of the rebuild's.
func (a Adopted) withAppTopics(app string, headers []plan.Header) []plan.Header {
	headers = slices.Clone(headers)
	for i, h := range headers {
		rest, isInternal := bytes.CutPrefix(h.Value, []byte(a.RebuildApp))
		if isInternal && (h.Key == plan.HeaderTopic || h.Key == plan.HeaderVia) {
			headers[i].Value = append([]byte(app), rest...)
		}
	}
	return headers
}
