package cli

import (
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/leatlog/leat/internal/security/printable"
	"github.com/leatlog/leat/stream/internal/health/apphealth"
	"github.com/leatlog/leat/stream/report"
)

// rebuildJSON is one of an app's rebuilds.
type rebuildJSON struct {
	// App is the rebuild's own app ID.
	App       string `json:"app"`
	Processes int    `json:"processes"`
	// Rebuild is nil if no process answers.
	*report.Rebuild
}

func (a *appJSON) addRebuild(rebuild *apphealth.Facts) {
	if rebuild.GroupErr == nil { // a rebuild whose group is unreadable is reported under Unchecked instead
		a.Rebuilds = append(a.Rebuilds, rebuildJSON{App: rebuild.App, Processes: len(rebuild.Processes), Rebuild: rebuild.RebuildProgress()})
	}
}

// stateWithProgress returns the state for the list of apps, such as "rebuilding (40%, 1m30s left)".
func (a *appJSON) stateWithProgress() string {
	i := slices.IndexFunc(a.Rebuilds, func(r rebuildJSON) bool { return r.Rebuild != nil })
	if a.State != "rebuilding" || i < 0 {
		return a.State
	}
	if a.Rebuilds[i].CaughtUp {
		return "rebuilding (caught up)"
	}
	p := a.Rebuilds[i].Progress
	percent := 100 * (p.Total - p.Left) / max(1, p.Total)
	if p.SecondsLeft == 0 {
		return fmt.Sprintf("rebuilding (%d%%)", percent)
	}
	return fmt.Sprintf("rebuilding (%d%%, %v left)", percent, time.Duration(p.SecondsLeft)*time.Second)
}

func printRebuild(w io.Writer, app *appJSON, r rebuildJSON) {
	if r.Processes == 0 {
		fmt.Fprintf(w, "\na rebuild has stopped: deploy its program again to resume it, or run `leat app reset %s` to abandon it\n", r.App)
		return
	}
	progress := "stores: no process reports the progress"
	if r.Rebuild != nil {
		progress = printable.String(r.Rebuild.String())
	}
	fmt.Fprintf(w, "\nrebuilding %s\n", progress)
	if r.Rebuild != nil && len(r.Changes) > 0 {
		printFindings(w, r.Changes)
		fmt.Fprintln(w, "  the rebuild trails the app, so rows that were just updated count as different too")
	}
	if len(app.Processes) == 0 {
		fmt.Fprintln(w, "  the previous version isn't running, so the output is paused until the rebuild ends")
	}
	fmt.Fprintf(w, "  `leat app describe %s` shows the rebuild's processes\n", r.App)
}

func printFindings(w io.Writer, lines []string) {
	for _, line := range lines {
		fmt.Fprintf(w, "  %s\n", printable.String(line))
	}
}
