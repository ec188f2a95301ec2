package console

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/entityinfo"
	"github.com/leatlog/leat/internal/tool/decode"
	"github.com/leatlog/leat/internal/tool/inspect"
)

// selection is a query over a topic's records, built from a request's parameters.
type selection struct {
	session  *session
	topic    *client.Topic
	formats  decode.Formats
	key      string
	filter   recordFilter
	searches bool    // there is a key or a filter
	forward  bool    // oldest first
	lanes    []*lane // ordered by partition
	// skipped describes the first partitions and batches that could not be read.
	skipped omissions
}

// selection builds a record query from the request parameters partition, order, from, cursor, key, filter, key_format and value_format.
func (r *request) selection(ctx context.Context, t *client.Topic) (_ *selection, err error) {
	s := &selection{session: r.session, topic: t, formats: r.chosenFormats(t.Name), key: r.FormValue("key"), forward: r.FormValue("order") == "oldest"}
	if order := r.FormValue("order"); !slices.Contains([]string{"", "newest", "oldest", "live"}, order) {
		return nil, invalid("invalid order %q: use newest, oldest or live", order)
	}
	s.filter, err = parseFilter(r.FormValue("filter"))
	if err != nil {
		return nil, invalid("%v", err)
	}
	s.searches = s.key != "" || r.FormValue("filter") != ""
	partitions := t.All()
	if text := r.FormValue("partition"); text != "" {
		only, err := parsePartition(t, text)
		if err != nil {
			return nil, err
		}
		partitions = partitions[only : only+1]
	}
	led := slices.DeleteFunc(slices.Clone(partitions), func(p client.Partition) bool { return !r.client.Reachable(t.Partitions[p.Partition].Leader) })
	starts, ends, err := inspect.KnownBounds(ctx, r.client, led, true)
	if err != nil {
		return nil, err
	}
	for _, p := range partitions {
		if _, known := ends[p]; !known {
			s.skipped.add(fmt.Sprintf("partition %s has no leader that answers", p))
		}
		s.lanes = append(s.lanes, &lane{partition: p, from: starts[p], to: max(starts[p], ends[p])})
	}
	if r.FormValue("order") == "live" {
		return s, nil
	}
	if cursor := r.FormValue("cursor"); cursor != "" {
		return s, s.resume(cursor)
	}
	return s, s.startAt(ctx, slices.Collect(maps.Keys(ends)), strings.TrimSpace(r.FormValue("from")))
}

func parsePartition(t *client.Topic, text string) (int32, error) {
	n, err := strconv.Atoi(text)
	if err != nil || n < 0 || n >= len(t.Partitions) {
		return 0, invalid("invalid partition %q: topic %q has partitions 0 to %d", text, t.Name, len(t.Partitions)-1)
	}
	return int32(n), nil
}

// parseTarget parses an offset or a time, including the formats that the console itself displays. Times default to
// UTC.
func parseTarget(text string) (inspect.Target, error) {
	return inspect.ParseTarget(strings.NewReplacer(" ", "T", ",", "").Replace(strings.TrimSpace(text)), time.Now().UTC())
}

// startAt positions every lane at the offset or time given by from.
func (s *selection) startAt(ctx context.Context, led []client.Partition, from string) error {
	if from == "" {
		return nil
	}
	at, err := parseTarget(from)
	if err != nil || at.Kind == inspect.ByRecords || at.N < 0 {
		return invalid("invalid start %q: use an offset, a time such as 2026-01-31 15:04:05, or a duration such as 15m for 15 minutes ago", from)
	}
	if !s.forward && at.N < math.MaxInt64 {
		at.N++ // a lane's upper bound is exclusive
	}
	var offsets map[client.Partition]int64
	if at.Kind == inspect.ToTime {
		offsets, err = s.session.client.ListOffsets(ctx, led, at.N, true)
	}
	for _, l := range s.lanes {
		switch offset := offsets[l.partition]; {
		case at.Kind == inspect.ToOffset:
			s.seek(l, at.N)
		case offset < 0: // all records precede the requested time
			s.seek(l, l.to)
		default:
			s.seek(l, offset)
		}
	}
	return err
}

// seek moves a lane's read position to offset: its lower bound when reading forward, or its upper bound when reading
// backward.
func (s *selection) seek(l *lane, offset int64) {
	offset = min(max(offset, l.from), l.to)
	if s.forward {
		l.from = offset
	} else {
		l.to = offset
	}
}

// cursor encodes the position at which the next page starts. It returns "" if there are no more records.
func (s *selection) cursor() string {
	if s.first() == nil {
		return ""
	}
	var positions []string
	for _, l := range s.lanes {
		at := l.to
		switch {
		case s.forward && len(l.found) > 0:
			at = l.found[0].Offset
		case s.forward:
			at = l.from
		case len(l.found) > 0:
			at = l.found[0].Offset + 1
		}
		positions = append(positions, strconv.FormatInt(at, 36))
	}
	return strings.Join(positions, ".")
}

func (s *selection) resume(cursor string) error {
	positions := strings.Split(cursor, ".")
	for i, text := range positions {
		at, err := strconv.ParseInt(text, 36, 64)
		if err != nil || len(positions) != len(s.lanes) {
			return invalid("the cursor does not match the topic's partitions: search again")
		}
		s.seek(s.lanes[i], at)
	}
	return nil
}

// omissions holds the first few distinct reasons why a search has missed records.
type omissions []string

func (o *omissions) add(reason string) {
	if len(*o) < 5 && !slices.Contains(*o, reason) {
		*o = append(*o, reason)
	}
}

// read performs one fetch and returns the next offset to read. It passes every record to seen, and every matching
// record to each. It stops early if each returns false.
func (s *selection) read(ctx context.Context, partition int32, from, to int64, seen func(*record.Record), each func(*record.Record) bool) (int64, error) {
	var candidate filterInput
	canceled := func() bool { return ctx.Err() != nil }
	var unavailable error
	next, err := s.session.peek(ctx, client.Peek{Topic: s.topic, Partition: partition, From: from, To: to}, func(r *record.Record) bool {
		seen(r)
		if !s.searches {
			return !canceled() && each(r)
		}
		key, value := decode.Fields(s.session.console.cfg.Schemas.Decode, s.topic.Name, r, s.formats)
		if err := errors.Join(key.Err, value.Err); errors.Is(err, plan.ErrTemporary) {
			unavailable = fmt.Errorf("the search would miss records: %w: try again, or choose formats for the key and the value", err)
			return false
		}
		candidate = filterInput{Record: *r, Partition: partition, Formats: decode.Formats{Key: key.Format, Value: value.Format}, Canceled: canceled}
		candidate.Key = key.Data
		candidate.Value = value.Data
		selected := (s.key == "" || candidate.HasKey(s.key)) && s.filter(&candidate)
		return !canceled() && (!selected || each(r))
	})
	return next, cmp.Or(unavailable, err)
}

// peek fetches records, limiting the number of concurrent fetches per session. Every record that the console shows,
// searches or downloads passes through peek, so secrets are redacted here.
func (s *session) peek(ctx context.Context, p client.Peek, each func(*record.Record) bool) (int64, error) {
	if err := s.readers.Acquire(ctx, 1); err != nil {
		return p.From, err
	}
	defer s.readers.Release(1)
	return s.client.Peek(ctx, p, func(r *record.Record) bool {
		if slices.ContainsFunc(r.Headers, func(h record.Header) bool { return h.Key == entityinfo.HeaderSecret }) {
			r.Value = []byte("(a secret, which the console does not show)")
		}
		return each(r)
	})
}
