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

func (s *snapshot) topicRow(t *client.Topic) inspect.TopicRow {
	row := inspect.NewTopicRow(t, s.sizes)
	for i, p := range t.All() {
		state := t.Partitions[i]
		inspect.Add(&row.Rate, s.writeRate(p))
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
	Problems []problem          `json:"problems"`
	Topics   []inspect.TopicRow `json:"topics"`
}

func topicsPage(_ context.Context, r *request, s *snapshot) (any, error) {
	var rows, ofApps, internal []inspect.TopicRow
	owners := r.declared(s).owners
	for _, name := range slices.Sorted(maps.Keys(s.topics)) {
		row := s.topicRow(s.topics[name])
		row.Owner = owners[name]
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
		ofApps = inspect.FoldTopics(ofApps)
	}
	rows = slices.Concat(rows, ofApps, internal)
	sortRows(r, rows, map[string]func(inspect.TopicRow) float64{
		"size": func(t inspect.TopicRow) float64 { return float64(orZero(t.Size)) },
		"rate": func(t inspect.TopicRow) float64 { return orZero(t.Rate) },
		"health": func(t inspect.TopicRow) float64 {
			return float64(t.Offline) + float64(t.UnderReplicated)/float64(t.Count+1)
		},
	})
	d := topicsData{Problems: bySeverity(s.gaps)}
	d.Topics, d.listing = paginate(r, rows)
	return d, nil
}

type partitionsData struct {
	listing
	inspect.TopicRow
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
	d := partitionsData{TopicRow: s.topicRow(t), Groups: []string{}}
	for i, p := range t.All() {
		state := t.Partitions[i]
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
