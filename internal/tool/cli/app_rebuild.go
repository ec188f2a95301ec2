package cli

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/leatlog/leat/internal/engine/deploy"
	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/engine/status"
	"github.com/leatlog/leat/internal/security/printable"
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

// addRebuilds adds the app's pending rebuilds and their problems. manifest can be nil.
func (a *appJSON) addRebuilds(ctx context.Context, s *session, manifest *deploy.Manifest) error {
	topics, err := s.TopicNames(ctx)
	if err != nil {
		return err
	}
	adopted := map[string]bool{}
	for _, id := range manifest.Rebuilds() {
		adopted[plan.RebuildApp(a.App, id)] = true
	}
	slices.Sort(topics)
	for _, topic := range topics {
		name, isPlan := strings.CutSuffix(topic, plan.ManifestTopicName(""))
		if owner, _ := plan.RebuildOwner(name); !isPlan || owner != a.App || adopted[name] {
			continue
		}
		rebuild, err := s.describeApp(ctx, name)
		if err != nil {
			return err
		}
		a.addRebuild(rebuild)
	}
	return nil
}

func (a *appJSON) addRebuild(rebuild *appJSON) {
	r := rebuildJSON{App: rebuild.App, Processes: len(rebuild.Processes)}
	for _, p := range rebuild.Processes {
		if p.Health != nil {
			r.Rebuild = status.LongerRebuild(r.Rebuild, p.Health.Rebuild)
		}
	}
	a.Rebuilds = append(a.Rebuilds, r)
	for _, p := range rebuild.Problems {
		p.Title = status.RebuildPrefix + p.Title
		a.Problems = append(a.Problems, p)
	}
	isUneventful := a.State == "running" || a.State == "stopped"
	if r.Processes > 0 && isUneventful {
		a.State = "rebuilding"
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
	name := printable.String(r.App)
	if r.Processes == 0 {
		fmt.Fprintf(w, "\na rebuild has stopped: deploy its program again to resume it, or run `leat app reset %s` to abandon it\n", name)
		return
	}
	progress := "stores: no process reports the progress"
	if r.Rebuild != nil {
		progress = printable.String(r.Rebuild.String())
	}
	fmt.Fprintf(w, "\nrebuilding %s\n", progress)
	if len(app.Processes) == 0 {
		fmt.Fprintln(w, "  the previous version isn't running, so the output is paused until the rebuild ends")
	}
	fmt.Fprintf(w, "  `leat app describe %s` shows the rebuild's processes\n", name)
}
