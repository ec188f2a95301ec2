package console

import (
	"cmp"
	"context"
	"net/http"
	"slices"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/stream/internal/manifest"
)

type planData struct {
	appHead
	// Running is nil if the plan is not known.
	Running *manifest.Manifest `json:"running"`
}

// Topics returns the topics of the running plan, without the changelogs.
func (d planData) Topics() []manifest.Topic {
	return slices.Concat(d.Running.Topics, d.Running.Repartitions)
}

func planPage(ctx context.Context, r *request, a *app) (any, error) {
	if client.IsOutage(a.facts.PlanErr) {
		return nil, a.facts.PlanErr
	}
	// Prefer the stored plan: a starting program compares against it, and it includes retired stores. A stateless app may
	// not have one.
	stored := a.facts.Manifest
	access, _, err := r.accessTo(ctx, a.App, topicsOf(stored).Topics) // check again: during a deploy, the stored plan may name other topics
	if err == nil && (a.Access == seeTasks || access == seeTasks) {
		return nil, statusError{http.StatusForbidden, "the plan is hidden: the app uses a topic that you may not describe, or that is excluded from the console"}
	}
	return planData{appHead: a.appHead, Running: cmp.Or(stored, a.plan)}, err
}
