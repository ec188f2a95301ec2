package topics

import (
	"bytes"
	"context"
	"errors"
	"time"

	"github.com/leatlog/leat/internal/engine/checkpoint"
	"github.com/leatlog/leat/internal/engine/plan"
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

// settled is what [Manager.Settle] has found. It is immutable.
type settled struct {
	beginnings plantopic.Beginnings
	// endsAtRecreation holds the changelogs' end offsets from when an input was recreated. See noteRecreation.
	endsAtRecreation map[string][]int64
	resets           ResetTopics
	renewed          checkpoint.NameSet // sink topics that were deliberately replaced
}

const (
	// rebalanceWait limits how long Prepare postpones a refusal during a rebalance. rebalancePoll is how often it retries.
	rebalanceWait = 15 * time.Second
	rebalancePoll = 100 * time.Millisecond
)

// Prepare combines the plan with the topics of the cluster, and compares it with the plan of the last run. It changes nothing,
// except that it creates the empty topics of new sources: like all inputs, they must exist before their IDs are recorded.
func (m *Manager) Prepare(ctx context.Context) error {
	for began := time.Now(); ; {
		v, err := m.compareAtStart(ctx)
		// A deploy can be refused because the app is running. But the running process may be another copy of this program
		// that is about to record its plan, so retry while things are changing.
		if _, refused := errors.AsType[*report.PlanError](err); refused && time.Since(began) < rebalanceWait && m.isChanging(ctx, v.recorded) &&
			pause.For(ctx, rebalancePoll) {
			continue
		}
		if err == nil {
			err = m.checkEntities(ctx)
		}
		if err == nil && !bytes.Equal(v.encoded, v.recorded) { // a recorded plan was checked when it was written
			err = plantopic.CheckNeighbours(ctx, m.client, m.Manifest())
		}
		if err == nil {
			err = m.createFeeds(ctx)
		}
		if err != nil {
			return err
		}
		m.logDifferences(v.differences) // after a refusal, the error lists them
		m.atStart = v
		m.plan = m.plan.WithRebuilds(v.manifest.Rebuilds())
		m.deployment.Store(v.deployment)
		return m.lookUpIDs(ctx)
	}
}

func (m *Manager) logDifferences(differences []deploy.Difference) {
	for _, d := range differences {
		log := m.log.Info()
		if d.Class == deploy.Orphaned {
			log = m.log.Warn()
		}
		if len(d.Topics) > 0 {
			log.Strs("topics", d.Topics)
		}
		if d.Do != "" {
			log.Str("do", d.Do)
		}
		log.Str("class", string(d.Class)).Str("operator", d.Operator).Msg("the plan has changed: " + d.What)
	}
}

func (m *Manager) compareAtStart(ctx context.Context) (v verdict, err error) {
	if err := m.useRecordedChangelogs(ctx); err != nil {
		return v, err
	}
	ran, err := m.layOut(ctx)
	if err != nil {
		return v, m.explainLayout(ctx, err)
	}
	if err := m.checkHistory(ctx); err != nil {
		return v, err
	}
	m.client.ExpectTopics() // from here on, the app asks only about topics that it has seen or created
	commits, err := plantopic.ReadCommits(ctx, m.client, m.app, false)
	if err != nil {
		return v, err
	}
	found, _, err := m.lastManifests(ctx, ran)
	if err != nil {
		return v, err
	}
	if v, err = m.judge(ctx, found, commits, false); err != nil {
		return v, err
	}
	refusals, err := m.unreadUpdates(ctx, v.rebuild)
	if err != nil {
		return v, err
	}
	refusals = append(refusals, m.misplacedKeys(ctx, commits, v.rebuild)...)
	v.differences = append(v.differences, refusals...)
	if len(refusals) > 0 {
		return v, refusal(v.differences)
	}
	return v, nil
}

// isChanging reports whether the app's group is rebalancing, or its manifest no longer equals recorded.
func (m *Manager) isChanging(ctx context.Context, recorded []byte) bool {
	if group, err := m.client.DescribeGroup(ctx, m.app); err == nil && len(group.Members) > 0 && group.State != "Stable" {
		return true
	}
	// A new app has no plan topic, and reading it would wait for the topic to appear.
	name := m.planTopic().Name
	topics, err := m.client.Topics(ctx, name)
	if err != nil {
		return false
	}
	found, _, err := m.lastManifests(ctx, topics[name] != nil)
	return err == nil && len(found) > 0 && !bytes.Equal(found[len(found)-1], recorded)
}

// Settle records the plan and creates any missing internal topics. It writes the plan first, so that no internal
// topic exists without a plan. Call it from a single goroutine while the process is a group member, before assigning
// or opening tasks.
//
// Set hasTasks if any of the program's processes is about to run tasks. Set wasAway if the group has removed or
// refused this process since the last call, because another program may have run in the meantime.
func (m *Manager) Settle(ctx context.Context, hasTasks, wasAway bool) (err error) {
	before := m.lastSettled()
	stillSettled := before != nil && !wasAway
	if stillSettled && (m.hasRun || !hasTasks) {
		return nil
	}
	if err := m.checkMark(ctx); err != nil {
		return err
	}
	ran := m.PlanID().Topic != [16]byte{}
	if before == nil { // check again, because Prepare may have run long ago
		if ran, err = m.layOut(ctx); err != nil {
			return m.explainLayout(ctx, err)
		}
	} else if !ran { // older brokers report no topic IDs, so check for the topic by name
		found, err := m.client.Topics(ctx, plan.ManifestTopicName(m.app))
		ran = len(found) > 0
		if err != nil {
			return err
		}
	}
	if hasTasks {
		if err := m.claimEntities(ctx); err != nil {
			return err
		}
	}
	v, err := m.settlePlan(ctx, ran, hasTasks)
	if err != nil {
		return err
	}
	m.deployment.Store(v.deployment)
	now := settled{endsAtRecreation: v.manifest.EndsAtRecreation, renewed: v.manifest.Renewed}
	if before != nil {
		now.beginnings = before.beginnings
		now.resets = before.resets
	} else if err := m.settleTopics(ctx, ran, &now); err != nil {
		return err
	}
	m.hasRun = m.hasRun || hasTasks
	m.settled.Store(&now)
	if before == nil {
		m.client.Outlast() // the addresses have proved valid, so wait out any later outage
		close(m.ready)
	}
	return nil
}

// settleTopics creates and checks the app's topics during the first call to Settle. ran says whether the plan topic
// already existed.
func (m *Manager) settleTopics(ctx context.Context, ran bool, now *settled) (err error) {
	now.beginnings, err = m.settleBeginnings(ctx)
	if err != nil {
		return err
	}
	wanted := append(m.internalTopics(), m.planTopic())
	if err := m.createInternal(ctx, wanted); err != nil {
		return err
	}
	if err := m.settleAppendTime(ctx); err != nil {
		return err
	}
	m.watched.ids, err = m.lookUpAll(ctx)
	if err != nil {
		return err
	}
	now.resets, err = m.findReset(ctx, ran)
	return err
}

// AwaitSettled waits until the topics of the app exist, and reports whether that happened before ctx ended.
func (m *Manager) AwaitSettled(ctx context.Context) bool {
	select {
	case <-m.ready:
		return true
	case <-ctx.Done():
		return false
	}
}

// IsSettled reports whether Settle has succeeded, which means that the app's topics exist.
func (m *Manager) IsSettled() bool { return m.lastSettled() != nil }

// Deployment returns the information about past deploys that tasks need. Until Settle has run, it returns Prepare's
// preliminary result.
func (m *Manager) Deployment() *plan.Deployment {
	d, _ := m.deployment.Load().(*plan.Deployment)
	return d
}

// lastSettled returns the result of the last Settle, or nil before the first one.
func (m *Manager) lastSettled() *settled {
	s, _ := m.settled.Load().(*settled)
	return s
}

// FromReset reports whether a changelog was created by a reset or a rebuild, which explains why a local store doesn't
// match it.
func (m *Manager) FromReset(topic state.LogID) bool {
	return m.lastSettled().resets.Has(topic) || m.isRebuilt(topic)
}

// IsRenewed reports whether the topic of a sink has replaced an earlier one on purpose, see deploy.Manifest.Renewed.
func (m *Manager) IsRenewed(topic string) bool {
	return m.lastSettled().renewed.Contains(topic)
}
