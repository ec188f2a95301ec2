package console

import (
	"cmp"
	"context"
	"crypto/rand"
	"io"
	"net/http"
	"slices"

	"github.com/leatlog/leat/internal/engine/deploy"
)

// maxPlanBytes limits a plan, because the time of a comparison grows with the square of its size.
const maxPlanBytes = 256 << 10

// uploadedPlan is the last plan that a visitor has sent. It is too large for the address of the page that shows the comparison.
type uploadedPlan struct {
	id       string
	manifest *deploy.Manifest
}

type planData struct {
	appHead
	// Running is nil if the plan is not known.
	Running    *deploy.Manifest   `json:"running"`
	Comparison *deploy.Comparison `json:"comparison,omitempty"`
	Mistake    string             `json:"-"`
}

// Differences returns the differences, the most severe first.
func (d planData) Differences() []deploy.Difference {
	order := []deploy.Class{deploy.Incompatible, deploy.Orphaned, deploy.Rebuilt, deploy.New, deploy.Safe}
	return slices.SortedStableFunc(slices.Values(d.Comparison.Differences), func(a, b deploy.Difference) int {
		return slices.Index(order, a.Class) - slices.Index(order, b.Class)
	})
}

// Topics returns the topics of the running plan, without the changelogs.
func (d planData) Topics() []deploy.ManifestTopic {
	return slices.Concat(d.Running.Topics, d.Running.Repartitions)
}

func (r *request) runningPlan(ctx context.Context) (planData, error) {
	a, err := r.app(ctx)
	if err != nil {
		return planData{}, err
	}
	// A start compares with the stored plan, which also has the retired stores. An app without state stores none.
	stored, err := r.storedPlan(ctx, a.App)
	if err != nil {
		return planData{}, err
	}
	access, err := r.accessTo(ctx, topicsOf(stored).Topics) // during a deployment it can have other topics
	if err == nil && (a.Access == seeTasks || access == seeTasks) {
		return planData{}, statusError{http.StatusForbidden, "the plan is hidden: the app uses a topic that you may not describe, or that is excluded from the console"}
	}
	return planData{appHead: a.appHead, Running: cmp.Or(stored, a.plan)}, err
}

func planPage(ctx context.Context, r *request) (any, error) {
	d, err := r.runningPlan(ctx)
	switch id, uploaded := r.FormValue("new"), r.uploadedPlan.Load(); {
	case err != nil || id == "" || d.Running == nil:
	case uploaded == nil || uploaded.id != id || uploaded.manifest.App != d.App:
		d.Mistake, err = r.mistake(invalid("the console does not have this plan any more: send it again"))
	default:
		d.Comparison = deploy.NewComparison(d.Running, uploaded.manifest, &deploy.History{})
	}
	return d, err
}

// comparePlan compares the plan in the field file or plan with the running one. It changes nothing in the cluster.
func comparePlan(ctx context.Context, r *request) (result any, next string, err error) {
	d, err := r.runningPlan(ctx)
	if err != nil {
		return nil, "", err
	}
	text := []byte(r.PostFormValue("plan"))
	if file, _, err := r.FormFile("file"); err == nil {
		defer file.Close()
		if text, err = io.ReadAll(file); err != nil {
			return nil, "", err
		}
	}
	if len(text) > maxPlanBytes {
		return nil, "", invalid("the plan is larger than %s: use leat topology plan --file", size(maxPlanBytes))
	}
	m, err := deploy.DecodeManifest(text)
	switch {
	case err != nil:
		return nil, "", invalid("use the output of the new program with --plan=export (%v)", err)
	case m.App != d.App:
		return nil, "", invalid("this is a plan of app %q: use one of app %q", m.App, d.App)
	case d.Running == nil:
		return nil, "", notFound("app %q has no plan that you can read", d.App)
	}
	uploaded := &uploadedPlan{rand.Text(), m}
	r.uploadedPlan.Store(uploaded)
	return deploy.NewComparison(d.Running, m, &deploy.History{}), link("apps", d.App, "plan") + "?new=" + uploaded.id, nil
}
