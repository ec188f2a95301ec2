package savepoint

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"iter"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
	"github.com/leatlog/leat/stream/internal/entity/vaulttopic"
	"github.com/leatlog/leat/stream/internal/lifecycle/offline"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
)

// places maps the offsets that the apps have stored for one partition to the offsets in the restored copy. It is
// filled in as the records are copied in order.
type places struct {
	open []int64 // old offsets that aren't translated yet, ascending
	now  map[int64]int64
}

// before reports whether any untranslated offset is at or before the given old offset.
func (p *places) before(offset int64) bool { return p != nil && len(p.open) > 0 && p.open[0] <= offset }

// pass maps every untranslated offset up to the given old offset to next, which is the new offset after the
// previously copied record.
func (p *places) pass(offset, next int64) {
	for ; p.before(offset); p.open = p.open[1:] {
		p.now[p.open[0]] = next
	}
}

// findPlaces collects the offsets that need translating.
func (r *restore) findPlaces() error {
	collect := func(p client.Partition, offset int64) int64 {
		if r.places[p] == nil {
			r.places[p] = &places{now: map[int64]int64{}}
		}
		r.places[p].open = append(r.places[p].open, offset)
		return 0
	}
	all := translation{restore: r, ids: map[string][16]byte{}, to: collect}
	for _, t := range r.Topics {
		all.ids[t.Name] = t.id()
	}
	for _, a := range r.apps {
		if _, err := all.translate(a); err != nil {
			return err
		}
	}
	for _, p := range r.places {
		slices.Sort(p.open)
	}
	return nil
}

// match pairs an offset in the savepoint with the offset of the same position on the cluster.
type match struct{ saved, found int64 }

// follow checks that a partition's records are the saved ones, from a position on. It stops when either side runs out, and
// returns the position after the last common record.
func (r *restore) follow(ctx context.Context, t *topic, partition int, at match) (match, error) {
	var readErr error
	nextSaved, stop := iter.Pull(func(yield func(*plan.Record) bool) {
		readErr = eachSaved(r.Dir, t.Parts[partition], at.saved, func(record *plan.Record) error {
			if !yield(record) {
				return io.EOF
			}
			return nil
		})
	})
	defer stop()
	p := t.partition(partition)
	err := r.Client.ReadCommitted(ctx, p, at.found, client.LatestOffset, func(found *plan.Record) error {
		record, ok := nextSaved()
		if !ok {
			return cmp.Or(readErr, io.EOF)
		}
		if record.Fingerprint() != found.Fingerprint() {
			return fmt.Errorf("its record at offset %d is not the one that the savepoint has there", found.Offset)
		}
		r.places[p].pass(record.Offset, at.found)
		at = match{saved: record.Offset + 1, found: found.Offset + 1}
		return nil
	})
	return at, err
}

// fill writes a partition's saved records, resuming after any that an earlier attempt wrote.
func (r *restore) fill(ctx context.Context, t *topic, partition int) (err error) {
	p := t.partition(partition)
	var start match
	if !t.Kind.isOwn() && r.found[t.Name] != nil {
		start.found, err = r.Client.ListOffset(ctx, p, client.EarliestOffset)
		if err != nil {
			return err
		}
		if start, err = r.follow(ctx, t, partition, start); err != nil {
			return fmt.Errorf("partition %d: %w: %s", partition, err, t.remedyIfOccupied())
		}
	}
	next := start.found
	written := false
	pass := func(offset int64) (err error) {
		if written && r.places[p].before(offset) {
			next, err = r.out.NextOffset(ctx, p)
		}
		r.places[p].pass(offset, next)
		return err
	}
	former := r.formerOf(t, p)
	err = eachSaved(r.Dir, t.Parts[partition], start.saved, func(record *plan.Record) error {
		if err := pass(record.Offset); err != nil {
			return err
		}
		if record.Offset < former.Offset {
			record.Headers = checkpoint.WithFormer(record.Headers, checkpoint.SinkPosition{ID: former.ID, Offset: record.Offset})
		}
		written = true
		return r.out.Copy(ctx, p, record)
	})
	if err != nil {
		return err
	}
	return pass(math.MaxInt64)
}

// formerOf returns the position in a saved sink partition before which the sink may skip records, if its target has reached them.
// For other topics, it returns the zero value.
//
// A target that upserts may have deferred a record although its position is past it. So only a committed offset counts there.
func (r *restore) formerOf(t *topic, p client.Partition) (former checkpoint.SinkPosition) {
	if t.Kind != sink {
		return former
	}
	former.ID = checkpoint.SinkTopicID(t.id())
	for _, o := range r.readers(t) {
		if o.Partition == p.Partition && o.sink.IsFor(t.id()) {
			former = checkpoint.SinkPosition{ID: o.sink.ID(), Offset: o.sink.Limit}
		}
	}
	if slices.ContainsFunc(r.apps, func(a *app) bool { return a.plan().Upserts(t.Name) || r.present[a.ID].manifest.Upserts(t.Name) }) {
		former.Offset = r.origin.Delivered[offline.DeliveredKey(former.ID, p.Partition)]
	}
	return former
}

// delivered returns how far the sinks are known to have come in the saved topics. If those topics are gone, the reset or the
// restore that deleted them has kept that.
func (r *restore) delivered() map[string]int64 {
	now := r.present[r.apps[0].ID] // further apps are only restored in a move, or to undo one
	delivered := now.Delivered()
	for key, offset := range now.Record.Origin.Delivered {
		if slices.ContainsFunc(r.Topics, func(t *topic) bool { return strings.HasPrefix(key, checkpoint.SinkTopicID(t.id())) }) {
			delivered[key] = offset
		}
	}
	return delivered
}

// findInMirror translates the stored offsets for a partition that was copied by a mirroring tool.
func (r *restore) findInMirror(ctx context.Context, t *topic, partition int) error {
	p := t.partition(partition)
	at := t.Parts[partition]
	var tail []uint64 // the fingerprints of the last records
	for b := at.Before; len(b) >= 8; b = b[8:] {
		tail = append(tail, binary.BigEndian.Uint64(b))
	}
	unread := 0
	since := at.Since
	if err := eachSaved(r.Dir, at, at.Unread, func(record *plan.Record) error {
		if len(tail) == 0 {
			since = record.Timestamp
		}
		tail = append(tail[max(0, len(tail)+1-contextRecords):], record.Fingerprint())
		unread++
		return nil
	}); err != nil {
		return err
	}
	start, err := r.Client.ListOffset(ctx, p, client.EarliestOffset)
	if err != nil {
		return err
	}
	if len(tail) == 0 {
		r.places[p].pass(math.MaxInt64, start)
		if at.Start == 0 { // the partition had never held a record
			return nil
		}
		return r.Client.ReadCommitted(ctx, p, start, client.LatestOffset, func(*plan.Record) error {
			return errors.New("it had no records left at the save, so it is unknown whether the app has processed those that it has here")
		})
	}
	from, err := r.Client.ListOffset(ctx, p, max(0, since))
	if err != nil {
		return err
	}
	skip, err := r.findTail(ctx, p, from, tail, from == start && start > 0)
	if err != nil {
		return err
	}
	skip -= unread
	if skip < 0 {
		return errors.New("it lacks records that the app has not read")
	}
	next := from
	if err := r.Client.ReadCommitted(ctx, p, from, client.LatestOffset, func(record *plan.Record) error {
		skip--
		if skip < 0 {
			return io.EOF
		}
		next = record.Offset + 1
		return nil
	}); err != nil {
		return err
	}
	end, err := r.follow(ctx, t, partition, match{saved: at.Unread, found: next})
	r.places[p].pass(math.MaxInt64, end.found)
	return err
}

// findTail looks for the records with some fingerprints in a mirrored partition, and fails unless the match is unique. It
// returns the number of records between the offset from and the end of the match. If isPartial is set, the mirror's
// retention may have deleted the first ones.
func (r *restore) findTail(ctx context.Context, p client.Partition, from int64, tail []uint64, isPartial bool) (int, error) {
	errLacksLast := errors.New("it lacks the last record that it had at the save")
	if from < 0 {
		return 0, errLacksLast
	}
	var recent []uint64
	// These count records: those read so far, those up to the end of the first match, and those up to the last copy of
	// the tail's final record.
	var read, matched, last int
	err := r.Client.ReadCommitted(ctx, p, from, client.LatestOffset, func(record *plan.Record) error {
		read++
		recent = append(recent[max(0, len(recent)+1-len(tail)):], record.Fingerprint())
		if recent[len(recent)-1] != tail[len(tail)-1] {
			return nil
		}
		last = read
		canCompare := isPartial || len(recent) == len(tail)
		if matched == 0 && canCompare && slices.Equal(recent, tail[len(tail)-len(recent):]) {
			matched = read
		}
		return nil
	})
	switch {
	case err != nil:
		return 0, err
	case last == 0:
		return 0, errLacksLast
	case matched == 0:
		return 0, errors.New("it has other records than at the save, so it is not an exact copy")
	case matched != last:
		return 0, errors.New("it has the last record of the save more than once, so a mirror may have repeated records")
	}
	return last, nil
}

// missingKeys returns the record keys that are in the savepoint but not in the cluster's vault, except for erased secrets. It
// returns an error if the cluster's topic isn't fit for keys, or if each side has secrets that the other lacks, because merging
// them could give one person two encryption keys.
func (r *restore) missingKeys(ctx context.Context, t *topic) (map[string]bool, error) {
	missing := map[string]bool{}
	erased := vaulttopic.Erasures{}
	if err := eachSaved(r.Dir, t.Parts[0], 0, func(record *plan.Record) error {
		erased.Add(record)
		missing[string(record.Key)] = true
		return nil
	}); err != nil || r.found[t.Name] == nil {
		return missing, err
	}
	if err := vaulttopic.ScheduleOf(t.Settings[vaulttopic.MaxLag]).Check(ctx, r.Client, r.found[t.Name]); err != nil {
		return nil, fmt.Errorf("vault %s: %w", t.Name, err)
	}
	var foreign []string
	err := r.Client.ReadCommitted(ctx, t.partition(0), 0, client.LatestOffset, func(record *plan.Record) error {
		erased.Add(record)
		if _, isSaved := missing[string(record.Key)]; !isSaved {
			foreign = append(foreign, string(record.Key))
		}
		missing[string(record.Key)] = false
		return nil
	})
	maps.DeleteFunc(missing, func(key string, lacks bool) bool { return !lacks || erased.Covers(key) })
	foreign = slices.DeleteFunc(foreign, erased.Covers)
	lacksSecrets := slices.ContainsFunc(slices.Collect(maps.Keys(missing)), vaulttopic.IsSecret)
	if err == nil && lacksSecrets && slices.ContainsFunc(foreign, vaulttopic.IsSecret) {
		err = fmt.Errorf("vault %s has other keys here than in the savepoint: %s", t.Name, restoreElsewhere)
	}
	return missing, err
}

// fillVault adds the records that a vault lacks. It never removes one, so an erasure there stays in effect.
func (r *restore) fillVault(ctx context.Context, t *topic) error {
	missing, err := r.missingKeys(ctx, t)
	if err != nil {
		return err
	}
	return eachSaved(r.Dir, t.Parts[0], 0, func(record *plan.Record) error {
		if !missing[string(record.Key)] {
			return nil
		}
		return r.out.Copy(ctx, t.partition(0), record)
	})
}

// rewindLetters restores the set of dead letters that were waiting at the time of the save. Later letters come from
// records that the app will reprocess, so redriving them would count those records twice. Redrive progress is just an
// offset, so rewindLetters moves it to the topic's end and appends the letters that should still be waiting.
func (r *restore) rewindLetters(ctx context.Context, a *app, t *topic) error {
	key := plantopic.RedrivenKey(a.ID, t.Name)
	waitedFrom, err := plantopic.DecodeRedriven(a.Notes[key], t.Name, t.id(), len(t.Parts))
	if err != nil {
		return err
	}
	now, err := plantopic.ReadRedriven(ctx, r.Client, a.ID)
	if err != nil {
		return err
	}
	note, err := offline.MoveRedrives(ctx, r.Client, r.found[t.Name], now[t.Name], func(p client.Partition, from, end int64) (int64, error) {
		appendIf := func(isKept bool) func(*plan.Record) error {
			return func(letter *plan.Record) error {
				_, about := plan.SplitDeadLetter(letter.Headers)
				if source, _, _ := plan.RouteOf(about); string(about[plan.HeaderApp]) != a.ID || r.kept[source] != isKept {
					return nil
				}
				return r.out.AppendLetter(ctx, p, letter)
			}
		}
		if i := int(p.Partition); i < len(t.Parts) {
			if isUnchanged := !r.report.Moved && from == waitedFrom[i] && end == t.Parts[i].End; isUnchanged {
				return from, nil
			}
			if err := eachSaved(r.Dir, t.Parts[i], waitedFrom[i], appendIf(false)); err != nil {
				return 0, err
			}
		}
		return end, r.Client.ReadCommitted(ctx, p, from, end, appendIf(true))
	})
	if err != nil {
		return err
	}
	delete(a.Notes, key) // or a move would replace the new progress with the saved one
	return r.out.WriteNote(ctx, a.ID, key, note)
}
