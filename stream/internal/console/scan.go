package console

import (
	"context"
	"errors"
	"slices"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/kafka/record"
)

const (
	recordsPerPage = 50
	// A lane starts by reading firstStep offsets at a time, and increases the step until one read yields maxStep records.
	// The limit counts records rather than offsets, because compaction and transactions can leave arbitrarily large gaps.
	firstStep, maxStep = 16, 16 << 10
)

// lane tracks a selection's progress through one partition.
type lane struct {
	partition client.Partition
	from, to  int64 // the offsets that are not read yet
	step      int64
	found     []recordRow // matches not yet returned, in display order
	reached   *int64      // furthest timestamp read; nil before the first record
}

// unread returns the number of offsets that are not read yet.
func (s *selection) unread() (n int64) {
	for _, l := range s.lanes {
		n += l.to - l.from
	}
	return n
}

// first returns the lane that has, or could have, the next record. It returns nil at the end.
func (s *selection) first() (first *lane) {
	var best int64
	for _, l := range s.lanes {
		at := l.reached
		switch {
		case len(l.found) > 0:
			at = &l.found[0].Timestamp
		case l.from == l.to:
			continue
		case at == nil:
			return l
		}
		comesFirst := (s.forward && *at < best) || (!s.forward && *at > best)
		if first == nil || comesFirst {
			first, best = l, *at
		}
	}
	return first
}

// take returns the next page of records. It merges the partitions by timestamp, preserving the order within each
// partition, and calls progress before each read. On error it returns the records found so far, and the cursor points
// just past them.
func (s *selection) take(ctx context.Context, progress func([]recordRow) error) (rows []recordRow, err error) {
	rows = []recordRow{}
	for l := s.first(); l != nil && len(rows) < recordsPerPage && err == nil; l = s.first() {
		if len(l.found) > 0 {
			rows = append(rows, l.found[0])
			l.found = l.found[1:]
		} else if err = progress(rows); err == nil {
			err = s.advance(ctx, l, recordsPerPage-len(rows))
		}
	}
	return rows, err
}

// advance reads one step of a lane, and keeps at most want records. After an error the lane is unchanged.
func (s *selection) advance(ctx context.Context, l *lane, want int) (err error) {
	step := min(max(l.step, firstStep), l.to-l.from)
	from, to := l.to-step, l.to
	if s.forward {
		from, to = l.from, l.from+step
	}
	var (
		found          []recordRow
		seen, furthest int64
	)
	note := func(r *record.Record) {
		seen++
		if s.forward || seen == 1 {
			furthest = r.Timestamp
		}
	}
	// A log can only be read forward, so finding a step's newest records means reading the whole step.
	more := func() bool { return !s.forward || len(found) < want }
	next := from
	for next < to && more() {
		next, err = s.read(ctx, l.partition.Partition, next, to, note, func(r *record.Record) bool {
			found = append(found[max(0, len(found)+1-want):], newRecordRow(s.session.console.cfg.Schemas.Decode, l.partition, r, s.formats, cellBytes))
			return more()
		})
		if _, damaged := errors.AsType[*client.UnreadableError](err); damaged {
			s.skipped.add(errorText(err))
		} else if err != nil {
			return err
		}
	}
	if !s.forward {
		next = from
		if len(found) == want {
			next = found[0].Offset
		}
		slices.Reverse(found)
	}
	s.seek(l, next)
	l.found = found
	if seen > 0 {
		l.reached = &furthest
	}
	l.step = min(step, 4*maxStep)
	if seen < maxStep {
		l.step = 4 * step
	}
	return nil
}
