package console

import (
	"context"
	"fmt"
	"net/http"
	"slices"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/internal/plan/rollupinfo"
	"github.com/leatlog/leat/stream/internal/health/status"
)

type rollupsData struct {
	appHead
	Problems []problem `json:"problems"`
	// Series is the number of series in memory. HeldBy names the series that is furthest behind, and so holds back the
	// results. HeldAt is the time of its last sample.
	Series int64  `json:"series"`
	HeldBy string `json:"held_by,omitempty"`
	HeldAt int64  `json:"held_at_ms,omitempty"`
	// Dropped counts samples by plan.DropReason.
	Dropped map[string]uint64 `json:"dropped"`
	Rules   []ruleRow         `json:"rules"`
	surveyData
}

type ruleRow struct {
	rollupinfo.RuleFigures
	// Labels shadows RuleFigures.Labels, replacing the raw hashes with estimated value counts.
	Labels []labelRow `json:"labels"`
}

type labelRow struct {
	Name   string `json:"name"`
	Values int64  `json:"values"`
	Kept   bool   `json:"kept"`
	// Share is Values as a fraction of the rule's highest-cardinality label.
	Share float64 `json:"-"`
}

// Ratio formats the ratio of input series to output series.
func (r ruleRow) Ratio() string {
	switch {
	case r.In == 0 || r.Out == 0:
		return "–"
	case r.In >= r.Out:
		return fmt.Sprintf("%.1f : 1", float64(r.In)/float64(r.Out))
	}
	return fmt.Sprintf("1 : %.1f", float64(r.Out)/float64(r.In))
}

// dropExplanations lists the reasons why a rollup drops samples, in display order.
var dropExplanations = []struct{ Reason, Title, Text string }{
	{string(rollupinfo.DropLateSample), "Late", "The shortest window had already closed. These samples still count toward totals and longer windows."},
	{string(rollupinfo.DropOldSample), "Too old", "These samples were too old to be checked for duplicates, so they don't count."},
	{string(rollupinfo.DropCollision), "Colliding", "The series appears to have two senders. Only one sender's increase is counted."},
	{string(rollupinfo.DropUnorderedSample), "Out of order", "A later sample of the same series arrived first."},
	{string(rollupinfo.DropRefusedSample), "Refused", "The samples were invalid or exceeded a limit. The sender received an error."},
	{string(rollupinfo.DropUnknownSeries), "Without labels", "The series' labels were in a part of the topic that has been deleted."},
	{string(rollupinfo.DropNaN), "Not a number", "A NaN ends its series, like a stale marker."},
	{string(plan.DropDuplicate), "Repeated", "The samples were no newer than the series' last sample, usually because of a retry."},
	{string(rollupinfo.DropReplica), "Other replica", "Another replica had sent a sample for that time."},
}

// Reasons gives the template the list of reasons why a rollup drops samples.
func (rollupsData) Reasons() any { return dropExplanations }

func hasRollups(g *status.Graph) bool {
	return slices.ContainsFunc(g.Operators, func(o status.Operator) bool { return o.Holds == prop.HoldsSamples })
}

func rollupsPage(ctx context.Context, r *request, a *app) (any, error) {
	var all rollupinfo.Figures
	d := rollupsData{appHead: a.appHead, Problems: a.problems(), Dropped: map[string]uint64{}, Rules: []ruleRow{}}
	for _, o := range a.graph.Operators {
		if o.Rollup == nil {
			continue
		}
		all.Add(o.Rollup)
		for reason, n := range o.Dropped {
			d.Dropped[reason] += n
		}
	}
	d.Series = all.Series
	d.HeldBy = all.HeldBy
	d.HeldAt = all.HeldAt
	taken := map[string]bool{}
	for _, rule := range all.Rules {
		taken[rule.Name] = true
		row := ruleRow{rule, []labelRow{}}
		for _, l := range rule.Labels { // sorted by cardinality, highest first
			row.Labels = append(row.Labels, labelRow{l.Name, l.Hashes.Count(), l.Kept, float64(l.Hashes.Count()) / float64(max(1, rule.Labels[0].Hashes.Count()))})
		}
		d.Rules = append(d.Rules, row)
	}
	d.Metrics = []metricRow{}
	d.Senders = []senderRow{}
	for _, o := range a.graph.Operators {
		if a.Access != seeRecords || o.Rollup == nil || o.Rollup.Series == 0 {
			continue
		}
		survey, complete, err := r.survey(ctx, a, o.Name)
		if err != nil && statusOf(err) != http.StatusForbidden { // missing access is reported separately
			d.Problems = append(d.Problems, problem{Severity: warning, Title: "The metrics and senders are incomplete", Action: quoted(errorText(err)) + "."})
		}
		d.add(survey, taken)
		d.Counting = d.Counting || (!complete && err == nil)
	}
	return d, nil
}
