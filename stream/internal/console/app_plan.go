package console

import (
	"cmp"
	"context"
	"crypto/rand"
	"io"
	"net/http"
	"slices"

	"github.com/leatlog/leat/stream/internal/lifecycle/deploy"
)

// maxPlanBytes limits the size of an uploaded plan, because comparing plans takes quadratic time.
const maxPlanBytes = 256 << 10

// uploadedPlan is the last plan that a visitor uploaded. It is kept in the session because it is too large for the
// comparison page's URL.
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
	order := []deploy.Class{deploy.Incompatible, deploy.Orphaned, deploy.Rebuilt, deploy.New, deploy.Warning, deploy.Safe}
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
	// Prefer the stored plan: a starting program compares against it, and it includes retired stores. A stateless app may
	// not have one.
	stored, err := r.storedPlan(ctx, a.App)
	if err != nil {
		return planData{}, err
	}
	access, _, err := r.accessTo(ctx, a.App, topicsOf(stored).Topics) // check again: during a deploy, the stored plan may name other topics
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
		d.Mistake, err = r.mistake(invalid("the console no longer has this plan: upload it again"))
	default:
		d.Comparison, err = d.compareWith(uploaded.manifest)
	}
	return d, err
}

// comparePlan compares the running plan with the one submitted in the "file" or "plan" form field. It doesn't change
// the cluster.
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
		return nil, "", invalid("this is not a valid plan: run the new program with --plan=export, and upload its output (%v)", err)
	case m.App != d.App:
		return nil, "", invalid("this plan belongs to app %q: upload a plan for app %q", m.App, d.App)
	case d.Running == nil:
		return nil, "", notFound("app %q has no plan that you can read", d.App)
	}
	uploaded := &uploadedPlan{rand.Text(), m}
	r.uploadedPlan.Store(uploaded)
	compared, err := d.compareWith(m)
	return compared, link("apps", d.App, "plan") + "?new=" + uploaded.id, err
}

// compareWith compares a program with the running one. It assumes that the inputs are complete.
func (d planData) compareWith(program *deploy.Manifest) (*deploy.Comparison, error) {
	return deploy.Advised(program, func(edited *deploy.Manifest) (*deploy.Comparison, error) {
		return deploy.NewComparison(d.Running, edited, &deploy.History{}), nil
	})
}
