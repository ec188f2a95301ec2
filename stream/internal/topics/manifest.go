package topics

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/leatlog/leat/internal/engine/catalog"
	"github.com/leatlog/leat/internal/engine/entityinfo"
	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/lifecycle/deploy"
	"github.com/leatlog/leat/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/internal/lifecycle/rebuild"
	"github.com/leatlog/leat/stream/report"
)

// Compare compares the plan with the one that the app ran last, as Prepare would. It changes nothing.
func (m *Manager) Compare(ctx context.Context) (*deploy.Comparison, error) {
	if err := m.useRecordedChangelogs(ctx); err != nil {
		return nil, err
	}
	missing, err := m.missingOutputs(ctx)
	if err != nil {
		return nil, err
	}
	if _, err := m.layOut(ctx, missing...); err != nil {
		return nil, m.explainLayout(ctx, err)
	}
	running, err := plantopic.ReadManifest(ctx, m.client, m.app)
	if err != nil {
		return nil, err
	}
	program := m.Manifest()
	if err := m.noteTopics(ctx, program); err != nil {
		return nil, err
	}
	commits, err := plantopic.ReadCommits(ctx, m.client, m.app, false)
	if err == nil && running == nil {
		running, err = m.statelessPredecessor(ctx, commits)
	}
	if err != nil {
		return nil, err
	}
	compared, err := m.comparePlans(ctx, running, program, false)
	if err == nil {
		err = catalog.Compare(ctx, m.client, compared)
	}
	if err == nil {
		if err = plantopic.CheckNeighbours(ctx, m.client, m.Manifest()); errors.Is(err, plantopic.ErrSharedTopic) {
			compared.Refuse(err.Error())
			err = nil
		}
	}
	if err != nil {
		return nil, err
	}
	unread, err := m.unreadUpdates(ctx, compared.Rebuild)
	if err != nil {
		return nil, err
	}
	compared.Amend(unread)
	compared.Amend(m.misplacedKeys(ctx, commits, compared.Rebuild))
	for _, t := range missing {
		compared.Missing = append(compared.Missing, m.plan.SettingsOf(t, m.Layout().Partitions).CreateCommand(t))
	}
	return compared, m.compareHistory(ctx, compared)
}

// missingOutputs returns the missing topics that a comparison does not need: outputs that no task reads, the topics of
// global tables, and the command topics of the app's entities.
func (m *Manager) missingOutputs(ctx context.Context) ([]string, error) {
	read, written, _ := m.plan.Topics(m.app)
	outputs := slices.DeleteFunc(m.plan.ExternalTopics(), func(name string) bool {
		if slices.ContainsFunc(m.plan.Entities, func(e entityinfo.Entity) bool { return name == e.Name+"-commands" }) {
			return false
		}
		return slices.Contains(read, name) || (!slices.Contains(written, name) && !slices.Contains(m.plan.Globals, name))
	})
	if len(outputs) == 0 {
		return nil, nil
	}
	found, err := m.client.Topics(ctx, outputs...)
	return slices.DeleteFunc(outputs, func(name string) bool { return found[name] != nil }), err
}

// Check returns an error if the topics that the plan reads and writes do not fit it. It changes nothing.
func (m *Manager) Check(ctx context.Context) error {
	if _, err := m.layOut(ctx); err != nil {
		return err
	}
	program := m.Manifest()
	if err := plantopic.ReadFeedFormats(ctx, m.client, program); err != nil {
		return err
	}
	if unreadable := program.UnreadableFeeds(); len(unreadable) > 0 {
		return refusal(unreadable)
	}
	conflicts, err := plantopic.FormatConflicts(ctx, m.client, program)
	if len(conflicts) > 0 {
		return refusal(conflicts)
	}
	return err
}

// Manifest describes the durable state of the app.
func (m *Manager) Manifest() *deploy.Manifest {
	return deploy.NewManifest(m.plan, m.app, m.Layout().Partitions)
}

// maxPlanTries bounds how often a start compares its plan again because another process has written
// one in the meantime.
const maxPlanTries = 20

// verdict is the result of comparing the plan with the recorded one.
type verdict struct {
	// recorded is the manifest in the plan topic, or nil. encoded is the manifest to write. They are identical if nothing
	// has changed.
	recorded []byte
	encoded  []byte
	// restructures is set if the new manifest must be recorded before any task can run. See [deploy.Manifest.Structure].
	restructures bool
	differences  []deploy.Difference
	manifest     *deploy.Manifest
	deployment   *plan.Deployment
	// previous is the manifest from which this one takes over, and commits are the offsets at that moment.
	previous *deploy.Manifest
	commits  deploy.Commits
	// rebuild, if not nil, is the rebuild that must finish before the manifest can be recorded.
	rebuild *deploy.Rebuild
}

// lastManifests returns the manifests in the plan topic, oldest first, and the topic's end offset.
func (m *Manager) lastManifests(ctx context.Context, topicExists bool) (found [][]byte, end int64, err error) {
	if !topicExists {
		return nil, 0, nil
	}
	return plantopic.Values(ctx, m.client, m.app, m.app, 0)
}

// settlePlan repeats the comparison with the recorded plan, and records this program's plan if it differs. If
// hasTasks is false, recording is postponed unless the app's structure has changed. topicExists says whether the plan
// topic exists.
//
// If several programs start at once, the order of their records in the topic decides. After writing its manifest,
// each program checks whether another manifest got in first, and if so, compares again.
func (m *Manager) settlePlan(ctx context.Context, topicExists, hasTasks bool) (v verdict, err error) {
	commits, err := plantopic.ReadCommits(ctx, m.client, m.app, false) // read first, so the commits can't be newer than the manifest
	if err != nil {
		return v, err
	}
	found, end, err := m.lastManifests(ctx, topicExists)
	if err != nil {
		return v, err
	}
	write := func(manifest []byte) error {
		return plantopic.Write(ctx, m.client, m.app, m.app, manifest, m.cfg.Now())
	}
	written := false
	for range maxPlanTries {
		if v, err = m.judge(ctx, found, commits, true); err != nil {
			if written { // the other program won, so restore its manifest
				err = errors.Join(err, write(found[len(found)-1]))
			}
			return v, err
		}
		if err := m.awaitRebuild(ctx, &v); errors.Is(err, rebuild.ErrOver) { // another process has recorded its plan meanwhile
			if found, end, err = m.lastManifests(ctx, true); err != nil {
				return v, err
			}
			continue
		} else if err != nil {
			return v, err
		}
		canWait := !hasTasks && !v.restructures
		skipsWrite := bytes.Equal(v.encoded, v.recorded) || canWait
		if !written && skipsWrite {
			return v, nil
		}
		if err := m.createBeforeManifest(ctx, v.manifest, topicExists); err != nil {
			return v, err
		}
		if err := write(v.encoded); err != nil {
			return v, err
		}
		written, topicExists = true, true
		since, newEnd, err := plantopic.Values(ctx, m.client, m.app, m.app, end)
		if err != nil {
			return v, err
		}
		before := 0
		for before < len(since) && !bytes.Equal(since[before], v.encoded) {
			before++
		}
		if before == 0 {
			// Prepare has already checked this. But if two apps start together, only a check after the write is sure to see the
			// conflict.
			err := plantopic.CheckNeighbours(ctx, m.client, m.Manifest())
			if err == nil {
				err = plantopic.CheckNotPrunedSince(ctx, m.client, v.manifest, end)
			}
			if errors.Is(err, plantopic.ErrSharedTopic) || errors.Is(err, plantopic.ErrPruning) {
				err = errors.Join(err, write(v.recorded))
			} else if err == nil {
				m.logStarts(v.manifest)
				m.warnOfRecreatedOutputs(&v)
			}
			return v, err
		}
		found, end = since[:before], newEnd
	}
	return v, fmt.Errorf("the plan of the app was replaced %d times during the start, because other programs start with this AppID: start one of them first", maxPlanTries)
}

// logStarts logs where the results begin for each windowed store that this deploy has added.
func (m *Manager) logStarts(recorded *deploy.Manifest) {
	began := recorded.Deployment().Began
	for _, s := range recorded.Stores {
		isLatest := func(start deploy.Start) bool {
			return start.Place == "store "+s.Name && start.Generation > recorded.Backfilled
		}
		if time, found := began[s.Name]; found && slices.ContainsFunc(recorded.Starts, isLatest) {
			m.log.Info().Str("operator", s.Operator).Str("until", plan.TimeText(s.Windows.PartialUntil(time))).
				Msg("a new operator leaves out the windows that begin at or before this time, because it has missed some of their records")
		}
	}
}

func (m *Manager) warnOfRecreatedOutputs(v *verdict) {
	for _, topic := range v.manifest.RecreatedTableOutputs(v.previous) {
		m.log.Warn().Str("topic", topic).Msg("a table's output topic was deleted and recreated, so it may lack the rows that haven't " +
			"changed since; to write all rows again, pass a higher topology.Version to the table's To")
	}
}

// judge compares the plan with the latest manifest found, and returns an error if the program must not run. It changes nothing.
// admitted is set if the process is a member of the group.
func (m *Manager) judge(ctx context.Context, found [][]byte, commits deploy.Commits, admitted bool) (v verdict, err error) {
	mine := m.Manifest()
	if err := m.noteTopics(ctx, mine); err != nil {
		return v, err
	}
	v.manifest = mine
	if len(found) > 0 {
		v.recorded = found[len(found)-1]
	}
	old, err := plantopic.Latest(found)
	if err != nil {
		return v, fmt.Errorf("the plan in topic %q: %w; if another program has written that record, produce the app's last plan to the topic again, "+
			"or start over with a new AppID", m.planTopic().Name, err)
	}
	if old == nil {
		old, err = m.withoutPlan(ctx, commits, admitted, &v)
		v.restructures = true
		if err == nil && (len(found) > 0 || commits.FollowReset()) { // a restore or reset replaced the sink topics on purpose
			old.Renew(mine.SinkTopics()...)
		}
	} else {
		err = m.judgeChange(ctx, old, admitted, &v)
	}
	if err != nil {
		return v, err
	}
	if v.restructures && admitted {
		if commits, err = plantopic.ReadCommits(ctx, m.client, m.app, true); err != nil {
			return v, err
		}
	}
	mine.Succeed(old, commits)
	if admitted {
		if err := m.leaveOutTruncated(ctx, old, mine, commits); err != nil {
			return v, err
		}
	}
	if err := m.noteRecreation(ctx, old, mine); err != nil {
		return v, err
	}
	v.previous = old
	v.commits = commits
	err = v.deriveFromManifest()
	return v, err
}

// deriveFromManifest sets the fields that follow from v.manifest.
func (v *verdict) deriveFromManifest() (err error) {
	v.deployment = v.manifest.Deployment()
	v.encoded, err = v.manifest.Encode()
	return err
}

// createBeforeManifest creates the topics that must exist when a manifest is recorded. Without its new changelog, a
// replaced store would look deleted to the next process that starts.
func (m *Manager) createBeforeManifest(ctx context.Context, next *deploy.Manifest, planTopicExists bool) error {
	wanted := slices.DeleteFunc(m.internalTopics(), func(t client.NewTopic) bool { return !slices.Contains(next.ReplacedChangelogs(), t.Name) })
	if !planTopicExists {
		wanted = append(wanted, m.planTopic())
	}
	return m.createInternal(ctx, wanted)
}

// comparePlans compares two manifests, including the checks that need the program's code.
func (m *Manager) comparePlans(ctx context.Context, old, program *deploy.Manifest, admitted bool) (*deploy.Comparison, error) {
	compared, err := plantopic.Compare(ctx, m.client, old, program, plantopic.CompareOptions{Admitted: admitted, Truncations: m.truncationsOf})
	if err != nil {
		return nil, err
	}
	if !old.IsRecorded() { // the app may have been reset
		conflicts, err := plantopic.FormatConflicts(ctx, m.client, program)
		if err != nil {
			return nil, err
		}
		compared.Amend(conflicts)
	}
	if compared.Rebuild == nil {
		return compared, nil
	}
	if err := m.compareSkew(ctx, compared, admitted); err != nil {
		return nil, err
	}
	if err := m.refuseDeadLetters(ctx, compared, DeadLetterCounters{}); err != nil {
		return nil, err
	}
	return compared, m.refuseRedriven(ctx, compared)
}

// take applies a comparison to the verdict, and returns an error if the program must not run.
func (v *verdict) take(compared *deploy.Comparison) error {
	v.manifest.Stores = compared.Program.Stores
	v.rebuild = compared.Rebuild
	v.differences = compared.Differences
	if compared.Class == deploy.Incompatible {
		return refusal(v.differences)
	}
	return nil
}

// withoutPlan checks the program against an app that has no recorded plan. It returns a stand-in for the missing
// manifest.
func (m *Manager) withoutPlan(ctx context.Context, commits deploy.Commits, admitted bool, v *verdict) (*deploy.Manifest, error) {
	stateless, err := m.statelessPredecessor(ctx, commits)
	if err != nil {
		return nil, err
	}
	compared, err := m.comparePlans(ctx, stateless, v.manifest, admitted)
	if err != nil {
		return nil, err
	}
	if err := v.take(compared); err != nil {
		return nil, err
	}
	planIsLost, err := m.hasOwnTopics(ctx)
	if err != nil {
		return nil, err
	}
	if planIsLost {
		return m.Manifest(), m.checkNeverRebuilt(ctx, commits)
	}
	saved, err := plantopic.ReadLastingFormats(ctx, m.client, m.app)
	return v.manifest.FirstPredecessor(saved), err
}

// checkNeverRebuilt returns an error if the plan topic was lost after a rebuild. A rebuild replaces changelogs, and
// only the plan recorded which ones are current.
func (m *Manager) checkNeverRebuilt(ctx context.Context, commits deploy.Commits) error {
	if read, _, _ := m.plan.Topics(m.app); !slices.ContainsFunc(read, commits.HasRead) {
		return nil
	}
	names, err := m.client.TopicNames(ctx)
	if slices.ContainsFunc(names, func(name string) bool { return strings.HasPrefix(name, plan.RebuildApp(m.app, "")) }) {
		return &report.PlanError{Differences: []string{fmt.Sprintf("the plan in topic %s is gone, and only it said which changelogs a rebuild "+
			"has replaced: restore a savepoint; or, only if the inputs still have all of their records, "+
			"start over by deleting those of the topics %v that exist and running `leat app reset %s`",
			m.planTopic().Name, m.Manifest().OwnTopics(), m.app)}}
	}
	return err
}

// statelessPredecessor handles an app that has read input but has no recorded plan. If the program has state but none
// of its internal topics exist, the previous version must have been stateless, and the result is an empty manifest
// that stands in for it. Otherwise the result is nil.
func (m *Manager) statelessPredecessor(ctx context.Context, commits deploy.Commits) (*deploy.Manifest, error) {
	read, _, _ := m.plan.Topics(m.app)
	if !m.Manifest().Durable() || !slices.ContainsFunc(read, commits.HasRead) {
		return nil, nil
	}
	if planIsLost, err := m.hasOwnTopics(ctx); err != nil || planIsLost {
		return nil, err
	}
	return &deploy.Manifest{App: m.app}, nil
}

// hasOwnTopics reports whether some of the program's internal topics exist, apart from those of a rebuild.
func (m *Manager) hasOwnTopics(ctx context.Context) (bool, error) {
	own := deploy.NewManifest(m.plan.WithRebuilds(nil), m.app, nil).OwnTopics()
	if len(own) == 0 {
		return false, nil
	}
	found, err := m.client.Topics(ctx, own...)
	return len(found) > 0, err
}

// judgeChange compares the program with the app's recorded plan, and returns an error if the program must not run.
func (m *Manager) judgeChange(ctx context.Context, old *deploy.Manifest, admitted bool, v *verdict) error {
	mine := v.manifest
	structure := old.Structure()
	stores := len(old.Stores) + len(old.Repartitions)
	switch {
	case old.Resetting:
		return fmt.Errorf("a reset of the app is not complete: run `leat app reset %s` again before you start the app", m.app)
	case old.Rescaling != 0:
		return errRescaling(old)
	case m.hasRun && structure != mine.Structure():
		return errors.New("a program with other stores, outputs or migrations has taken over the app while this process was not in the group: " +
			"replace this process with that program")
	}
	m.ids.ranWith(old)
	compared, err := m.comparePlans(ctx, old, mine, admitted)
	if err != nil {
		return err
	}
	lostTopics := len(old.Stores)+len(old.Repartitions) < stores // the comparison removes deleted topics from old
	v.restructures = structure != compared.Program.Structure() || lostTopics
	return v.take(compared)
}

// refusal returns the error for a start with these differences.
func refusal(differences []deploy.Difference) error {
	e := &report.PlanError{}
	for _, incompatible := range []bool{true, false} {
		for _, d := range differences {
			if (d.Class == deploy.Incompatible) == incompatible {
				e.Differences = append(e.Differences, d.String())
			}
		}
	}
	return e
}
