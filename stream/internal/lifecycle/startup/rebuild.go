package startup

import (
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/leatlog/leat/stream/internal/lifecycle/deploy"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/stream/internal/lifecycle/transition"
	"github.com/leatlog/leat/stream/report"
)

// PendingRebuild returns the rebuild that Prepare has found necessary, or nil, and the manifest that was recorded then.
func (c *Checker) PendingRebuild() (*deploy.Rebuild, *deploy.Manifest, error) {
	if c.atStart.rebuild == nil {
		return nil, nil, nil
	}
	serving, err := plantopic.ManifestOf(c.atStart.record)
	if serving == nil { // the previous version was stateless and left no plan
		serving = &deploy.Manifest{App: c.app}
	}
	return c.atStart.rebuild, serving, err
}

// PlacesToDrain lists where a handover waits for the previous version's records in flight.
type PlacesToDrain struct {
	// Required has the places whose records would make Verify refuse the deploy. All also has the other repartition topics,
	// so that a record usually passes through the functions of only one version.
	Required, All []deploy.Place
}

// PlacesToDrain returns the places that Prepare has found.
func (c *Checker) PlacesToDrain() (places PlacesToDrain) {
	previous := c.atStart.previous
	for _, p := range previous.DrainablePlaces() {
		abandoning := slices.DeleteFunc(slices.Clone(c.atStart.differences), func(d deploy.Difference) bool { return !d.Abandons(p) })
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

// useRecordedChangelogs points the plan's stores at the changelogs that the app adopted from earlier rebuilds.
func (c *Checker) useRecordedChangelogs(ctx context.Context) error {
	r, err := c.lifecycle.Read(ctx)
	if err != nil {
		return err
	}
	recorded, err := plantopic.ManifestOf(r)
	if err != nil && !errors.Is(err, deploy.ErrManifest) { // the comparison will report an unreadable manifest
		return err
	}
	c.topics.UseRebuilds(recorded.Rebuilds())
	return nil
}

// Recheck returns a [report.PlanError] if the deploy would now be refused, for example because retention has overtaken
// its rebuild. It returns [transition.ErrConflict] if the app is changing, so that it can't tell. Call it after Prepare.
func (c *Checker) Recheck(ctx context.Context) error {
	_, err := c.judgeNow(ctx)
	return err
}

func (c *Checker) judgeNow(ctx context.Context) (v verdict, err error) {
	commits, err := plantopic.ReadCommits(ctx, c.client, c.app, false)
	if err != nil {
		return v, err
	}
	r, err := c.lifecycle.Read(ctx)
	if err != nil {
		return v, err
	}
	v, err = c.judge(ctx, r, commits, false)
	if err == nil && !c.hasChangelogsOf(v) {
		err = &report.PlanError{Differences: []string{errOtherRebuild.Error()}}
	}
	if err != nil && c.isChanging(ctx, r) { // another copy of this program may be taking over
		return v, transition.ErrConflict
	}
	return v, err
}

var errOtherRebuild = errors.New("the app or its input has changed since this process started, and now needs a different rebuild: start the process again")

// hasChangelogsOf reports whether v's manifest uses the same rebuilt changelogs that this process chose at startup.
func (c *Checker) hasChangelogsOf(v verdict) bool {
	inUse := &deploy.Manifest{Stores: v.manifest.Stores, Collected: v.manifest.Collected}
	return maps.Equal(inUse.Rebuilds(), c.topics.Manifest().Rebuilds())
}
