package console

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/internal/plan/entityinfo"
	"github.com/leatlog/leat/internal/tool/inspect"
	"github.com/leatlog/leat/stream/internal/health/status"
)

// searchLimits bounds the cost of searching for a correlation ID.
type searchLimits struct {
	records, bytes, found int
	time                  time.Duration
}

var defaultSearchLimits = searchLimits{records: 200_000, bytes: 128 << 20, found: 1000, time: 5 * time.Second}

// sagaSearch finds the messages and events that carry a correlation ID.
//
// There is no index, because maintaining one would slow down every command. Instead, the search relies on a saga's
// steps being close together in time. It reads all partitions outward from a starting time, always advancing the
// partition that has covered the least time so far. If it hits a limit, it has still seen every record in one
// contiguous time range, which the page displays.
type sagaSearch struct {
	*session
	correlation string
	around      int64
	fronts      []*front

	records, bytes int
	messages       []foundMessage
	events         []foundEvent
	// gaps explains why any records within the searched time range are missing.
	gaps omissions
	// deleted is set if the cluster has deleted the oldest commands of a partition.
	deleted bool
}

type foundMessage struct {
	place
	time int64
	status.Message
}

type foundEvent struct {
	place
	status.Event
}

// place identifies one key of one entity.
type place struct{ entity, key string }

// front is a cursor that scans one partition in one direction. Its Peek range holds the unread offsets.
type front struct {
	client.Peek
	entity          string
	events, forward bool
	step            int64
	// distance is how far the front has read from the starting time, in milliseconds, or -1 before its first record.
	distance int64
}

// rangesOf returns the range of offsets visible to read_committed consumers in each of a topic's available partitions.
func (s *session) rangesOf(ctx context.Context, name string) (t *client.Topic, ranges []client.Peek, err error) {
	if t, err = s.topic(ctx, name); err != nil {
		return nil, nil, err
	}
	led := inspect.Available(s.client, t)
	starts, ends, err := s.client.Bounds(ctx, led, true)
	for _, p := range led {
		ranges = append(ranges, client.Peek{Topic: t, Partition: p.Partition, From: starts[p], To: max(starts[p], ends[p])})
	}
	return t, ranges, err
}

// open adds a forward and a backward front for each partition of one of an entity's topics.
func (s *sagaSearch) open(ctx context.Context, entity string, part entityinfo.Part) error {
	t, ranges, err := s.rangesOf(ctx, part.Of(entity))
	if err != nil {
		return err
	}
	if len(ranges) < len(t.Partitions) {
		s.gaps.add(fmt.Sprintf("topic %s has a partition without a leader", t.Name))
	}
	offsets, err := s.client.ListOffsets(ctx, inspect.Available(s.client, t), s.around, true)
	for _, p := range ranges {
		middle, found := offsets[client.Partition{Topic: t.Name, Partition: p.Partition}]
		if !found || middle < 0 { // all records precede the starting time, so start at the end
			middle = p.To
		}
		earlier := front{Peek: p, entity: entity, events: part == entityinfo.Events, step: firstStep, distance: -1}
		later := earlier
		earlier.To = min(max(middle, p.From), p.To)
		later.From = earlier.To
		later.forward = true
		s.fronts = append(s.fronts, &earlier, &later)
		s.deleted = s.deleted || (p.From > 0 && !earlier.events)
	}
	return err
}

// run reads until all fronts are exhausted or a limit is reached. ctx carries the time limit.
func (s *sagaSearch) run(ctx context.Context) error {
	for {
		s.fronts = slices.DeleteFunc(s.fronts, func(f *front) bool { return f.From >= f.To })
		if len(s.fronts) == 0 || s.exhausted() {
			return nil
		}
		nearest := slices.MinFunc(s.fronts, func(a, b *front) int { return cmp.Compare(a.distance, b.distance) })
		err := s.advance(ctx, nearest)
		if ctx.Err() != nil {
			return nil
		} else if err != nil {
			return err
		}
	}
}

func (s *sagaSearch) exhausted() bool {
	limits := s.console.searchLimits
	return s.records >= limits.records || s.bytes >= limits.bytes || len(s.messages)+len(s.events) >= limits.found
}

// advance reads a front's next chunk of offsets. The front moves only if the whole chunk was read.
func (s *sagaSearch) advance(ctx context.Context, f *front) (err error) {
	p := f.Peek
	step := min(f.step, f.To-f.From)
	if f.forward {
		p.To = p.From + step
	} else {
		p.From = p.To - step
	}
	seen := 0
	furthest := int64(0)
	for p.From < p.To {
		if s.exhausted() {
			return nil
		}
		p.From, err = s.peek(ctx, p, func(r *record.Record) bool {
			seen++
			if f.forward || seen == 1 {
				furthest = r.Timestamp
			}
			s.examine(f, r)
			return !s.exhausted()
		})
		if _, damaged := errors.AsType[*client.UnreadableError](err); damaged {
			s.gaps.add(errorText(err))
		} else if err != nil {
			return err
		}
	}
	distance := s.around - furthest
	if f.forward {
		f.From += step
		distance = -distance
	} else {
		f.To -= step
	}
	if seen > 0 {
		f.distance = max(f.distance, distance, 0)
	}
	// Read twice as many offsets next time, unless this partition would then use too much of the search's record limit.
	if 8*seen*len(s.fronts) < s.console.searchLimits.records {
		f.step = 2 * min(step, math.MaxInt32)
	}
	return nil
}

func (s *sagaSearch) examine(f *front, r *record.Record) {
	s.records++
	s.bytes = s.bytes + len(r.Key) + len(r.Value)
	at := place{f.entity, fmt.Sprintf("%.512s", r.Key)}
	if !f.events {
		if m, ok := status.ParseMessage(at.entity, at.key, r.Value, s.correlation); ok {
			s.messages = append(s.messages, foundMessage{at, r.Timestamp, m})
		}
	} else if e := status.ParseEvent(at.key, r.Value); e.Correlation() == s.correlation {
		s.events = append(s.events, foundEvent{at, e})
	}
}

// span returns the time range in which the search has seen every record. A bound is 0 if the search reached that end
// of every partition.
func (s *sagaSearch) span() (from, to int64) {
	for _, f := range s.fronts {
		switch distance := max(0, f.distance); {
		case f.From >= f.To:
		case !f.forward:
			from = max(from, s.around-distance, 1)
		case to == 0 || s.around+distance < to:
			to = s.around + distance
		}
	}
	return from, to
}
