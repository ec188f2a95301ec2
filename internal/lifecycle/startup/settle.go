package startup

import (
	"bytes"
	"context"
	"errors"
	"time"

	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/engine/topics"
	"github.com/leatlog/leat/internal/lifecycle/deploy"
	"github.com/leatlog/leat/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/internal/pause"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/stream/report"
)

// A process starts in two steps, because it must change nothing until it is sure to run. Suppose that a new version's
// canary recorded its plan and was then removed while waiting for the old processes to leave. None of the old
// processes could restart.
//
// So Prepare only compares the plans, in order to refuse early. Once the group has admitted the process, Settle
// compares them again and records the new plan. The group admits only one structure at a time, so by then the
// previous program can no longer commit. New operators begin at its final offsets.

const (
	// rebalanceWait limits how long Prepare postpones a refusal during a rebalance. rebalancePoll is how often it retries.
	rebalanceWait = 15 * time.Second
	rebalancePoll = 100 * time.Millisecond
)

// Deployer takes a process through the two steps of its start. Call [Deployer.Prepare] once, and then
// [Deployer.Settle] from one goroutine at a time.
type Deployer struct {
	// AwaitRebuild waits until the [Checker.PendingRebuild] is complete, and returns its outcome. If there is
	// such a rebuild, set this before Settle.
	AwaitRebuild func(context.Context) (deploy.Outcome, error)

	*env
	checker  *Checker
	entities *entityGuards
	creator  *topics.Creator
	result   *Result
	foundIDs func(map[string]state.LogID)
}

// NewDeployer returns a Deployer. It does not ask the cluster yet. Prepare and the first Settle pass the IDs of all the
// app's topics to foundIDs, which may keep the map.
func NewDeployer(cfg Config, creator *topics.Creator, foundIDs func(map[string]state.LogID)) *Deployer {
	e := newEnv(cfg)
	result := newResult(e)
	return &Deployer{
		env: e, checker: newChecker(e, result), entities: &entityGuards{env: e, creator: creator},
		creator: creator, result: result, foundIDs: foundIDs,
	}
}

// Checker returns the Checker that Prepare and Settle use.
func (d *Deployer) Checker() *Checker { return d.checker }

// History returns the checks of the app's offsets, which opening tasks repeat.
func (d *Deployer) History() *History { return d.checker.history }

// Result returns the Result that Prepare and Settle fill in.
func (d *Deployer) Result() *Result { return d.result }

// Prepare combines the plan with the topics of the cluster, and compares it with the plan of the last run. It changes nothing,
// except that it creates the empty topics of new sources: like all inputs, they must exist before their IDs are recorded.
func (d *Deployer) Prepare(ctx context.Context) error {
	for began := time.Now(); ; {
		v, err := d.checker.compareAtStart(ctx)
		// A deploy can be refused because the app is running. But the running process may be another copy of this program
		// that is about to record its plan, so retry while things are changing.
		if _, refused := errors.AsType[*report.PlanError](err); refused && time.Since(began) < rebalanceWait && d.checker.isChanging(ctx, v.recorded) &&
			pause.For(ctx, rebalancePoll) {
			continue
		}
		if err == nil {
			err = d.entities.checkEntities(ctx)
		}
		if err == nil && !bytes.Equal(v.encoded, v.recorded) { // a recorded plan was checked when it was written
			err = plantopic.CheckNeighbours(ctx, d.client, d.topics.Manifest())
		}
		if err == nil {
			err = d.creator.CreateFeeds(ctx)
		}
		if err != nil {
			return err
		}
		d.logDifferences(v.differences) // after a refusal, the error lists them
		d.checker.atStart = v
		d.topics.UseRebuilds(v.manifest.Rebuilds())
		d.result.deployment.Store(v.deployment)
		return d.lookUpIDs(ctx)
	}
}

func (d *Deployer) logDifferences(differences []deploy.Difference) {
	for _, diff := range differences {
		log := d.log.Info()
		if diff.Class == deploy.Orphaned {
			log = d.log.Warn()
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

// Settle records the plan and creates any missing internal topics. It writes the plan first, so that no internal
// topic exists without a plan. Call it from a single goroutine while the process is a group member, before assigning
// or opening tasks.
//
// Set hasTasks if any of the program's processes is about to run tasks. Set wasAway if the group has removed or
// refused this process since the last call, because another program may have run in the meantime.
func (d *Deployer) Settle(ctx context.Context, hasTasks, wasAway bool) (err error) {
	before := d.result.lastSettled()
	stillSettled := before != nil && !wasAway
	if stillSettled && (d.checker.hasRun || !hasTasks) {
		return nil
	}
	if err := d.checkMark(ctx); err != nil {
		return err
	}
	ran := d.result.PlanID().Topic != [16]byte{}
	if before == nil { // check again, because Prepare may have run long ago
		if ran, err = d.topics.LayOut(ctx); err != nil {
			return d.checker.explainLayout(ctx, err)
		}
	} else if !ran { // older brokers report no topic IDs, so check for the topic by name
		found, err := d.client.Topics(ctx, plan.ManifestTopicName(d.app))
		ran = len(found) > 0
		if err != nil {
			return err
		}
	}
	if hasTasks {
		if err := d.entities.claimEntities(ctx); err != nil {
			return err
		}
	}
	v, err := d.settlePlan(ctx, ran, hasTasks)
	if err != nil {
		return err
	}
	d.result.deployment.Store(v.deployment)
	now := settled{endsAtRecreation: v.manifest.EndsAtRecreation, renewed: v.manifest.Renewed}
	if before != nil {
		now.beginnings = before.beginnings
		now.resets = before.resets
	} else if err := d.settleTopics(ctx, ran, &now); err != nil {
		return err
	}
	d.checker.hasRun = d.checker.hasRun || hasTasks
	d.result.settled.Store(&now)
	if before == nil {
		d.client.Outlast() // the addresses have proved valid, so wait out any later outage
		close(d.result.ready)
	}
	return nil
}

// settleTopics creates and checks the app's topics during the first call to Settle. ran says whether the plan topic
// already existed.
func (d *Deployer) settleTopics(ctx context.Context, ran bool, now *settled) (err error) {
	now.beginnings, err = d.settleBeginnings(ctx)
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
	now.resets, err = d.findReset(ctx, ran)
	return err
}

// checkMark returns an error if the app has been moved away, or a restore has begun, since the process started.
func (d *Deployer) checkMark(ctx context.Context) error {
	h, err := plantopic.ReadHistory(ctx, d.client, d.app)
	if err != nil {
		return err
	}
	if !d.result.IsSettled() {
		d.result.restore = h.Mark.Restore
	}
	return h.Mark.Refusal(d.app)
}

// lookUpIDs looks up the cluster's ID and the IDs of all the app's topics.
func (d *Deployer) lookUpIDs(ctx context.Context) error {
	if err := d.ids.LookUpCluster(ctx); err != nil {
		return err
	}
	return d.lookUpAll(ctx)
}

func (d *Deployer) lookUpAll(ctx context.Context) error {
	ids, err := d.ids.LookUp(ctx, append(d.topics.Names(), plan.ManifestTopicName(d.app))...)
	d.foundIDs(ids)
	return err
}
