package console

import (
	"fmt"
	"strings"

	"github.com/leatlog/leat/stream/report"
)

// rebuildRow is a running rebuild, as its app's pages show it.
type rebuildRow struct {
	// App is the rebuild's own app ID. A rebuild has the same pages as an app, but doesn't appear in app lists.
	App string `json:"app"`
	// Progress is nil if no process answers.
	Progress *report.CatchUp `json:"progress"`
	CaughtUp bool            `json:"caught_up"`
	// Stores and Changes are for display only. They are empty if the visitor may not see the rebuild's topology.
	Stores  string   `json:"-"`
	Changes []string `json:"-"`
}

func (a *app) asRebuild() rebuildRow {
	row := rebuildRow{App: a.App}
	reported := a.facts.RebuildProgress()
	if reported == nil {
		return row
	}
	row.Progress = new(reported.Progress)
	row.CaughtUp = reported.CaughtUp
	if a.Access != seeTasks {
		row.Stores = fmt.Sprintf("%.300s", strings.Join(reported.Stores, ", "))
		row.Changes = shortFindings(reported.Changes)
	}
	return row
}

// Bar returns the progress for the template. Progress must not be nil.
func (r rebuildRow) Bar() progressBar { return progressBar(*r.Progress) }

// shortFindings limits the lines about rebuilt stores, which come from an app that the console can't trust.
func shortFindings(lines []string) (short []string) {
	const most = 20
	for _, line := range lines[:min(len(lines), most)] {
		short = append(short, fmt.Sprintf("%.300s", line))
	}
	return short
}
