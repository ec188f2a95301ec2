package console

import (
	"context"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/tool/inspect"
)

type topicRow struct {
	Topic    string `json:"topic"`
	Internal bool   `json:"internal"`
	// App is the app that owns the topic. It is set only on the Topics page.
	App             string   `json:"app,omitempty"`
	Count           int      `json:"partition_count"`
	Replication     int      `json:"replication"`
	Offline         int      `json:"offline"`
	UnderReplicated int      `json:"under_replicated"`
	Size            *int64   `json:"size_bytes"`
	Rate            *float64 `json:"records_per_second"`
	// Summed, if not 0, means that this row totals App's internal topics, and says how many there are.
	Summed int `json:"-"`
}

func (s *snapshot) topicRow(t *client.Topic) topicRow {
	row := topicRow{Topic: t.Name, Internal: t.Internal, Count: len(t.Partitions)}
	for p, state := range partitionsOf(t) {
		row.Replication = max(row.Replication, len(state.Replicas))
		add(&row.Size, lookUp(s.sizes, p))
		add(&row.Rate, s.writeRate(p))
		if state.Leader < 0 || slices.Contains(s.absent, state.Leader) {
			row.Offline++
		} else if len(inspect.OutOfSync(state)) > 0 {
			row.UnderReplicated++
		}
	}
	return row
}

type topicsData struct {
	listing
	Problems []problem  `json:"problems"`
	Topics   []topicRow `json:"topics"`
}

func topicsPage(_ context.Context, r *request, s *snapshot) (any, error) {
	var rows, ofApps, internal []topicRow
	owners := r.declared(s).owners
	for _, name := range slices.Sorted(maps.Keys(s.topics)) {
		row := s.topicRow(s.topics[name])
		row.App = owners[name]
		switch {
		case !r.asksFor(name):
		case row.Internal:
			internal = append(internal, row)
		case row.App != "":
			ofApps = append(ofApps, row)
		default:
			rows = append(rows, row)
		}
	}
	if !wantsJSON(r.Request) && r.FormValue("q") == "" {
		ofApps = sumByApp(ofApps)
	}
	rows = slices.Concat(rows, ofApps, internal)
	sortRows(r, rows, map[string]func(topicRow) float64{
		"size":   func(t topicRow) float64 { return float64(orZero(t.Size)) },
		"rate":   func(t topicRow) float64 { return orZero(t.Rate) },
		"health": func(t topicRow) float64 { return float64(t.Offline) + float64(t.UnderReplicated)/float64(t.Count+1) },
	})
	d := topicsData{Problems: bySeverity(s.gaps)}
	d.Topics, d.listing = paginate(r, rows)
	return d, nil
}

// sumByApp collapses each app's topics into a single row.
func sumByApp(rows []topicRow) (sums []topicRow) {
	slices.SortStableFunc(rows, func(a, b topicRow) int { return strings.Compare(a.App, b.App) })
	for _, row := range rows {
		if len(sums) == 0 || sums[len(sums)-1].App != row.App {
			sums = append(sums, topicRow{App: row.App})
		}
		sum := &sums[len(sums)-1]
		sum.Summed++
		sum.Count += row.Count
		sum.Replication = max(sum.Replication, row.Replication)
		sum.Offline += row.Offline
		sum.UnderReplicated += row.UnderReplicated
		add(&sum.Size, row.Size)
		add(&sum.Rate, row.Rate)
	}
	return sums
}

type partitionsData struct {
	listing
	topicRow
	Groups     []string       `json:"groups"`
	Partitions []partitionRow `json:"partitions"`
}

type partitionRow struct {
	Partition int32    `json:"partition"`
	Leader    int32    `json:"leader"`
	Replicas  []int32  `json:"replicas"`
	OutOfSync []int32  `json:"out_of_sync,omitempty"`
	Start     *int64   `json:"start"`
	End       *int64   `json:"end"`
	Size      *int64   `json:"size_bytes"`
	Rate      *float64 `json:"records_per_second"`
}

func partitionsPage(ctx context.Context, r *request, t *client.Topic) (any, error) {
	s, err := r.snapshot()
	if err != nil {
		return nil, err
	}
	starts, ends, err := inspect.KnownBounds(ctx, r.client, inspect.Available(r.client, t), false)
	d := partitionsData{topicRow: s.topicRow(t), Groups: []string{}}
	for p, state := range partitionsOf(t) {
		d.Partitions = append(d.Partitions, partitionRow{p.Partition, state.Leader, state.Replicas, inspect.OutOfSync(state),
			lookUp(starts, p), lookUp(ends, p), lookUp(s.sizes, p), s.writeRate(p)})
	}
	for _, g := range s.groups {
		if slices.Contains(g.Topics, t.Name) {
			d.Groups = append(d.Groups, g.Name)
		}
	}
	d.Partitions, d.listing = paginate(r, d.Partitions)
	return d, err
}

type configData struct {
	Topic     string       `json:"topic"`
	Protected bool         `json:"protected"`
	Settings  []settingRow `json:"settings"`
}

type settingRow struct {
	Name   string `json:"name"`
	Value  string `json:"value"`
	Source string `json:"source"`
	// Changed reports whether the topic sets the value itself.
	Changed bool `json:"changed"`
}

// Meaning formats a duration or size setting in readable units. It returns "" for other settings.
func (s settingRow) Meaning() string {
	n, _ := strconv.ParseInt(s.Value, 10, 64) // a non-numeric value yields 0, which matches no case
	switch {
	case n == math.MaxInt64, n == -1 && strings.Contains(s.Name, "retention"):
		return "unlimited"
	case n >= 1000 && strings.HasSuffix(s.Name, ".ms"):
		return duration(n)
	case n >= 1024 && strings.HasSuffix(s.Name, ".bytes"):
		return size(n)
	}
	return ""
}

func configPage(ctx context.Context, r *request, t *client.Topic) (any, error) {
	entries, err := r.client.TopicConfig(ctx, t.Name)
	d := configData{Topic: t.Name, Protected: inspect.IsProtected(entries)}
	for _, changed := range []bool{true, false} {
		for _, e := range entries {
			if e.Default != changed {
				d.Settings = append(d.Settings, settingRow{e.Name, e.Value, e.Source, changed})
			}
		}
	}
	return d, err
}
