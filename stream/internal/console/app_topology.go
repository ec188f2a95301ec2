package console

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/leatlog/leat/stream/internal/health/status"
	"github.com/leatlog/leat/stream/report"
)

type topologyData struct {
	appRow
	appHistory
	Operators []operatorRow `json:"operators"`
	Edges     []status.Edge `json:"edges"`
	Sources   []sourceRow   `json:"sources"`
	Stores    []storeRow    `json:"stores"`
	Entities  []entityRow   `json:"entities"`
	// Unfolded is set if the diagram shows a box for every operator.
	Unfolded bool `json:"-"`
}

// sourceRow is a source with the watermark of its operator.
type sourceRow struct {
	status.Source
	Reader operatorRow `json:"-"`
}

type storeRow struct {
	status.Store
	Link string `json:"-"`
}

// HitRate returns the store's cache hit rate as a percentage.
func (s storeRow) HitRate() string {
	if s.CacheHits+s.CacheMisses <= 0 {
		return unknown
	}
	return percent(float64(s.CacheHits) / float64(s.CacheHits+s.CacheMisses))
}

// percent formats a fraction between 0 and 1 as a percentage.
func percent(share float64) string {
	if share > 0 && share < 0.001 {
		return "<0.1%"
	}
	return rate(100*share) + "%"
}

func topologyPage(ctx context.Context, r *request, a *app) (any, error) {
	a.fallBackToPlan()
	d := topologyData{
		appRow: a.row(), Operators: a.operators(), Edges: append([]status.Edge{}, a.graph.Edges...), Sources: []sourceRow{}, Stores: []storeRow{},
		Entities: a.entityRows(), Unfolded: r.FormValue("operators") == "all",
	}
	d.appHistory = r.history.addApp(time.Now(), d.appRow)
	d.Problems = a.problemsAt(link("apps", a.App), true)
	for _, s := range a.graph.Sources {
		d.Sources = append(d.Sources, sourceRow{s, operatorRow{Operator: orZero(a.graph.Operator(s.Operator))}})
	}
	for _, s := range a.graph.Stores {
		d.Stores = append(d.Stores, storeRow{s, link("apps", a.App, "stores", s.Name)})
	}
	sortRows(r, d.Operators, map[string]func(operatorRow) float64{
		"busy":    func(o operatorRow) float64 { return o.Busy },
		"dropped": func(o operatorRow) float64 { return float64(o.AllDropped()) },
	})
	return d, nil
}

// fallBackToPlan builds the topology from the stored plan if no process is responding. It does nothing during a
// rebalance, because the processes will be back shortly.
func (a *app) fallBackToPlan() {
	if len(a.facts.Answering()) > 0 || a.facts.Rebalancing || !a.plan.IsRecorded() || partsOf(a.plan) > maxGraphParts {
		return
	}
	a.graph = status.GraphOfManifest(a.plan)
	a.EntityNames = a.findEntities()
	a.FromPlan = true
}

// ListedStores returns the stores to list on the page. Entities have their own pages, so their stores are listed only
// if the diagram is unfolded.
func (d topologyData) ListedStores() []storeRow {
	return slices.DeleteFunc(slices.Clone(d.Stores), func(s storeRow) bool { return !d.Unfolded && entityOfStore(d.EntityNames, s.Name) != "" })
}

// Dropping returns the operators that have dropped records. Plain filters come last.
func (d topologyData) Dropping() []operatorRow {
	rows := slices.DeleteFunc(slices.Clone(d.Operators), func(o operatorRow) bool { return len(o.Reasons()) == 0 })
	slices.SortStableFunc(rows, func(a, b operatorRow) int { return cmp.Compare(b.AllDropped(), a.AllDropped()) })
	return rows
}

// Hot returns the operators with hot keys.
func (d topologyData) Hot() []operatorRow {
	return slices.DeleteFunc(slices.Clone(d.Operators), func(o operatorRow) bool { return len(o.HotKeys) == 0 })
}

// Waiting returns the operators whose results depend on their watermark.
func (d topologyData) Waiting() []operatorRow {
	return slices.DeleteFunc(slices.Clone(d.Operators), func(o operatorRow) bool { return o.Store == "" || !orZero(o.Watermark).Needed })
}

// Bar returns the catch-up progress. CatchUp must not be nil.
func (d topologyData) Bar() progressBar { return progressBar(*d.CatchUp) }

// progressBar shows the progress of a backlog or a rebuild.
type progressBar report.CatchUp

// Processed returns the number of offsets processed so far.
func (b progressBar) Processed() int64 { return b.Total - b.Left }

// TimeLeft returns the estimated time remaining.
func (b progressBar) TimeLeft() string { return duration(1000 * float64(b.SecondsLeft)) }
