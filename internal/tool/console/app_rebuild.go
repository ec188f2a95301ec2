package console

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/engine/status"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/stream/report"
)

// rebuildRow is a running rebuild, as its app's pages show it.
type rebuildRow struct {
	// App is the rebuild's own app ID. It has the pages of an app, but lists leave it out.
	App string `json:"app"`
	// Progress is nil if no process answers.
	Progress *report.CatchUp `json:"progress"`
	CaughtUp bool            `json:"caught_up"`
	// Stores is for display only. It is empty if the visitor may not see the rebuild's topology.
	Stores string `json:"-"`

	problems []problem
}

// attachRebuilds ties the groups of rebuilds to their apps. A rebuild whose app is gone stays in the lists.
func (s *snapshot) attachRebuilds() {
	for i := range s.groups {
		g := &s.groups[i]
		name, isRebuild := plan.RebuildOwner(g.Name)
		if !isRebuild {
			continue
		}
		if owner := slices.IndexFunc(s.groups, func(o groupRow) bool { return o.App && o.Name == name }); owner >= 0 {
			g.isRebuild = true
			s.groups[owner].rebuilds = append(s.groups[owner].rebuilds, g.Name)
		}
	}
}

// isListedApp reports whether the group appears in the lists of apps.
func (g groupRow) isListedApp() bool { return g.App && !g.isRebuild }

// loadRebuilds returns an app's running rebuilds.
func (s *session) loadRebuilds(ctx context.Context, ports *status.Lease, g groupRow) (rows []rebuildRow, err error) {
	for _, name := range g.rebuilds {
		rebuild, err := s.loadApp(ctx, ports, groupRow{Name: name})
		switch {
		case errors.Is(err, client.ErrUnknownGroup), errors.Is(err, client.ErrUnknownTopic): // it has just been removed
		case errors.Is(err, client.ErrNotAuthorized): // the visitor may still see the app
		case err != nil:
			return nil, err
		case len(rebuild.processes) > 0:
			rows = append(rows, rebuild.asRebuild())
		}
	}
	return rows, nil
}

func (a *app) asRebuild() rebuildRow {
	row := rebuildRow{App: a.App, problems: a.problems()}
	var reported *report.Rebuild
	for _, p := range a.answering() {
		reported = status.LongerRebuild(reported, p.status.Rebuild)
	}
	if reported == nil {
		return row
	}
	row.Progress = new(reported.Progress)
	row.CaughtUp = reported.CaughtUp
	if a.Access != seeTasks {
		row.Stores = fmt.Sprintf("%.300s", strings.Join(reported.Stores, ", "))
	}
	return row
}

// rebuildProblems returns the problems of the app's rebuilds. Their links lead to the rebuilds' own pages.
func (a *app) rebuildProblems() (problems []problem) {
	for _, r := range a.rebuilds {
		for _, p := range r.problems {
			p.App = a.App
			p.Title = status.RebuildPrefix + p.Title
			problems = append(problems, p)
		}
	}
	return problems
}

// Bar returns the progress for the template. Progress must not be nil.
func (r rebuildRow) Bar() progressBar { return progressBar(*r.Progress) }
