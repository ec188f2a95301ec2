package eventlog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/entityinfo"
	"github.com/leatlog/leat/internal/plan/statekey"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/stream/internal/entity/catalog"
	"github.com/leatlog/leat/stream/internal/lifecycle/offline"
)

// This file has the parts of an export and an import that apply if the events topic is lost. See package rescue.

// listedKeys limits how many keys an error names. The log has all of them.
const listedKeys = 10

// CheckComplete returns an error that describes what is missing if a lost topic is recreated from rescued events.
// rescued holds each key's last version before its first gap. newest holds the highest versions seen, and may be nil.
func (l *Log) CheckComplete(ctx context.Context, rescued, newest map[string]int64) error {
	app, err := l.Owner(ctx)
	if err != nil {
		return err
	}
	known, knownErr := catalog.KnownVersions(ctx, l.Client, l.Entity.Name, app)
	written, writtenErr := catalog.WrittenPartitions(ctx, l.Client, l.Entity.Name, app)
	ofEvents, eventsErr := catalog.DamageIfEverWritten(ctx, l.Client, l.topic())
	ofSnapshots, snapshotsErr := catalog.DamageIfEverWritten(ctx, l.Client, catalog.StatesTopic(l.Entity.Name, app))
	if err := cmp.Or(knownErr, writtenErr, eventsErr, snapshotsErr); err != nil {
		return fmt.Errorf("it is unknown whether events are missing: %w", err)
	}
	hasSnapshots := len(known) > 0
	for key, version := range newest {
		if version > rescued[key] {
			known[key] = max(known[key], version)
		}
	}
	count, err := l.partitionCount(ctx)
	if err != nil {
		return err
	}
	var short []string
	for _, key := range slices.Sorted(maps.Keys(known)) {
		if known[key] > rescued[key] {
			l.Logger.Warn().Str("key", key).Int64("from", rescued[key]+1).Int64("to", known[key]).Msg("events of a key are missing")
			short = append(short, fmt.Sprintf("%.100q has %d of %d", key, rescued[key], known[key]))
		}
	}
	var missing []string
	if len(short) > 0 {
		missing = append(missing, fmt.Sprintf("events of %d keys are missing (%s)", len(short), strings.Join(short[:min(len(short), listedKeys)], ", ")))
	}
	for key := range known {
		written[client.PartitionOf([]byte(key), count)] = true
	}
	if len(written) == 0 { // without any evidence, every partition may have had events
		for p := range count {
			written[p] = true
		}
	}
	for key, version := range rescued {
		if version > 0 {
			delete(written, client.PartitionOf([]byte(key), count))
		}
	}
	if len(written) > 0 {
		missing = append(missing, fmt.Sprintf("there are no events of partitions %v", slices.Sorted(maps.Keys(written))))
	}
	// What remains of a cut topic may look complete, although whole keys are gone. Only intact snapshots would name them.
	if ofEvents == catalog.Truncated && ofSnapshots != "" {
		missing = append(missing, "the snapshots are lost too, so whole keys may be missing unless you have exported an up-to-date state directory")
	}
	if len(missing) > 0 {
		return errors.New(strings.Join(missing, ", and "))
	}
	if !hasSnapshots {
		l.Logger.Warn().Str("entity", l.Entity.Name).Msg("the entity's snapshots are gone too, so it is unknown whether each key's latest events were rescued")
	}
	return nil
}

// Owner returns the app that runs the entity, or "" if it is unknown.
func (l *Log) Owner(ctx context.Context) (string, error) {
	last, err := catalog.Read(ctx, l.Client, l.Entity.Name)
	return cmp.Or(last.App, l.App), err
}

// partitionCount returns the partition count for a new events topic. After a rescale, it may differ from the program's.
func (l *Log) partitionCount(ctx context.Context) (int32, error) {
	names := []string{entityinfo.Commands.Of(l.Entity.Name)}
	for _, part := range entityinfo.Memory {
		names = append(names, part.Of(l.Entity.Name))
	}
	if l.App != "" {
		names = append(names, catalog.StatesTopic(l.Entity.Name, l.App))
	}
	for _, name := range names {
		found, err := l.Client.Topics(ctx, name)
		if err != nil {
			return 0, err
		}
		if found[name] != nil {
			return int32(len(found[name].Partitions)), nil
		}
	}
	return l.Partitions, nil
}

// checkRescued validates a file that will replace a lost topic. The file may consist of several overlapping exports in
// any order, so its events are checked by time. Events that follow a gap are left out.
func (im *importing) checkRescued(ctx context.Context, lines io.ReadSeeker) error {
	inFile := map[uint64]bool{}
	if err := im.eachLine(ctx, lines, im.checkNote, func(e entityinfo.EncodedEvent) error {
		inFile[maphash.Bytes(im.seed, e.JSON)] = true
		return nil
	}); err != nil {
		return err
	}
	if err := im.checkRemainder(ctx, inFile); err != nil {
		return err
	}
	rescued := map[string]int64{}
	afterGap := 0
	skipNote := func(context.Context, note) error { return nil }
	if err := im.eachLineByTime(ctx, lines, skipNote, func(e entityinfo.EncodedEvent) error {
		if e.Version > rescued[e.Key]+1 {
			afterGap++
			return nil
		}
		rescued[e.Key] = max(rescued[e.Key], e.Version)
		return im.checkEvent(e)
	}); err != nil {
		return err
	}

	missing := errors.Join(im.CheckComplete(ctx, rescued, nil), im.checkPendingTopic(ctx))
	if afterGap > 0 {
		missing = errors.Join(missing, fmt.Errorf("%d events follow a missing event of their key, and will remain only in the file", afterGap))
	}
	if missing == nil || ctx.Err() != nil {
		return ctx.Err()
	}
	if !im.AcceptLoss {
		return fmt.Errorf("%w: if other processes, state directories or backups have missing events, export those too and join the files; "+
			"otherwise import with --accept-lost-records (Config.AcceptLostRecords), and then reset the app", missing)
	}
	im.Logger.Warn().Err(missing).Msg("importing an incomplete history: keep the file, and reset the app before you start it")
	return nil
}

// checkRemainder returns an error if a truncated or replaced topic, which the import will delete, has an event that the
// file lacks.
func (im *importing) checkRemainder(ctx context.Context, inFile map[uint64]bool) error {
	return im.EachRemaining(ctx, func(r *plan.Record) error {
		if inFile[im.sum(im.seed, r.Value)] {
			return nil
		}
		return fmt.Errorf("the import must replace topic %s, which has events of key %.100q that the file lacks: export again, and join the files; "+
			"or, if you have left those events out on purpose, delete the topic first", im.topic(), r.Key)
	})
}

// checkLosses makes the operator accept all losses together. They include the entity's other topics, because the import
// will clear their IDs from the catalog.
func (im *importing) checkLosses(ctx context.Context) error {
	stores, err := catalog.LostStores(ctx, im.Client, im.Entity.Name)
	if stores != "" {
		im.losses = append(im.losses, stores)
	}
	if err != nil || len(im.losses) == 0 {
		return err
	}
	slices.Sort(im.losses)
	lost := strings.Join(slices.Compact(im.losses), "; ")
	if !im.AcceptLoss {
		return fmt.Errorf("%s: see docs/operations/lost-topics.md for how to limit the damage, "+
			"and import with --accept-lost-records (Config.AcceptLostRecords)", lost)
	}
	im.Logger.Warn().Str("loss", lost).Msg("continuing because lost records are accepted")
	return nil
}

// checkPendingTopic returns an error if the entity's pending work was deleted along with its events.
func (l *Log) checkPendingTopic(ctx context.Context) error {
	topics, err := l.Client.Topics(ctx, l.pendingTopic())
	if err != nil || topics[l.pendingTopic()] != nil {
		return err
	}
	return errPendingLost
}

var errPendingLost = fmt.Errorf("the entity's %s topic is gone too, so any pending timeouts, calls and parked messages are lost", entityinfo.Pending)

// EachRemaining calls each for every event in the topic, which need not exist.
func (l *Log) EachRemaining(ctx context.Context, each func(*plan.Record) error) error {
	return l.Client.EachPartition(ctx, l.topic(), func(p client.Partition) error { return l.Each(ctx, p, each) })
}

// deleteRemainder deletes what is left of a lost topic. Adding to it would put old events after newer ones.
//
// It first records the loss in the catalog, because the remainder may be the only evidence. It returns that entry.
func (l *Log) deleteRemainder(ctx context.Context, last catalog.Entry) (catalog.Entry, error) {
	if _, err := offline.CreateTopic(ctx, l.Client, catalog.Topic(l.Entity.Name, cmp.Or(l.Replication, -1))); err != nil {
		return last, err
	}
	l.Client.ExpectTopics()
	now, err := catalog.EventsOf(l.Entity.Name).Identify(ctx, l.Client)
	if err != nil {
		return last, err
	}
	next := last
	next.Identity = catalog.Identity{TopicID: catalog.NoTopic, CatalogID: now.CatalogID}
	next, err = catalog.Replace(ctx, l.Client, l.Entity.Name, last, next)
	if err != nil || now.TopicID == "" {
		return next, err
	}
	return next, offline.DeleteTopics(ctx, l.Client, l.topic())
}

// sum returns a checksum of an event that an export and an import don't change.
func (l *Log) sum(seed maphash.Seed, event []byte) uint64 {
	if e, err := l.Entity.Code.Normalize(event); err == nil { // an invalid event is compared as it is
		event = e.JSON
	}
	return maphash.Bytes(seed, event)
}

// EachLacking calls each for the events in a local store that the topic doesn't have.
func (l *Log) EachLacking(ctx context.Context, store state.Reader, each func(event []byte) error) error {
	topics, err := l.Client.Topics(ctx, l.topic())
	if err != nil {
		return err
	}
	topic := topics[l.topic()]
	if topic == nil {
		return EachStored(store, each)
	}
	seed := maphash.MakeSeed()
	lacking := map[uint64]bool{}
	partitions := map[int32]bool{} // more than one if the store predates a rescale
	if err := store.Scan(nil, nil, false, func(row, event []byte) bool {
		key, _, _ := statekey.SplitVersionKey(nil, row)
		partitions[client.PartitionOf(key, int32(len(topic.Partitions)))] = true
		lacking[l.sum(seed, event)] = true
		return true
	}); err != nil {
		return err
	}
	lineage, err := catalog.ReadLineage(ctx, l.Client, l.topic())
	if err != nil {
		return err
	}
	for n := range partitions {
		if err := l.EachOwned(ctx, lineage, client.Partition{Topic: l.topic(), Partition: n}, func(r *plan.Record) error {
			delete(lacking, l.sum(seed, r.Value))
			return nil
		}); err != nil {
			return err
		}
	}
	if len(lacking) == 0 {
		return nil
	}
	return EachStored(store, func(event []byte) error {
		if !lacking[l.sum(seed, event)] {
			return nil
		}
		return each(event)
	})
}

// EachStored calls each for the events in a local store, by key and version.
func EachStored(store state.Reader, each func(event []byte) error) error {
	return statekey.EachRow(store, nil, nil, func(_, event []byte) error { return each(event) })
}
