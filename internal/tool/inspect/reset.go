package inspect

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
)

// Target is the position that a reset moves to. N is an offset for ToOffset, a ListOffsets timestamp for ToTime, or a
// shift from the committed offset for ByRecords.
type Target struct {
	Kind TargetKind
	N    int64
}

// TargetKind is the meaning of [Target.N].
type TargetKind int

// The kinds of targets.
const (
	ToOffset TargetKind = iota
	ToTime
	ByRecords
)

// ParseTarget parses a position such as "start", "42", "-10", "1h" or "2026-01-31". A time without a zone is
// interpreted in now.Location().
func ParseTarget(to string, now time.Time) (Target, error) {
	switch to {
	case "start":
		return Target{ToTime, client.EarliestOffset}, nil
	case "end":
		return Target{ToTime, client.LatestOffset}, nil
	}
	if n, err := strconv.ParseInt(to, 10, 64); err == nil {
		if strings.HasPrefix(to, "+") || strings.HasPrefix(to, "-") {
			return Target{ByRecords, n}, nil
		}
		return Target{ToOffset, n}, nil
	}
	if ago, err := time.ParseDuration(to); err == nil && ago > 0 {
		return Target{ToTime, now.Add(-ago).UnixMilli()}, nil
	}
	for _, layout := range []string{time.RFC3339, "2006-01-02T15:04:05", time.DateOnly} {
		if at, err := time.ParseInLocation(layout, to, now.Location()); err == nil {
			return Target{ToTime, at.UnixMilli()}, nil
		}
	}
	return Target{}, fmt.Errorf("invalid position %q: use start, end, an offset, +N, -N, a time such as 2026-01-31T15:04:05Z, "+
		"or a duration such as 1h30m for 90 minutes ago", to)
}

// Move is a change to one committed offset. From is -1 if no offset was committed.
type Move struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	From      int64  `json:"from"`
	To        int64  `json:"to"`
}

// PlanReset computes the moves that would take a group from its committed offsets to the target. It sorts partitions
// in place.
func PlanReset(ctx context.Context, c *client.Client, group string, committed map[client.Partition]client.Offset, partitions []client.Partition, to Target) ([]Move, error) {
	slices.SortFunc(partitions, client.Partition.Compare)
	starts, ends, err := c.Bounds(ctx, partitions, false)
	if err != nil {
		return nil, err
	}
	at := ends
	if to.Kind == ToTime {
		if at, err = c.ListOffsets(ctx, partitions, to.N, false); err != nil {
			return nil, err
		}
	}
	moves := make([]Move, 0, len(partitions))
	for _, p := range partitions {
		m := Move{p.Topic, p.Partition, -1, at[p]}
		if o, ok := committed[p]; ok {
			m.From = o.Offset
		}
		switch {
		case to.Kind == ToOffset:
			m.To = to.N
		case to.Kind == ByRecords && m.From < 0:
			return nil, fmt.Errorf("group %q has no offset in %s to count from: use start, end or an offset", group, p)
		case to.Kind == ByRecords:
			m.To = m.From + to.N
		case m.To < 0: // there is no record at or after that time
			m.To = ends[p]
		}
		m.To = min(max(m.To, starts[p]), ends[p])
		moves = append(moves, m)
	}
	return moves, nil
}

// Reset commits the offsets computed by [PlanReset].
func Reset(ctx context.Context, c *client.Client, group string, moves []Move) error {
	offsets := make(map[client.Partition]client.Offset)
	for _, m := range moves {
		offsets[client.Partition{Topic: m.Topic, Partition: m.Partition}] = client.Offset{Offset: m.To, LeaderEpoch: -1}
	}
	return c.CommitOffsets(ctx, group, offsets)
}
