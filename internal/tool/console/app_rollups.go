package console

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/engine/prop"
	"github.com/leatlog/leat/internal/engine/rollupinfo"
	"github.com/leatlog/leat/internal/engine/status"
)

type rollupsData struct {
	appHead
	Problems []problem `json:"problems"`
	// Series is the number of series in memory. HeldBy is the one that is furthest behind, and HeldAt the time of its last sample.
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
	// Labels replaces the hashes of RuleFigures by their estimates.
	Labels []labelRow `json:"labels"`
}

type labelRow struct {
	Name   string `json:"name"`
	Values int64  `json:"values"`
	Kept   bool   `json:"kept"`
	// Share is Values as a part of the greatest one in the rule.
	Share float64 `json:"-"`
}

// Ratio compares the numbers of series in and out.
func (r ruleRow) Ratio() string {
	switch {
	case r.In == 0 || r.Out == 0:
		return "–"
	case r.In >= r.Out:
		return fmt.Sprintf("%.1f : 1", float64(r.In)/float64(r.Out))
	}
	return fmt.Sprintf("1 : %.1f", float64(r.Out)/float64(r.In))
}

// Age returns how long ago a time in milliseconds was.
func (rollupsData) Age(ms int64) string {
	if ms == 0 {
		return "–"
	}
	return max(0, time.Since(time.UnixMilli(ms))).Round(time.Second).String() + " ago"
}

// dropExplanations has the reasons for which a rollup drops samples, in the order of the page.
var dropExplanations = []struct{ Reason, Title, Text string }{
	{string(rollupinfo.DropLateSample), "Late", "Their shortest windows had closed. They count for totals and for longer windows."},
	{string(rollupinfo.DropOldSample), "Too old", "They could not be told from repeated ones, and do not count."},
	{string(rollupinfo.DropCollision), "Colliding", "Their series seems to have two senders. Only the growth of one counts."},
	{string(rollupinfo.DropUnorderedSample), "Out of order", "A later sample of their series had overtaken them."},
	{string(rollupinfo.DropRefusedSample), "Refused", "They were invalid or beyond a limit. The sender has got an error."},
	{string(rollupinfo.DropUnknownSeries), "Without labels", "The labels were in a part of the topic that is deleted."},
	{string(rollupinfo.DropNaN), "Not a number", "They end their series, like a stale marker."},
	{string(plan.DropDuplicate), "Repeated", "They were not newer than the last sample of their series, usually after a retry."},
	{string(rollupinfo.DropReplica), "Other replica", "Another replica had sent a sample for that time."},
}

// Reasons returns dropExplanations.
func (rollupsData) Reasons() any { return dropExplanations }

func hasRollups(g *status.Graph) bool {
	return slices.ContainsFunc(g.Operators, func(o status.Operator) bool { return o.Holds == prop.HoldsSamples })
}

func rollupsPage(ctx context.Context, r *request) (any, error) {
	a, err := r.app(ctx)
	if err != nil {
		return nil, err
	}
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
		for _, l := range rule.Labels { // the one with the most values comes first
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
		if err != nil && statusOf(err) != http.StatusForbidden { // the problems of the app explain that
			d.Problems = append(d.Problems, problem{Severity: warning, Title: "The metrics and senders are incomplete", Action: quoted(errorText(err)) + "."})
		}
		d.add(survey, taken)
		d.Counting = d.Counting || (!complete && err == nil)
	}
	return d, nil
}
