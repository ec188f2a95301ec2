package topics

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/engine/progress"
	"github.com/leatlog/leat/internal/engine/redrive"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/lifecycle/deploy"
	"github.com/leatlog/leat/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/stream/report"
)

// Plan returns the plan with the changelogs that the process will use. It doesn't change after Prepare.
func (m *Manager) Plan() *plan.Physical { return m.plan }

// PendingRebuild returns the rebuild that Prepare has found necessary, or nil, and the manifest that was recorded then.
func (m *Manager) PendingRebuild() (*deploy.Rebuild, *deploy.Manifest, error) {
	if m.atStart.rebuild == nil {
		return nil, nil, nil
	}
	if m.atStart.recorded == nil { // the previous version was stateless and left no plan
		return m.atStart.rebuild, &deploy.Manifest{App: m.app}, nil
	}
	serving, err := deploy.DecodeManifest(m.atStart.recorded)
	return m.atStart.rebuild, serving, err
}

// AdoptedRebuilds returns the IDs of the rebuilds whose changelogs the app has. Call it after Settle.
func (m *Manager) AdoptedRebuilds() []string {
	return slices.Compact(slices.Sorted(maps.Values(m.atStart.manifest.Rebuilds())))
}

// useRecordedChangelogs points the plan's stores at the changelogs that the app adopted from earlier rebuilds.
func (m *Manager) useRecordedChangelogs(ctx context.Context) error {
	recorded, err := plantopic.ReadManifest(ctx, m.client, m.app)
	if err != nil && !errors.Is(err, deploy.ErrManifest) { // the comparison will report an unreadable manifest
		return err
	}
	m.plan = m.plan.WithRebuilds(recorded.Rebuilds())
	return nil
}

// CheckRebuild returns a [report.PlanError] if the deploy would now be refused, for example because a dead letter has
// arrived during the rebuild. The process must find that out before it reports ready, because the serving processes
// will then be stopped. Call it between Prepare and Settle.
func (m *Manager) CheckRebuild(ctx context.Context) error {
	commits, err := plantopic.ReadCommits(ctx, m.client, m.app, false)
	if err != nil {
		return err
	}
	planTopics, err := m.client.Topics(ctx, m.planTopic().Name)
	if err != nil {
		return err
	}
	found, _, err := m.lastManifests(ctx, len(planTopics) > 0)
	if err != nil {
		return err
	}
	v, err := m.judge(ctx, found, commits, false)
	if err != nil && m.isChanging(ctx, v.recorded) { // another copy of this program may be taking over, so the refusal isn't final
		return errors.New("the app's group or plan is changing")
	}
	if err == nil && !m.hasChangelogsOf(v) {
		return &report.PlanError{Differences: []string{errOtherRebuild.Error()}}
	}
	return err
}

// DeadLetterCounters has a counter for each dead-letter topic.
type DeadLetterCounters map[string]*redrive.Counter

// CheckDeadLetters is the part of [Manager.CheckRebuild] that a ready process keeps repeating. If it noticed a new dead
// letter only at the cutover, the previous version would already be gone. Pass the same counters each time, so that
// only new dead letters are read.
func (m *Manager) CheckDeadLetters(ctx context.Context, counters DeadLetterCounters) error {
	compared := &deploy.Comparison{Running: m.atStart.previous, Program: m.atStart.manifest, Rebuild: m.atStart.rebuild}
	if err := m.refuseDeadLetters(ctx, compared, counters); err != nil {
		return err
	}
	if len(compared.Differences) > 0 {
		return refusal(compared.Differences)
	}
	return nil
}

var errOtherRebuild = errors.New("the app or its input has changed since this process started, and now needs a different rebuild: start the process again")

// hasChangelogsOf reports whether v's manifest uses the same rebuilt changelogs that this process chose at startup.
func (m *Manager) hasChangelogsOf(v verdict) bool {
	inUse := &deploy.Manifest{Stores: v.manifest.Stores}
	return maps.Equal(inUse.Rebuilds(), m.Manifest().Rebuilds())
}

// awaitRebuild waits until the changelogs in a verdict are complete, so that the app can adopt them.
// It then adds the rebuild's outcome to the verdict.
func (m *Manager) awaitRebuild(ctx context.Context, v *verdict) error {
	isUnexpected := v.rebuild != nil && m.atStart.rebuild == nil
	if isUnexpected || !m.hasChangelogsOf(*v) {
		return errOtherRebuild
	}
	if v.rebuild == nil {
		return nil
	}
	outcome, err := m.AwaitRebuild(ctx)
	if err != nil {
		return err
	}
	v.manifest.Adopt(outcome, v.previous, v.commits)
	return v.deriveFromManifest()
}

// refuseDeadLetters refuses a rebuild while dead letters wait. The rebuild reads their records again, so a redrive would
// count them twice.
func (m *Manager) refuseDeadLetters(ctx context.Context, compared *deploy.Comparison, counters DeadLetterCounters) error {
	topics := compared.Running.Topics
	if !compared.Running.IsRecorded() {
		topics = compared.Program.Topics
	}
	for _, t := range topics {
		if t.Role != "sink" || t.Value != "" { // only outputs without a serde are dead-letter topics
			continue
		}
		if counters[t.Topic] == nil {
			counters[t.Topic] = &redrive.Counter{App: m.app, Topic: t.Topic}
		}
		letters := counters[t.Topic]
		if err := letters.Update(ctx, m.client); err != nil && !errors.Is(err, client.ErrUnknownTopic) {
			return fmt.Errorf("look for dead letters before the rebuild: %w", err)
		}
		if slices.ContainsFunc(letters.Operators, compared.MayReplay) {
			compared.RefuseRebuild(t.Operator, "dead letters are waiting in topic "+t.Topic,
				fmt.Sprintf("if the previous version is running and can process them now, use `leat app redrive %s`; "+
					"otherwise add --discard, after which only the rebuilt stores will include their records; "+
					"if more keep arriving, stop the previous version before you discard them", t.Topic))
		}
	}
	return nil
}

// refuseRedriven refuses a rebuild while the app has yet to process some redriven dead letters.
func (m *Manager) refuseRedriven(ctx context.Context, compared *deploy.Comparison) error {
	var redrives []deploy.Place
	for _, source := range compared.Running.Redrives {
		redrives = append(redrives, deploy.Place{Operator: source, Topic: plan.RedriveTopic(m.app, source)})
	}
	waiting, err := plantopic.Waiting(ctx, m.client, m.app, redrives)
	for _, p := range waiting {
		compared.RefuseRebuild(p.Operator, "redriven dead letters are waiting in topic "+p.Topic, "let the previous program process them")
	}
	return err
}

// isRebuilt reports whether a changelog was written by a rebuild.
func (m *Manager) isRebuilt(changelog state.LogID) bool {
	for _, s := range m.Manifest().Stores {
		if s.Rebuild != "" && m.LastID(s.Changelog) == changelog {
			return true
		}
	}
	return false
}

// endAtCut adjusts a snapshot for a rebuild's tasks. Once the serving app has drained, the inputs appear to end at
// its committed offsets.
func (t *meter) endAtCut(ctx context.Context, s *progress.Snapshot) *progress.Snapshot {
	s, endsAtCut := t.cfg.Follower.EndAtCut(ctx, s)
	if endsAtCut && !t.endedAtCut {
		// The trackers are waiting for records up to the real end offsets. Reset them, so that a snapshot that hides those
		// records can't satisfy them.
		for _, tracker := range t.trackers {
			tracker.Fail()
		}
	}
	t.endedAtCut = endsAtCut
	return s
}
