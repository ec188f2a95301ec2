package streamtest

import (
	"errors"
	"slices"

	"github.com/leatlog/leat/internal/engine/deploy"
	"github.com/leatlog/leat/internal/engine/entityinfo"
	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/topology"
)

// Deploy continues with another version of the topology, to test a [topology.Migrate]. Like [Driver.Crash], it discards what was not
// committed, and restores the stores from their changelogs. With [ManualCommit], call [Driver.Commit] first to keep everything.
//
// If an app would refuse to start the new version, Deploy returns the reasons, and the former version keeps running. It counts
// repartition topics as drained. The two versions must have the same topics and stores.
func (d *Driver) Deploy(top *topology.Topology) error {
	d.t.Helper()
	built, err := top.Build()
	d.must(err)
	next := plan.Open(built).Using(d.registry)
	compared := deploy.NewComparison(deploy.NewManifest(d.plan, appID, nil), deploy.NewManifest(next, appID, nil), nil)
	compared.Amend(d.misreadEvents(next))
	if compared.Class == deploy.Incompatible {
		return errors.New(compared.String())
	}
	if !slices.Equal(slices.Concat(d.plan.Topics(appID)), slices.Concat(next.Topics(appID))) {
		d.t.Fatalf("streamtest: Deploy needs a topology with the same topics and stores in the same order: test other changes with a broker\n%v", compared)
	}
	readBack(next)
	d.plan = next
	d.cluster.Deploy(next)
	d.Crash()
	return nil
}

// misreadEvents returns a difference for each entity of which another version would misread a recorded event.
func (d *Driver) misreadEvents(next *plan.Physical) (found []deploy.Difference) {
	for _, e := range next.Entities {
		for _, r := range slices.Concat(d.cluster.Log[e.Name+entityinfo.EventsSuffix]...) {
			if err := e.Code.CheckEvent(r.Value); err != nil {
				found = append(found, deploy.Difference{Class: deploy.Incompatible, Operator: e.Name, What: err.Error(), Do: "use Upgrade, StoredName or Removed"})
				break
			}
		}
	}
	return found
}
