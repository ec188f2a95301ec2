package savepoint

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/entityinfo"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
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
	all := r.copies(func(p client.Partition, offset int64) int64 {
		if r.places[p] == nil {
			r.places[p] = &places{now: map[int64]int64{}}
		}
		r.places[p].open = append(r.places[p].open, offset)
		return 0
	})
	all.ids = map[string][16]byte{}
	for _, t := range r.Topics {
		all.ids[t.Name] = t.id()
	}
	for _, a := range r.apps {
		if _, err := r.translate(a, all); err != nil {
			return err
		}
	}
	for _, p := range r.places {
		slices.Sort(p.open)
	}
	return nil
}

var errEnough = errors.New("enough records")

// follow checks that a partition's records, starting at from, match the next saved records. It stops when either side
// runs out, and returns the offset after the last match.
func (r *restore) follow(ctx context.Context, p client.Partition, from int64, saved *partReader) (next int64, err error) {
	next = from
	err = r.Client.ReadCommitted(ctx, p, from, client.LatestOffset, func(found *plan.Record) error {
		record, err := saved.next()
		switch {
		case err != nil:
			return err
		case record == nil:
			return errEnough
		case record.Fingerprint() != found.Fingerprint():
			return fmt.Errorf("its record at offset %d is not the one that the savepoint has there", found.Offset)
		}
		r.places[p].pass(record.Offset, next)
		next = found.Offset + 1
		return nil
	})
	if errors.Is(err, errEnough) {
		err = nil
	}
	return next, err
}

// fill writes a partition's saved records, resuming after any that an earlier attempt wrote.
func (r *restore) fill(ctx context.Context, t *topic, partition int) (err error) {
	p := t.partition(partition)
	saved, err := openPart(r.Dir, t.Parts[partition])
	if err != nil {
		return err
	}
	defer saved.close()
	next := int64(0)
	written := false
	if !t.Kind.isOwn() && r.found[t.Name] != nil {
		if next, err = r.Client.ListOffset(ctx, p, client.EarliestOffset); err != nil {
			return err
		}
		if next, err = r.follow(ctx, p, next, saved); err != nil {
			return fmt.Errorf("partition %d: %w: %s", partition, err, t.remedyIfOccupied())
		}
	}
	pass := func(offset int64) (err error) {
		if written && r.places[p].before(offset) {
			next, err = r.out.NextOffset(ctx, p)
		}
		r.places[p].pass(offset, next)
		return err
	}
	former := r.formerOf(t, p)
	err = saved.each(func(record *plan.Record) error {
		if err := pass(record.Offset); err != nil {
			return err
		}
		if record.Offset < former.Limit && former.ConflictsEnd == 0 { // a position says nothing about deferred records
			record.Headers = checkpoint.WithFormer(record.Headers, checkpoint.SinkPosition{ID: former.ID(), Offset: record.Offset})
		}
		written = true
		return r.write(ctx, p, record)
	})
	if err != nil {
		return err
	}
	return pass(math.MaxInt64)
}

func (r *restore) write(ctx context.Context, p client.Partition, record *plan.Record) error {
	if err := r.out.Write(ctx, p.Topic, record, record.Value, p.Partition); err != nil || !r.out.IsFullAfter(record) {
		return err
	}
	return r.out.Commit(ctx)
}

// formerOf returns a sink partition's saved checkpoint. The sink's target may already have the records below its Limit.
// For other topics, formerOf returns the zero value.
func (r *restore) formerOf(t *topic, p client.Partition) checkpoint.Sink {
	for _, o := range r.readers(t) {
		if t.Kind == sink && o.Partition == p.Partition && o.sink.IsFor(t.id()) {
			return o.sink
		}
	}
	return checkpoint.Sink{}
}

// findInMirror translates the stored offsets for a partition that was copied by a mirroring tool.
func (r *restore) findInMirror(ctx context.Context, t *topic, partition int) error {
	p := t.partition(partition)
	at := t.Parts[partition]
	var tail []uint64 // the fingerprints of the last records
	for b := at.Before; len(b) >= 8; b = b[8:] {
		tail = append(tail, binary.BigEndian.Uint64(b))
	}
	processed := 0
	unread := 0
	since := at.Since
	if err := eachSaved(r.Dir, t.Parts[partition], func(record *plan.Record) error {
		if record.Offset < at.Unread {
			processed++
			return nil
		}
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
	var found search
	if from >= 0 {
		found = search{tail: tail, partial: from == start && start > 0}
		if err := r.Client.ReadCommitted(ctx, p, from, client.LatestOffset, func(record *plan.Record) error {
			found.add(record.Fingerprint())
			return nil
		}); err != nil {
			return err
		}
	}
	skip, err := found.end()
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
			return errEnough
		}
		next = record.Offset + 1
		return nil
	}); err != nil && !errors.Is(err, errEnough) {
		return err
	}
	saved, err := openPart(r.Dir, t.Parts[partition])
	if err != nil {
		return err
	}
	defer saved.close()
	for ; processed > 0 && err == nil; processed-- {
		_, err = saved.next()
	}
	if err == nil {
		next, err = r.follow(ctx, p, next, saved)
	}
	r.places[p].pass(math.MaxInt64, next)
	return err
}

// search locates a savepoint's last records in a mirrored partition.
type search struct {
	tail []uint64
	// partial is set if the mirror's retention may have deleted the beginning of tail.
	partial bool

	recent []uint64
	// These fields are positions in the scan, counted in records. read is the current position. last is where tail's
	// final record was last seen. matches lists where the first two full matches of tail ended.
	read, last int
	matches    []int
}

func (s *search) add(fingerprint uint64) {
	s.recent = append(s.recent[max(0, len(s.recent)+1-len(s.tail)):], fingerprint)
	s.read++
	if fingerprint != s.tail[len(s.tail)-1] {
		return
	}
	s.last = s.read
	canCompare := s.partial || len(s.recent) == len(s.tail)
	if len(s.matches) < 2 && canCompare && slices.Equal(s.recent, s.tail[len(s.tail)-len(s.recent):]) {
		s.matches = append(s.matches, s.read)
	}
}

// end returns the number of records scanned up to the end of the match. It fails unless the match is unique.
func (s *search) end() (int, error) {
	switch {
	case s.last == 0:
		return 0, errors.New("it lacks the last record that it had at the save")
	case len(s.matches) == 0:
		return 0, errors.New("it has other records than at the save, so it is not an exact copy")
	case s.matches[0] != s.last:
		return 0, errors.New("it has the last record of the save more than once, so a mirror may have repeated records")
	}
	return s.last, nil
}

// missingKeys returns the record keys that are in the savepoint but not in the cluster's vault. If each side has keys
// that the other lacks, it returns an error, because merging them could give one person two encryption keys.
func (r *restore) missingKeys(ctx context.Context, t *topic) (map[string]bool, error) {
	missing := map[string]bool{}
	foreign := false
	if err := eachSaved(r.Dir, t.Parts[0], func(record *plan.Record) error {
		missing[string(record.Key)] = true
		return nil
	}); err != nil || r.found[t.Name] == nil {
		return missing, err
	}
	err := r.Client.ReadCommitted(ctx, t.partition(0), 0, client.LatestOffset, func(record *plan.Record) error {
		_, saved := missing[string(record.Key)]
		foreign = foreign || (!saved && slices.ContainsFunc(record.Headers, func(h plan.Header) bool { return h.Key == entityinfo.HeaderSecret }))
		missing[string(record.Key)] = false
		return nil
	})
	for key, lacks := range missing {
		if err == nil && lacks && foreign && !isHeartbeat(&plan.Record{Key: []byte(key)}) {
			err = fmt.Errorf("vault %s has other keys here than in the savepoint: %s", t.Name, restoreElsewhere)
		}
	}
	return missing, err
}

// fillVault adds the records that a vault lacks. It never removes one, so an erasure there stays in effect.
func (r *restore) fillVault(ctx context.Context, t *topic) error {
	missing, err := r.missingKeys(ctx, t)
	if err != nil {
		return err
	}
	if err := eachSaved(r.Dir, t.Parts[0], func(record *plan.Record) error {
		if !missing[string(record.Key)] {
			return nil
		}
		return r.write(ctx, t.partition(0), record)
	}); err != nil {
		return err
	}
	return r.out.Commit(ctx)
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
		appendIf := func(isKept bool, first int64) func(*plan.Record) error {
			return func(letter *plan.Record) error {
				_, about := plan.SplitDeadLetter(letter.Headers)
				if source, _, _ := plan.RouteOf(about); letter.Offset < first || string(about[plan.HeaderApp]) != a.ID || r.kept[source] != isKept {
					return nil
				}
				return r.out.AppendLetter(ctx, p, letter)
			}
		}
		if i := int(p.Partition); i < len(t.Parts) {
			if isUnchanged := from == waitedFrom[i] && end == t.Parts[i].End; isUnchanged {
				return from, nil
			}
			if err := eachSaved(r.Dir, t.Parts[i], appendIf(false, waitedFrom[i])); err != nil {
				return 0, err
			}
		}
		return end, r.Client.ReadCommitted(ctx, p, from, end, appendIf(true, from))
	})
	if err != nil {
		return err
	}
	if err := r.out.WriteNote(ctx, a.ID, key, note); err != nil {
		return err
	}
	return r.out.Commit(ctx)
}
