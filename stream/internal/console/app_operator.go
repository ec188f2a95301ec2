package console

import (
	"cmp"
	"context"
	"maps"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/stream/internal/health/status"
	"github.com/leatlog/leat/stream/report"
)

const maxSamples = 20

type operatorRow struct {
	status.Operator
	Link string `json:"-"`
}

func (a *app) operators() []operatorRow {
	rows := []operatorRow{}
	for _, o := range a.graph.Operators {
		rows = append(rows, operatorRow{o, link("apps", a.App, "operators", o.Name)})
	}
	return rows
}

// AllDropped returns the number of dropped records, not counting records rejected by a filter.
func (o operatorRow) AllDropped() (sum uint64) {
	for _, n := range o.Dropped {
		sum += n
	}
	return sum
}

// FeedIsDown reports whether the operator reads from a source that is failing or has stopped.
func (o operatorRow) FeedIsDown() bool {
	state := orZero(o.Feed).State
	return state == report.SourceFailing || state == report.SourceStopped
}

// FeedFigures returns the statistics that the operator's source reports, formatted for display and keyed by label.
func (o operatorRow) FeedFigures() map[string]string {
	figures := map[string]string{}
	for name, value := range orZero(o.Feed).Figures {
		figures[strings.ReplaceAll(name, "_", " ")] = rate(value)
	}
	return figures
}

// Loses reports whether the operator has dropped records unintentionally, for example because they were late.
func (o operatorRow) Loses() bool {
	return slices.ContainsFunc(o.Reasons(), func(r dropReason) bool { return r.Severity != "" })
}

// Noun returns the operator's kind for display, such as "source" or "filter".
func (o operatorRow) Noun() string {
	return cmp.Or(map[prop.Role]string{prop.Source: "source", prop.Sink: "sink"}[o.Role], o.KindLabel)
}

// WatermarkText describes the operator's watermark, as in "idle, 5 s ago".
func (o operatorRow) WatermarkText() string {
	switch {
	case o.Watermark == nil:
		return unknown
	case o.Watermark.Time.IsZero():
		return "none yet"
	case o.Watermark.Idle:
		return "idle, " + watermarkText(o.Watermark.Time, time.Now())
	}
	return watermarkText(o.Watermark.Time, time.Now())
}

// watermarkText describes a watermark relative to the wall clock, as in "5 s ago". If it is days away, the app is probably
// processing old records, so a date says more.
func watermarkText(watermark, now time.Time) string {
	if now.Sub(watermark).Abs() >= 48*time.Hour {
		return watermark.UTC().Format("2006-01-02 15:04 UTC")
	}
	return relativeTo(now, watermark)
}

// PerRecord returns the average processing time per record.
func (o operatorRow) PerRecord() string {
	if o.Busy == 0 || o.InRate == 0 {
		return unknown
	}
	seconds := o.Busy / o.InRate
	switch {
	case seconds >= 1e-3:
		return rate(seconds*1e3) + " ms"
	case seconds >= 1e-6:
		return rate(seconds*1e6) + " µs"
	}
	return number(seconds*1e9) + " ns"
}

// dropReason explains why an operator dropped records. Severity is empty if the drops are intentional.
type dropReason struct {
	Name, Severity, Advice string
	Records                uint64
}

var dropReasons = map[plan.DropReason]dropReason{
	plan.DropClosed: {Name: "Window closed", Severity: warning, Advice: "The window closed while these records' partition was idle. Increase the idle time."},
	plan.DropLate:   {Name: "Late", Severity: warning, Advice: "These records arrived after their window had closed. Increase `Grace`, or read them with `Late`."},
	plan.DropError: {Name: "Error", Severity: critical, Advice: "A function or serde failed. See the app's log for the errors. " +
		"`DeadLetter` keeps such records, except in a rebuild."},
	plan.DropDeadLetter:  {Name: "Dead letter", Severity: warning, Advice: "A function or serde failed. Fix the cause, then reprocess the dead letters."},
	plan.DropNullKey:     {Name: "No key", Severity: warning, Advice: "The operator needs a key. Set one in the producer, or use `GroupBy`."},
	plan.DropNullValue:   {Name: "No value", Advice: "The operator needs a value, so it skips tombstones."},
	plan.DropProvisional: {Name: "Provisional", Advice: "These results came from windows that were still open. Stateful operators wait for the final result."},
	plan.DropPartial: {Name: "Partial window", Advice: "These windows would be incomplete. " +
		"They started before a deploy added the operator, or before the oldest input that a reset could read."},
	plan.DropRebuilt:   {Name: "Already rebuilt", Advice: "These dead letters were redriven after a rebuild had read their records."},
	plan.DropDuplicate: {Name: "Duplicate", Advice: "A record with the same key was seen shortly before."},
	plan.DropUnmatched: {Name: "Unmatched", Advice: "The other side of the join had no matching key. " +
		"To keep these records, use a left or outer join, or let them wait longer."},
}

// Reasons returns the operator's dropped records, broken down by reason.
func (o operatorRow) Reasons() (reasons []dropReason) {
	for _, name := range slices.Sorted(maps.Keys(o.Dropped)) {
		r := cmp.Or(dropReasons[plan.DropReason(name)], dropReason{Name: name})
		r.Records = o.Dropped[name]
		reasons = append(reasons, r)
	}
	if explained := o.Out + o.AllDropped(); o.Emits == prop.Subset && o.In > explained {
		reasons = append(reasons, dropReason{Name: "Filtered", Advice: "The filter function returned false.", Records: o.In - explained})
	}
	return reasons
}

type operatorData struct {
	appHead
	Problems []problem       `json:"problems"`
	Operator operatorRow     `json:"operator"`
	Samples  []status.Sample `json:"samples"`
	// Shares is the pass or match rate over time, in percent.
	Shares []point `json:"share_history"`
	// HasShare is set if a pass or match rate applies to the operator, even if it hasn't been measured yet.
	HasShare bool `json:"-"`
	// NoSamples is the reason why samples are missing.
	NoSamples string `json:"no_samples,omitempty"`
	// Outputs names the operator's side outputs. If an operator has only side outputs, its samples are shown on their
	// pages.
	Outputs []string `json:"-"`
}

func operatorPage(ctx context.Context, r *request, a *app) (any, error) {
	o := a.graph.Operator(r.name("operator"))
	if o == nil {
		return nil, a.lacks("operator", r.name("operator"))
	}
	d := operatorData{appHead: a.appHead, Problems: a.problemsAt(link("apps", a.App, "operators", o.Name), false), Operator: operatorRow{Operator: *o}, Samples: []status.Sample{}}
	r.history.addApp(time.Now(), a.row())
	d.Shares, d.HasShare = r.history.sharesOf(a.App, o.Name)
	sampled := o.Name
	for _, e := range a.graph.Edges {
		if e.To == o.Name && o.Role == prop.Sink {
			sampled = e.From // a sink's output is the same as its input
		} else if e.From == o.Name && e.Carries == e.To && o.Store == "" {
			d.Outputs = append(d.Outputs, e.To)
		}
	}
	var err error = a.errHidden()
	if a.Access == seeRecords {
		d.Samples, err = r.samples(ctx, a, sampled)
	}
	if err != nil {
		d.NoSamples = errorText(err)
	}
	return d, nil
}

// lacks returns the error to show when an operator, store or entity isn't in the app's graph.
func (a *app) lacks(kind, name string) error {
	switch {
	case a.Access == seeTasks:
		return a.errHidden()
	case len(a.facts.Answering()) == 0:
		return errNoProcess
	}
	return notFound("app %q has no %s %q", a.App, kind, name)
}

// samples returns the latest samples across all processes. If a process fails, it returns the other processes'
// samples along with the error.
func (r *request) samples(ctx context.Context, a *app, operator string) ([]status.Sample, error) {
	answers, err := askAll[[]status.Sample](ctx, r, a, status.SamplesPath, url.Values{"operator": {operator}})
	all := []status.Sample{}
	for _, some := range answers {
		all = append(all, some[:min(len(some), maxSamples)]...)
	}
	slices.SortStableFunc(all, func(a, b status.Sample) int { return b.Seen.Compare(a.Seen) })
	return all[:min(len(all), maxSamples)], err
}
