package streamtest

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/entityinfo"
	"github.com/leatlog/leat/stream/internal/lifecycle/deploy"
	"github.com/leatlog/leat/stream/internal/testenv/memcluster"
	"github.com/leatlog/leat/topology"
)

// Deploy switches to another version of the topology. As in a real app, each store is kept, migrated or rebuilt from
// the records sent so far, and table outputs receive corrections. If a real app would refuse the new version, or if
// the rebuild fails, Deploy returns an error and the previous version keeps running.
//
// Like [Driver.Crash], Deploy discards uncommitted work. But if the change requires a drain, or if a rebuilt store
// would receive records out of order, the previous version first processes and commits all records.
//
// In a test, records never expire and dead letters count as discarded, so a real app may refuse a rebuild that
// succeeds here. A topic counts as compacted only if the topology declares it so.
func (d *Driver) Deploy(top *topology.Topology) error {
	d.t.Helper()
	built, err := top.Build()
	d.must(err)
	next := plan.Open(built).For(appID).Using(d.registry)
	readBack(next)
	change, err := d.cluster.Compare(next)
	var targets plan.Offsets
	if err == nil && change.Refusal() == nil {
		targets, err = change.ChooseTargets(nil)
	}
	needsCommit := err == nil && (change.NeedsDrain || len(targets) > 0)
	if needsCommit && d.err == nil {
		d.Commit()
		change, err = d.cluster.Compare(next)
	}
	if err != nil {
		return err
	}
	change.Amend(d.misreadEvents(next))
	if err := change.Refusal(); err != nil {
		return err
	}
	var rebuilt deploy.Outcome
	if change.Rebuild != nil {
		if rebuilt, err = d.rebuild(change); err != nil {
			return fmt.Errorf("the rebuild has failed, and the stores are unchanged: %w", err)
		}
	}
	d.cluster = change.Adopt(rebuilt)
	d.plan = d.cluster.Plan()
	d.Crash()
	return nil
}

// rebuild recomputes the changed stores in a second driver, until they are ready for the cutover.
func (d *Driver) rebuild(change *memcluster.Deploy) (deploy.Outcome, error) {
	d.t.Helper()
	cluster, err := change.StartRebuild()
	if err != nil {
		return deploy.Outcome{}, err
	}
	cluster.Rebuild.ServingHasStopped = true
	second := &Driver{t: d.t, plan: cluster.Plan(), cluster: cluster, now: d.now, cacheBytes: d.cacheBytes, observer: newObserver()}
	readBack(second.plan)
	second.start()
	err = second.reachCut()
	second.close()
	var outcome deploy.Outcome
	if err == nil {
		outcome, err = change.Verify(cluster.Rebuild, second.now)
	}
	if err != nil {
		cluster.Rebuild.Discard()
	}
	return outcome, err
}

func (d *Driver) reachCut() error {
	for range maxEndRounds {
		if err := d.commitAll(); err != nil {
			return err
		}
		if position := d.cluster.Rebuild.Position(d.now); position.Complete() {
			return position.CheckSeamless()
		}
		d.now = d.now.Add(time.Second) // a record may be waiting for its retry
	}
	return errors.New("it doesn't reach the end of the input: look for a function that keeps failing under a Retry policy")
}

// misreadEvents returns an incompatibility for each entity whose recorded events the next version would misread.
func (d *Driver) misreadEvents(next *plan.Physical) (found []deploy.Difference) {
	for _, e := range next.Entities {
		for _, r := range slices.Concat(d.cluster.Log[entityinfo.Events.Of(e.Name)]...) {
			if err := e.Code.CheckEvent(r.Value); err != nil {
				found = append(found, deploy.Difference{Class: deploy.Incompatible, Operator: e.Name, What: err.Error(),
					Choices: []deploy.Choice{deploy.Manual("use Upgrade, StoredName or Removed").Keeping()}})
				break
			}
		}
	}
	return found
}
