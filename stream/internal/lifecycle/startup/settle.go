package startup

import (
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"slices"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/leatlog/leat/internal/pause"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/rollupinfo"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/stream/internal/entity/catalog"
	"github.com/leatlog/leat/stream/internal/lifecycle/deploy"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/stream/internal/manifest"
	"github.com/leatlog/leat/stream/internal/topics"
	"github.com/leatlog/leat/stream/report"
)

// A process must change nothing until it is sure to run. Suppose that a new version's canary recorded its plan and was
// then removed. None of the old processes could restart.
//
// So Prepare only compares the plans, in order to refuse early. If the program needs a handover, Verify compares them again
// while the app is held, and package transition commits the result. Once the program is the recorded one, each process
// calls Settle before it runs tasks.

const (
	// rebalanceWait limits how long Prepare postpones a refusal during a rebalance. rebalancePoll is how often it retries.
	rebalanceWait = 15 * time.Second
	rebalancePoll = 100 * time.Millisecond
)

// Deployer takes a process through its start. Call [Deployer.Prepare] or [Deployer.PrepareRescale] once. The other
// methods are then safe for concurrent use.
type Deployer struct {
	*Config
	checker  *Checker
	creator  *topics.Creator
	result   *Result
	foundIDs func(map[string]state.LogID)
	// guards and program are set by Prepare or PrepareRescale, and rescales by the latter.
	guards   []*catalog.Guard
	program  string
	rescales bool

	// busy is held during Verify and Settle.
	busy *semaphore.Weighted
	// verified is the result of the last successful Verify. hasRun is set once the process has been assigned tasks.
	verified verdict
	hasRun   bool
}

// NewDeployer returns a Deployer. It does not ask the cluster yet. Prepare and the first Settle pass the IDs of all the
// app's topics to foundIDs, which may keep the map.
func NewDeployer(cfg Config, creator *topics.Creator, foundIDs func(map[string]state.LogID)) *Deployer {
	c := NewChecker(cfg)
	result := &Result{app: c.App, topics: c.Topics, ids: c.IDs, ready: make(chan struct{})}
	return &Deployer{Config: c.Config, checker: c, creator: creator, result: result, foundIDs: foundIDs, busy: semaphore.NewWeighted(1)}
}

// Checker returns the Checker that Prepare and Settle use.
func (d *Deployer) Checker() *Checker { return d.checker }

// Lifecycle returns the log with the app's record.
func (d *Deployer) Lifecycle() *plantopic.Log { return d.checker.lifecycle }

// Program returns the program's ID for [transition.Record].
func (d *Deployer) Program() string { return d.program }

// IsRebuilding reports whether the program needs a rebuild that the app hasn't adopted yet.
func (d *Deployer) IsRebuilding() bool {
	return d.checker.PendingRebuild() != nil && !d.result.IsSettled()
}

// IsRescaling reports whether the process was prepared by [Deployer.PrepareRescale], and hasn't served the app yet.
func (d *Deployer) IsRescaling() bool { return d.rescales && !d.result.IsSettled() }

// NeedsHandover reports whether the process can't simply begin in a vacant app, because its changelogs are incomplete.
func (d *Deployer) NeedsHandover() bool { return d.IsRebuilding() || d.IsRescaling() }

// programID hashes the sub-topologies, their source topics, their operators' waits and the [deploy.Structure].
func programID(p *plan.Physical, app string) string {
	h := fnv.New64a()
	for i := range p.SubTopologies {
		topics := p.SubTopologies[i].TopicsWithoutRedrives(app) // programs with different error policies can run side by side
		slices.Sort(topics)
		fmt.Fprintln(h, i, topics)
		if slices.ContainsFunc(p.SubTopologies[i].Operators, func(o plan.Operator) bool { return len(o.Rules) > 0 }) {
			fmt.Fprintln(h, rollupinfo.Protocol)
		}
		for _, o := range p.SubTopologies[i].Operators {
			if o.WaitMS > 0 { // tasks must agree on how far results can lag, see plan.FormerLag
				fmt.Fprintln(h, o.Store, o.WaitMS)
			}
		}
	}
	fmt.Fprint(h, deploy.Structure(manifest.New(p, app, nil)))
	return fmt.Sprintf("%016x", h.Sum64())
}

// Result returns the Result that Prepare and Settle fill in.
func (d *Deployer) Result() *Result { return d.result }

// Prepare combines the plan with the topics of the cluster, and compares it with the plan of the last run. It changes nothing,
// except that it creates the empty topics of new sources: like all inputs, they must exist before their IDs are recorded.
func (d *Deployer) Prepare(ctx context.Context) error {
	if err := plantopic.CheckRelease(ctx, d.Client, d.App); err != nil {
		return err
	}
	if err := d.checker.awaitOldProcesses(ctx); err != nil {
		return err
	}
	for began := time.Now(); ; {
		v, err := d.checker.compareAtStart(ctx)
		// A deploy can be refused because the app is running. But the running process may be another copy of this program
		// that is about to record its plan, so retry while things are changing.
		if _, refused := errors.AsType[*report.PlanError](err); refused && time.Since(began) < rebalanceWait && d.checker.isChanging(ctx, v.record) &&
			pause.For(ctx, rebalancePoll) {
			continue
		}
		if err == nil {
			err = d.guardEntities(ctx)
		}
		if err == nil {
			err = d.creator.CreateFeeds(ctx)
		}
		if err != nil {
			return err
		}
		d.logDifferences(v.compared.Differences) // after a refusal, the error lists them
		return d.startWith(ctx, v)
	}
}

// startWith makes the process use a verdict's manifest.
func (d *Deployer) startWith(ctx context.Context, v verdict) error {
	d.checker.atStart = v
	d.Topics.UseRebuilds(v.manifest.Rebuilds())
	d.Topics.UseDeployment(v.deployment)
	d.program = programID(d.Topics.Plan(), d.App)
	d.result.setDeployment(*v.deployment)
	if err := d.IDs.LookUpCluster(ctx); err != nil {
		return err
	}
	return d.lookUpAll(ctx)
}

func (d *Deployer) logDifferences(differences []deploy.Difference) {
	for _, diff := range differences {
		log := d.Log.Info()
		if diff.Class == deploy.Orphaned {
			log = d.Log.Warn()
		}
		if len(diff.Topics) > 0 {
			log.Strs("topics", diff.Topics)
		}
		if diff.Do != "" {
			log.Str("do", diff.Do)
		}
		log.Str("class", string(diff.Class)).Str("operator", diff.Operator).Msg("the plan has changed: " + diff.What)
	}
}

// Settle records any change to the plan that needs no handover, and creates the missing internal topics. Call it while
// the process is a group member, before assigning or opening tasks. It returns [transition.ErrConflict] if the app is
// held, or belongs to another program.
//
// Set hasTasks if any of the program's processes is about to run tasks. Set wasAway if another program may have run
// since the last call.
func (d *Deployer) Settle(ctx context.Context, hasTasks, wasAway bool) (err error) {
	if err := d.busy.Acquire(ctx, 1); err != nil {
		return err
	}
	defer d.busy.Release(1)
	isFirst := !d.result.IsSettled()
	stillSettled := !isFirst && !wasAway
	if stillSettled && (d.hasRun || !hasTasks) {
		return nil
	}
	if isFirst { // check again, because Prepare may have run long ago
		if err := d.checker.layOut(ctx); err != nil {
			return err
		}
	}
	if hasTasks {
		if err := d.claimEntities(ctx); err != nil {
			return err
		}
	}
	v, err := d.amendPlan(ctx, hasTasks)
	if err != nil {
		return err
	}
	d.result.setDeployment(*v.deployment)
	if isFirst {
		d.result.origin = v.record.Origin.ID
		if err := d.settleTopics(ctx); err != nil {
			return err
		}
	}
	d.hasRun = d.hasRun || hasTasks
	d.result.settled.Store(&v.manifest.Ledger)
	if isFirst {
		d.Client.Outlast() // the addresses have proved valid, so wait out any later outage
		close(d.result.ready)
		go d.checker.verifier.release() // a preview may still be reading
	}
	return nil
}

// settleTopics creates and checks the app's topics during the first call to Settle.
func (d *Deployer) settleTopics(ctx context.Context) (err error) {
	// If two apps record their plans at the same moment, only a check afterwards is sure to see the conflict.
	if err := plantopic.CheckNeighbours(ctx, d.Client, d.Topics.Manifest()); err != nil {
		return err
	}
	d.result.beginnings, err = d.settleBeginnings(ctx)
	if err != nil {
		return err
	}
	wanted := append(d.creator.InternalTopics(), d.creator.PlanTopic())
	if err := d.creator.CreateInternal(ctx, wanted); err != nil {
		return err
	}
	if err := d.creator.SettleAppendTime(ctx); err != nil {
		return err
	}
	if err := d.lookUpAll(ctx); err != nil {
		return err
	}
	d.result.isReset = d.findReset()
	return nil
}

// lookUpAll looks up the IDs of all the app's topics.
func (d *Deployer) lookUpAll(ctx context.Context) error {
	ids, err := d.IDs.LookUp(ctx, append(d.Topics.Names(), plan.ManifestTopicName(d.App))...)
	d.foundIDs(ids)
	return err
}
