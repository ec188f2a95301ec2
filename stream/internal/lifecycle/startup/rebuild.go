package startup

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/leatlog/leat/stream/internal/lifecycle/deploy"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/stream/internal/lifecycle/transition"
	"github.com/leatlog/leat/stream/internal/manifest"
	"github.com/leatlog/leat/stream/report"
)

// PendingRebuild returns the rebuild that Prepare has found necessary, or nil.
func (c *Checker) PendingRebuild() *deploy.Rebuild { return c.atStart.compared.Rebuild }

// ServingManifest returns the manifest that was recorded during Prepare, or an empty one. It includes topics that have been deleted.
func (c *Checker) ServingManifest() (*manifest.Manifest, error) {
	recorded, err := plantopic.ManifestOf(c.atStart.record)
	return cmp.Or(recorded, &manifest.Manifest{App: c.App}), err
}

// PlacesToDrain lists where a handover waits for the previous version's records in flight.
type PlacesToDrain struct {
	// Required has the places whose records would make Verify refuse the deploy. All also has the other repartition topics,
	// so that a record usually passes through the functions of only one version.
	Required, All []manifest.WaitingPlace
}

// PlacesToDrain returns the places that Prepare has found.
func (c *Checker) PlacesToDrain() (places PlacesToDrain) {
	previous := c.atStart.previous
	for _, p := range previous.DrainablePlaces() {
		abandoning := slices.DeleteFunc(slices.Clone(c.atStart.compared.Differences), func(d deploy.Difference) bool { return !d.Abandons(p) })
		if slices.ContainsFunc(abandoning, func(d deploy.Difference) bool { return d.CanAwaitDrain(p) }) {
			places.Required = append(places.Required, p)
		}
		if len(abandoning) > 0 || slices.Contains(previous.RepartitionPlaces(), p) {
			places.All = append(places.All, p)
		}
	}
	return places
}

// AdoptedRebuilds returns the IDs of the rebuilds whose changelogs the app has. Call it after Settle.
func (c *Checker) AdoptedRebuilds() []string {
	return slices.Compact(slices.Sorted(maps.Values(c.atStart.manifest.Rebuilds())))
}

// Recheck returns a [report.PlanError] if the deploy would now be refused, for example because retention has overtaken
// its rebuild. It returns [transition.ErrConflict] if the app is changing, so that it can't tell. Call it after Prepare.
func (c *Checker) Recheck(ctx context.Context) error {
	_, err := c.judgeNow(ctx)
	return err
}

func (c *Checker) judgeNow(ctx context.Context) (v verdict, err error) {
	v, err = c.readApp(ctx)
	if err != nil {
		return v, err
	}
	err = c.judge(ctx, &v, waitingStage)
	if err != nil && c.isChanging(ctx, v.record) { // another copy of this program may be taking over
		return v, transition.ErrConflict
	}
	return v, err
}

var errOtherRebuild = &report.PlanError{Differences: []string{
	"the app or its input has changed since this process started, and now needs a different rebuild: start the process again",
}}
