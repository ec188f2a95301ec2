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
	// A lane first reads firstStep offsets. Its steps grow until one has maxStep records, because gaps from compaction and
	// transactions can have any size.
	firstStep, maxStep = 16, 16 << 10
)

// lane is the part of a selection in one partition.
type lane struct {
	partition client.Partition
	from, to  int64 // the offsets that are not read yet
	step      int64
	found     []recordRow // read and not taken, in the order of the selection
	reached   *int64      // the timestamp up to which the lane is read, nil before the first record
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

// take returns the next page. It merges the partitions by timestamp, and keeps the order of each. It calls progress
// before each step. After an error it returns the records so far, and the cursor continues behind them.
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
	// A log can only be read forwards, so the newest records of a step are known only at its end.
	more := func() bool { return !s.forward || len(found) < want }
	next := from
	for next < to && more() {
		next, err = s.read(ctx, l.partition.Partition, next, to, note, func(r *record.Record) bool {
			found = append(found[max(0, len(found)+1-want):], s.session.console.schemas().newRecordRow(l.partition, r, s.formats, cellBytes))
			return more()
		})
		if _, damaged := errors.AsType[*client.UnreadableError](err); damaged {
			s.skip(errorText(err))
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
