package startup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/entityinfo"
	"github.com/leatlog/leat/stream/internal/entity/catalog"
	"github.com/leatlog/leat/stream/internal/lifecycle/deploy"
	"github.com/leatlog/leat/stream/internal/lifecycle/downstream"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/stream/internal/lifecycle/transition"
	"github.com/leatlog/leat/stream/report"
)

// Checker decides whether a program may take over an app. It changes nothing in the cluster.
type Checker struct {
	*env
	history  *History
	keys     *keyCheck
	verifier *verifier

	// atStart is what [Deployer.Prepare] has found. It doesn't change afterwards.
	atStart verdict
}

// NewChecker returns a Checker for a program that isn't going to start. A starting process uses [Deployer.Checker].
func NewChecker(cfg Config) *Checker {
	return newChecker(newEnv(cfg))
}

func newChecker(e *env) *Checker {
	return &Checker{env: e, history: &History{e}, keys: &keyCheck{env: e, lineages: e.cfg.Lineages}, verifier: newVerifier(e)}
}

// Compare compares the plan with the one that the app ran last, as Prepare would. It changes nothing.
func (c *Checker) Compare(ctx context.Context) (*deploy.Comparison, error) {
	if err := c.useRecordedChangelogs(ctx); err != nil {
		return nil, err
	}
	missing, err := c.missingOutputs(ctx)
	if err != nil {
		return nil, err
	}
	if _, err := c.topics.LayOut(ctx, missing...); err != nil {
		return nil, c.explainLayout(ctx, err)
	}
	running, err := plantopic.ReadManifest(ctx, c.client, c.app)
	if err != nil {
		return nil, err
	}
	program := c.topics.Manifest()
	if err := c.noteTopics(ctx, program); err != nil {
		return nil, err
	}
	commits, err := plantopic.ReadCommits(ctx, c.client, c.app, false)
	if err == nil && running == nil {
		running, err = c.statelessPredecessor(ctx, commits)
	}
	if err != nil {
		return nil, err
	}
	compared, err := c.comparePlans(ctx, running, program, false)
	if err == nil {
		err = catalog.Compare(ctx, c.client, compared)
	}
	if err == nil {
		if err = plantopic.CheckNeighbours(ctx, c.client, c.topics.Manifest()); errors.Is(err, plantopic.ErrSharedTopic) {
			compared.Refuse(err.Error())
			err = nil
		}
	}
	if err != nil {
		return nil, err
	}
	unread, err := c.unreadUpdates(ctx, compared.Rebuild)
	if err != nil {
		return nil, err
	}
	compared.Amend(unread)
	compared.Amend(c.keys.unhashedKeys(ctx, compared.Differences))
	compared.Amend(c.keys.misplacedKeys(ctx, commits, compared.Rebuild))
	for _, t := range missing {
		compared.Missing = append(compared.Missing, c.topics.Plan().SettingsOf(t, c.topics.Layout().Partitions).CreateCommand(t))
	}
	return compared, c.history.compareHistory(ctx, compared, commits)
}

// missingOutputs returns the missing topics that a comparison does not need: outputs that no task reads, the topics of
// global tables, and the command topics of the app's entities.
func (c *Checker) missingOutputs(ctx context.Context) ([]string, error) {
	read, written, _ := c.topics.Plan().Topics(c.app)
	outputs := slices.DeleteFunc(c.topics.Plan().ExternalTopics(), func(name string) bool {
		if entityinfo.Commands.IsOfAny(c.topics.Plan().Entities, name) {
			return false
		}
		return slices.Contains(read, name) || (!slices.Contains(written, name) && !slices.Contains(c.topics.Plan().Globals, name))
	})
	if len(outputs) == 0 {
		return nil, nil
	}
	found, err := c.client.Topics(ctx, outputs...)
	return slices.DeleteFunc(outputs, func(name string) bool { return found[name] != nil }), err
}

// Check returns an error if the topics that the plan reads and writes do not fit it. It changes nothing.
func (c *Checker) Check(ctx context.Context) error {
	missing, err := c.missingOutputs(ctx)
	if err != nil {
		return err
	}
	createdAtStart := slices.DeleteFunc(missing, func(name string) bool { return !slices.Contains(c.topics.Plan().MessageTopics(), name) })
	if _, err := c.topics.LayOut(ctx, createdAtStart...); err != nil {
		return err
	}
	program := c.topics.Manifest()
	if err := plantopic.ReadFeedFormats(ctx, c.client, program); err != nil {
		return err
	}
	if unreadable := program.UnreadableFeeds(); len(unreadable) > 0 {
		return refusal(unreadable)
	}
	conflicts, err := plantopic.FormatConflicts(ctx, c.client, program)
	if len(conflicts) > 0 {
		return refusal(conflicts)
	}
	return err
}

// verdict is the result of comparing the plan with the recorded one.
type verdict struct {
	// record is the app's record, and encoded is the manifest to write. That equals the record's if nothing has changed.
	record  transition.Record
	encoded []byte
	// restructures is set if the new manifest must be recorded before any task can run. See [deploy.Description.Structure].
	restructures bool
	differences  []deploy.Difference
	manifest     *deploy.Manifest
	deployment   *plan.Deployment
	// change leads to the program, and succession has recorded that change in manifest.
	change     *deploy.Change
	succession *deploy.Succession
	// needsAllOf is [plan.Deployment.NeedsAllOf].
	needsAllOf []string
	// previous is the manifest from which this one takes over, and commits are the offsets at that moment.
	previous *deploy.Manifest
	commits  deploy.Commits
	// rebuild, if not nil, is the rebuild that must finish before the manifest can be recorded.
	rebuild *deploy.Rebuild
	// serving describes the program that the rebuild follows.
	serving *deploy.Manifest
}

// judge compares the plan with a record's manifest, and returns an error if the program must not run. It changes nothing.
// See [plantopic.CompareOptions] for admitted.
func (c *Checker) judge(ctx context.Context, r transition.Record, commits deploy.Commits, admitted bool) (v verdict, err error) {
	mine := c.topics.Manifest()
	if err := c.noteTopics(ctx, mine); err != nil {
		return v, err
	}
	v.manifest = mine
	v.record = r
	old, err := plantopic.ManifestOf(r)
	if err != nil {
		return v, fmt.Errorf("the plan in topic %q: %w; if another program has written that record, start over with a new AppID",
			plan.ManifestTopicName(c.app), err)
	}
	if old == nil {
		old, err = c.withoutPlan(ctx, commits, admitted, &v)
		v.restructures = true
		if err == nil {
			old.RescaledTo = c.cfg.Rescale
		}
		if err == nil && (r.Generation > 0 || commits.FollowReset()) { // a restore or reset replaced the sink topics on purpose
			old.Renew(mine.SinkTopics()...)
		}
	} else {
		err = c.judgeChange(ctx, old, admitted, &v)
	}
	if err != nil {
		return v, err
	}
	v.change = v.change.From(old)
	if err := c.checkRestore(ctx, old, v.change, commits); err != nil {
		return v, err
	}
	if v.restructures && admitted {
		if commits, err = plantopic.ReadCommits(ctx, c.client, c.app, true); err != nil {
			return v, err
		}
	}
	v.succession = v.change.Succeed(commits)
	v.succession.NoteHandover(c.cfg.Now(), c.cfg.AcceptDuplicatesIn)
	v.manifest = v.succession.Manifest()
	if admitted {
		if err := c.leaveOutTruncated(ctx, v.succession, commits); err != nil {
			return v, err
		}
	}
	v.previous = old
	v.commits = commits
	if !c.cfg.AcceptLostRecords {
		v.needsAllOf = mine.NeedsAllOf(commits.LacksRecordsOf)
	}
	err = v.deriveFromManifest()
	if f := c.cfg.Follower; f != nil {
		v.deployment.NeedsAllOf = mine.NeedsAllOf(f.Rebuild().AcceptsLossIn)
		f.Rebuild().Seeds.AddTo(v.deployment)
	}
	return v, err
}

// deriveFromManifest sets the fields that follow from v.manifest.
func (v *verdict) deriveFromManifest() (err error) {
	v.deployment = v.manifest.Deployment()
	v.deployment.NeedsAllOf = v.needsAllOf
	v.encoded, err = v.manifest.Encode()
	return err
}

// comparePlans compares two manifests, including the checks that need the program's code.
func (c *Checker) comparePlans(ctx context.Context, old, program *deploy.Manifest, admitted bool) (*deploy.Comparison, error) {
	return deploy.Advised(program, func(edited *deploy.Manifest) (*deploy.Comparison, error) {
		return c.compareOnce(ctx, old, edited, admitted)
	})
}

func (c *Checker) compareOnce(ctx context.Context, old, program *deploy.Manifest, admitted bool) (*deploy.Comparison, error) {
	options := plantopic.CompareOptions{Admitted: admitted, AtLeastOnce: c.cfg.AtLeastOnce, Pending: c.atStart.rebuild}
	compared, err := plantopic.Compare(ctx, c.client, old, program, options)
	if err != nil {
		return nil, err
	}
	if !old.IsRecorded() { // the app may have been reset
		conflicts, err := plantopic.FormatConflicts(ctx, c.client, program)
		if err != nil {
			return nil, err
		}
		compared.Amend(conflicts)
	}
	if admitted { // the handover checks the cut that it has chosen
		return compared, nil
	}
	if err := downstream.Compare(ctx, c.client, compared, c.cfg.AcceptDuplicatesIn); err != nil {
		return nil, err
	}
	return compared, c.compareCut(ctx, compared)
}

// take applies a comparison to the verdict, and returns an error if the program must not run.
func (v *verdict) take(compared *deploy.Comparison) error {
	v.manifest = compared.Program
	v.change = compared.Change
	v.rebuild = compared.Rebuild
	v.serving = compared.Running
	v.differences = compared.Differences
	if compared.Class == deploy.Incompatible {
		return refusal(v.differences)
	}
	return nil
}

// withoutPlan checks the program against an app that has no recorded plan. It returns a stand-in for the missing
// manifest.
func (c *Checker) withoutPlan(ctx context.Context, commits deploy.Commits, admitted bool, v *verdict) (*deploy.Manifest, error) {
	stateless, err := c.statelessPredecessor(ctx, commits)
	if err != nil {
		return nil, err
	}
	compared, err := c.comparePlans(ctx, stateless, v.manifest, admitted)
	if err != nil {
		return nil, err
	}
	if err := v.take(compared); err != nil {
		return nil, err
	}
	planIsLost, err := c.hasOwnTopics(ctx)
	if err != nil {
		return nil, err
	}
	if planIsLost {
		return c.topics.Manifest(), c.checkOnlyPlanIsLost(ctx, commits)
	}
	saved, err := plantopic.LastingFormatsOf(v.record)
	if err != nil {
		return nil, err
	}
	predecessor := v.manifest.FirstPredecessor(saved)
	return predecessor, plantopic.ForgetDeleted(ctx, c.client, predecessor)
}

// checkOnlyPlanIsLost returns an error unless an app whose plan is gone can continue from its stores and offsets.
func (c *Checker) checkOnlyPlanIsLost(ctx context.Context, commits deploy.Commits) error {
	read, _, _ := c.topics.Plan().Topics(c.app)
	if !slices.ContainsFunc(read, commits.HasRead) {
		return nil
	}
	names, err := c.client.TopicNames(ctx)
	if err != nil {
		return err
	}
	manifest := c.topics.Manifest()
	isFromRebuild := func(name string) bool { return strings.HasPrefix(name, plan.RebuildApp(c.app, "")) }
	isMissing := func(name string) bool { return !slices.Contains(names, name) }
	mayBeImported := func(input string) bool { return manifest.ReadsEvents(input) && !commits.HasRead(input) }
	var obstacle string
	switch {
	case slices.ContainsFunc(names, isFromRebuild):
		obstacle = "only it said which changelogs a rebuild has replaced"
	case commits.FollowReset(): // another process is creating the topics
		return nil
	case slices.ContainsFunc(manifest.OwnTopics(), isMissing):
		obstacle = "so are some of the app's other topics"
	case slices.ContainsFunc(read, mayBeImported):
		obstacle = "so are the offsets that say which events the stores include"
	default:
		return nil
	}
	return &report.PlanError{Differences: []string{fmt.Sprintf("the plan in topic %s is gone, and %s: "+
		"restore a savepoint; or, only if the inputs still have all of their records, "+
		"start over by deleting those of the topics %v that exist and running `leat app reset %s`",
		plan.ManifestTopicName(c.app), obstacle, manifest.OwnTopics(), c.app)}}
}

// statelessPredecessor handles an app that has read input but has no recorded plan. If the program has state but none
// of its internal topics exist, the previous version must have been stateless, and the result is an empty manifest
// that stands in for it. Otherwise the result is nil.
func (c *Checker) statelessPredecessor(ctx context.Context, commits deploy.Commits) (*deploy.Manifest, error) {
	read, _, _ := c.topics.Plan().Topics(c.app)
	if !c.topics.Manifest().Durable() || !slices.ContainsFunc(read, commits.HasRead) {
		return nil, nil
	}
	if planIsLost, err := c.hasOwnTopics(ctx); err != nil || planIsLost {
		return nil, err
	}
	return &deploy.Manifest{App: c.app}, nil
}

// hasOwnTopics reports whether some of the program's internal topics exist, apart from those of a rebuild.
func (c *Checker) hasOwnTopics(ctx context.Context) (bool, error) {
	own := deploy.NewManifest(c.topics.Plan().WithRebuilds(nil), c.app, nil).OwnTopics()
	if len(own) == 0 {
		return false, nil
	}
	found, err := c.client.Topics(ctx, own...)
	return len(found) > 0, err
}

// judgeChange compares the program with the app's recorded plan, and returns an error if the program must not run.
func (c *Checker) judgeChange(ctx context.Context, old *deploy.Manifest, admitted bool, v *verdict) error {
	if first := c.atStart.manifest; first != nil && old.RescaledTo > first.RescaledTo { // the process has outdated partition counts
		return &report.PlanError{Differences: []string{"the app was rescaled after this process had started: start the process again"}}
	}
	mine := v.manifest
	structure := old.Structure()
	stores := len(old.Stores) + len(old.Repartitions)
	c.ids.RanWith(old)
	compared, err := c.comparePlans(ctx, old, mine, admitted)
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
	for _, d := range deploy.Refusals(differences) {
		e.Differences = append(e.Differences, strings.ReplaceAll(d.Message(), "\n", "\n\t"))
	}
	return e
}

func (c *Checker) compareAtStart(ctx context.Context) (v verdict, err error) {
	if err := c.useRecordedChangelogs(ctx); err != nil {
		return v, err
	}
	if _, err := c.topics.LayOut(ctx); err != nil {
		return v, c.explainLayout(ctx, err)
	}
	if err := c.history.checkHistory(ctx); err != nil {
		return v, err
	}
	c.client.ExpectTopics() // from here on, the app asks only about topics that it has seen or created
	commits, err := plantopic.ReadCommits(ctx, c.client, c.app, false)
	if err != nil {
		return v, err
	}
	r, err := c.lifecycle.Read(ctx)
	if err != nil {
		return v, err
	}
	if v, err = c.judge(ctx, r, commits, false); err != nil {
		return v, err
	}
	refusals, err := c.unreadUpdates(ctx, v.rebuild)
	if err != nil {
		return v, err
	}
	refusals = append(refusals, c.keys.misplacedKeys(ctx, commits, v.rebuild)...)
	refusals = append(refusals, c.keys.unhashedKeys(ctx, v.differences)...)
	v.differences = append(v.differences, refusals...)
	if len(refusals) > 0 {
		return v, refusal(v.differences)
	}
	return v, nil
}

// isChanging reports whether the app's group is rebalancing, or its record has been replaced.
func (c *Checker) isChanging(ctx context.Context, record transition.Record) bool {
	if group, err := c.client.DescribeGroup(ctx, c.app); err == nil && len(group.Members) > 0 && group.State != "Stable" {
		return true
	}
	now, err := c.lifecycle.Read(ctx)
	return err == nil && now.Revision != record.Revision
}

// noteTopics adds the IDs of the inputs and outputs to the app's manifest, and marks the compacted ones.
func (c *Checker) noteTopics(ctx context.Context, manifest *deploy.Manifest) error {
	var names []string
	for _, t := range manifest.Topics {
		names = append(names, t.Topic)
	}
	ids, err := c.ids.LookUp(ctx, names...)
	if err != nil {
		return err
	}
	for i := range manifest.Topics {
		t := &manifest.Topics[i]
		id, exists := ids[t.Topic]
		if !exists {
			continue
		}
		t.ID = plantopic.ManifestID(id.Topic)
		configs, err := c.client.TopicConfigs(ctx, t.Topic)
		if err != nil && !errors.Is(err, client.ErrNotAuthorized) { // only a rebuild or a reset requires this permission
			return err
		}
		t.Compacted = strings.Contains(configs[t.Topic]["cleanup.policy"].Value, "compact")
		if t.Compacted && t.Role == "source" {
			manifest.NoteCompacted(*t)
		}
	}
	return nil
}
