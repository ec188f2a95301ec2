package console

import (
	"context"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/leatlog/leat/internal/background"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/internal/tool/inspect"
	"github.com/leatlog/leat/stream/internal/health/apphealth"
	"github.com/leatlog/leat/stream/internal/lifecycle/deploy"
	"github.com/leatlog/leat/stream/report"
)

// appsPatience is how long the overview and search pages wait for app data. It is short so that an unresponsive
// process can't slow these pages down.
const appsPatience = 150 * time.Millisecond

// searchedStores and maxStoreName limit the number and length of store names that a session indexes per app.
const searchedStores, maxStoreName = 100, plan.MaxTopicLength

// appRow is a row in the table of apps. Its rates count only external topics.
type appRow struct {
	appHead
	Processes int      `json:"processes"`
	Tasks     int      `json:"tasks"`
	In        *float64 `json:"in_rate"`
	Out       *float64 `json:"out_rate"`
	Dropped   *int64   `json:"dropped"`
	Lag       *int64   `json:"lag"`
	// WatermarkAge is how far the app's watermark is behind the clock, in milliseconds.
	WatermarkAge *int64          `json:"watermark_age_ms"`
	CatchUp      *report.CatchUp `json:"catch_up"`
	Rebuilds     []rebuildRow    `json:"rebuilds,omitempty"`
	Problems     []problem       `json:"problems"`
	// Rebuilt says how the last deploy has changed the stores that it rebuilt.
	Rebuilt []string `json:"-"`

	parts []searchResult
	// counts holds the number of passed or matched records per operator.
	counts map[string]plan.Count
}

// WatermarkText describes the app's watermark, as in "5 s ago".
func (r appRow) WatermarkText() string {
	if r.WatermarkAge == nil {
		return unknown
	}
	now := time.Now()
	return watermarkText(now.Add(-time.Duration(*r.WatermarkAge)*time.Millisecond), now)
}

func (a *app) row() appRow {
	row := appRow{appHead: a.appHead, Processes: len(a.facts.Processes), Lag: a.lag, WatermarkAge: a.watermarkAge(), CatchUp: a.catchUp(), Problems: a.listedProblems()}
	if a.Access != seeTasks {
		row.Rebuilt = shortFindings(deploy.LastFindings(a.facts.Manifest))
	}
	for _, rebuild := range a.rebuilds {
		row.Rebuilds = append(row.Rebuilds, rebuild.asRebuild())
	}
	for _, p := range a.facts.Processes {
		row.Tasks += len(p.Tasks)
	}
	row.counts = shareCounts(&a.graph)
	for _, o := range a.operators() {
		if a.FromPlan {
			break // leave the statistics nil, so they show as unknown rather than zero
		}
		inspect.Add(&row.Dropped, new(int64(o.AllDropped())))
		switch o.Role {
		case prop.Source:
			inspect.Add(&row.In, &o.InRate)
		case prop.Sink:
			inspect.Add(&row.Out, &o.OutRate)
		}
	}
	for _, name := range a.EntityNames {
		row.parts = append(row.parts, searchResult{"entity", name, a.App, link("apps", a.App, "entities", name)})
	}
	for _, s := range a.graph.Stores {
		if len(row.parts) < searchedStores && len(s.Name) <= maxStoreName && entityOfStore(a.EntityNames, s.Name) == "" {
			row.parts = append(row.parts, searchResult{"store", s.Name, a.App, link("apps", a.App, "stores", s.Name)})
		}
	}
	return row
}

// watermarkAge returns the age of the app's watermark in milliseconds, or nil if it has none.
func (a *app) watermarkAge() (age *int64) {
	if watermark := a.graph.Watermark(); !watermark.IsZero() {
		age = new(max(0, time.Since(watermark).Milliseconds()))
	}
	return age
}

// apps returns all apps, refreshing the list if it is stale. If ctx is done before the refresh finishes, it returns
// the previous list.
func (s *session) apps(ctx context.Context, now *snapshot) []appRow {
	_ = background.Await(ctx, func() { // after an error, the refresh continues for later requests
		_, _ = s.appSurveys.get(s.console.refresh/2, func() (struct{}, error) {
			s.appRows.Store(new(s.surveyApps(now)))
			return struct{}{}, nil
		})
	})
	if rows := s.appRows.Load(); rows != nil {
		return slices.Clone(*rows)
	}
	var rows []appRow
	for _, g := range now.listedApps() {
		rows = append(rows, appRow{appHead: appHead{App: g.Name, State: loading, Health: apphealth.Unknown, Access: seeTasks}, Lag: g.Lag})
	}
	return rows
}

// loading is the state shown for an app until its first query completes.
const loading = "loading"

func (s *session) surveyApps(now *snapshot) []appRow {
	ctx, cancel := context.WithTimeout(s.ctx, loadTimeout-defaultPartTimeout)
	defer cancel()
	groups := now.listedApps()
	rows := make([]appRow, len(groups))
	var loading errgroup.Group
	loading.SetLimit(askedAtOnce)
	for i, g := range groups {
		loading.Go(func() error {
			ports := s.console.ports.Lease()
			defer ports.Release()
			err := s.console.contain(func() error {
				a, err := s.loadApp(ctx, ports, now, g)
				if err == nil {
					rows[i] = a.row()
					s.history.addApp(time.Now(), rows[i])
				}
				return err
			})
			if err != nil {
				rows[i] = appRow{appHead: appHead{App: g.Name, State: "unknown", Health: apphealth.Unknown, Access: seeTasks}, Lag: g.Lag,
					Problems: []problem{{Severity: unchecked, Title: "The console could not load app " + g.Name, Action: errorText(err)}}}
			}
			return nil
		})
	}
	_ = loading.Wait() // errors are reported in the rows instead
	return rows
}

// appResults returns the apps, their entities and their stores for the search.
func (s *session) appResults(ctx context.Context, now *snapshot) (all []searchResult) {
	for _, g := range now.listedApps() {
		all = append(all, searchResult{"app", g.Name, "", link("apps", g.Name)})
	}
	ctx, cancel := context.WithTimeout(ctx, appsPatience)
	defer cancel()
	for _, row := range s.apps(ctx, now) {
		all = append(all, row.parts...)
	}
	return all
}

type appsData struct {
	listing
	Problems []problem `json:"problems"`
	Apps     []appRow  `json:"apps"`
}

func appsPage(ctx context.Context, r *request, s *snapshot) (any, error) {
	var d appsData
	apps := r.apps(ctx, s)
	d.Problems = bySeverity(s.gaps, appProblems(apps, listedProblems))
	d.Apps, d.listing = paginate(r, slices.DeleteFunc(apps, func(a appRow) bool { return !r.asksFor(a.App) }))
	return d, nil
}
