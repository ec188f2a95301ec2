package console

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/tool/inspect"
	"github.com/leatlog/leat/stream/internal/health/apphealth"
)

type groupsData struct {
	listing
	Problems []problem  `json:"problems"`
	Groups   []groupRow `json:"groups"`
}

func groupsPage(_ context.Context, r *request, s *snapshot) (any, error) {
	rows := slices.DeleteFunc(slices.Clone(s.groups), func(g groupRow) bool { return !r.asksFor(g.Name) })
	sortRows(r, rows, map[string]func(groupRow) float64{
		"lag":  func(g groupRow) float64 { return float64(orZero(g.Lag)) },
		"rate": func(g groupRow) float64 { return orZero(g.Consumed) },
	})
	d := groupsData{Problems: bySeverity(s.gaps)}
	d.Groups, d.listing = paginate(r, rows)
	return d, nil
}

type groupData struct {
	listing
	*inspect.Group
	Offsets  []offsetRow `json:"offsets"`
	Problems []problem   `json:"problems"`
	Lag      *int64      `json:"lag"`
	Written  *float64    `json:"written_per_second"`
	Consumed *float64    `json:"consumed_per_second"`
	History  []point     `json:"lag_history"`
	// isApp is set if the group belongs to a stream app.
	isApp bool
}

type offsetRow struct {
	inspect.GroupOffset
	Start *int64 `json:"start"`
	// Stable is the last stable offset: the start of the oldest open transaction, or the end offset if none is open.
	Stable   *int64   `json:"last_stable"`
	Written  *float64 `json:"written_per_second"`
	Consumed *float64 `json:"consumed_per_second"`
	// Reader is the client ID and host of the member that reads the partition.
	Reader string `json:"-"`
	stuck  time.Duration
}

func (o offsetRow) partition() client.Partition {
	return client.Partition{Topic: o.Topic, Partition: o.Partition}
}

// Stored returns the number of offsets in the partition, which bounds the lag if nothing is committed.
func (o offsetRow) Stored() int64 { return max(0, orZero(o.End)-orZero(o.Start)) }

// Next returns the URL of the records that the group will read next.
func (o offsetRow) Next() string {
	return fmt.Sprintf("%s?partition=%d&order=oldest&from=%d", link("topics", o.Topic), o.Partition, orZero(o.Committed))
}

func groupPage(ctx context.Context, r *request, s *snapshot) (any, error) {
	g, err := apphealth.DescribeGroup(ctx, r.client, r.name("group"))
	if client.IsOutage(err) {
		return nil, fmt.Errorf("the group's members and offsets are unknown, because its coordinator is unavailable. The overview shows what is wrong: %w", err)
	}
	if err != nil {
		return nil, err
	}
	readers := map[string]string{}
	for i := range g.Members {
		m := &g.Members[i]
		m.Host = strings.TrimPrefix(m.Host, "/")
		m.Partitions = slices.DeleteFunc(m.Partitions, func(p string) bool { return r.console.excludes(p[:strings.LastIndexByte(p, '-')]) })
		readers[m.ID] = cmp.Or(m.InstanceID, m.ClientID) + " on " + m.Host
	}
	d := &groupData{Group: g, History: r.history.lagOf(g.Group)}
	d.isApp = slices.ContainsFunc(s.groups, func(row groupRow) bool { return row.Name == g.Group && row.App })
	var led []client.Partition
	for _, o := range g.Offsets {
		if r.console.excludes(o.Topic) {
			continue
		}
		row := offsetRow{GroupOffset: o, Reader: readers[o.Member]}
		d.Offsets = append(d.Offsets, row)
		if o.End != nil {
			led = append(led, row.partition())
		}
	}
	starts, stable, err := inspect.KnownBounds(ctx, r.client, led, true)
	for i := range d.Offsets {
		o := &d.Offsets[i]
		p := d.Offsets[i].partition()
		o.Start = lookUp(starts, p)
		o.Stable = lookUp(stable, p)
		o.Written = s.writeRate(p)
		o.Consumed = s.consumeRate(g.Group, p)
		o.stuck = s.stuckFor(g.Group, p, orZero(o.Committed))
		inspect.Add(&d.Lag, o.Lag)
		inspect.Add(&d.Written, o.Written)
		inspect.Add(&d.Consumed, o.Consumed)
	}
	var observed time.Duration
	if len(s.before) > 0 {
		observed = s.at.Sub(s.before[0].at)
	}
	d.Problems = bySeverity(d.explainLag(observed), d.explainOffsets())
	sortRows(r, d.Offsets, map[string]func(offsetRow) float64{"lag": func(o offsetRow) float64 { return float64(orZero(o.Lag)) }})
	d.Offsets, d.listing = paginate(r, d.Offsets)
	return d, err
}
