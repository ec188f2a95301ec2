package upgrade

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/entityinfo"
	"github.com/leatlog/leat/stream/internal/lifecycle/deploy"
	"github.com/leatlog/leat/stream/internal/lifecycle/offline"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/stream/internal/lifecycle/transition"
	"github.com/leatlog/leat/stream/internal/manifest"
)

// changelogID takes the place of a rebuild's ID in the names of the converted changelogs. An app is converted only once.
const changelogID = "00000000"

// work is a conversion's [plantopic.Work.Detail]. With the committed manifest, it is all that [Finish] needs.
type work struct {
	Stores       []storeWork       `json:"stores,omitempty"`
	Repartitions []repartitionWork `json:"repartitions,omitempty"`
	Entities     []entityWork      `json:"entities,omitempty"`
	Inputs       []inputWork       `json:"inputs,omitempty"`
	Rollups      []rollupWork      `json:"rollups,omitempty"`
	// Marks counts the operators that may punctuate in the tasks that read a topic. See [checkpoint.Task.Marks].
	Marks map[string]int `json:"marks,omitempty"`
	// KeepsOffsets is set for an app of 656e61fb. Only the offsets in Repartitions change.
	KeepsOffsets bool `json:"keeps_offsets,omitempty"`
	// Old is nil until the old release is locked out.
	Old *oldPosition `json:"old,omitempty"`
}

// IsNeeded reports whether an app has to be converted before a program can run. r is the app's record.
func IsNeeded(r transition.Record, app string, p *plan.Physical) bool {
	recorded, err := plantopic.ManifestOf(r)
	if err != nil || recorded == nil {
		return errors.Is(err, manifest.ErrFirstFormat)
	}
	program := func() *manifest.Manifest { return manifest.New(p, app, nil) }
	replacesInput := r.Generation == 0 && len(stdinFeeds(recorded.Topics, p, app)) > 0
	return r.Operation.Phase != transition.Finish && (replacesInput || hasOldRollup(recorded, program))
}

// Proposal is a conversion that hasn't changed anything yet.
type Proposal struct {
	// Manifest describes the converted app, except that its stores still have their old changelogs. Some of its topics don't exist yet.
	Manifest *manifest.Manifest
	// Losses describes what can be neither converted nor recomputed. Each item can follow "would lose".
	Losses []string

	plan     *plan.Physical
	record   transition.Record
	work     work
	replaced []string
}

// Propose works out the conversion of an app for whose record [IsNeeded] is true. program describes p, with its partition
// counts and topic IDs. Propose reads all of the app's state, and changes nothing.
func Propose(ctx context.Context, c *client.Client, r transition.Record, p *plan.Physical, program *manifest.Manifest, now time.Time) (*Proposal, error) {
	m, err := matchRecord(ctx, c, r, p, program)
	if err != nil {
		return nil, err
	}
	if err := m.pairRollups(p); err != nil {
		return nil, err
	}
	m.work.Marks = countMarks(p, program.App)
	if err := m.check(ctx, c, p, now); err != nil {
		return nil, fmt.Errorf("check what a release from before 0.1 has stored: %w", err)
	}
	return &Proposal{Manifest: m.converted, Losses: m.losses, plan: p, record: r, work: m.work, replaced: m.replaced}, nil
}

func matchRecord(ctx context.Context, c *client.Client, r transition.Record, p *plan.Physical, program *manifest.Manifest) (*matching, error) {
	recorded, err := plantopic.ManifestOf(r)
	if err == nil {
		m := matchRollups(recorded, program)
		feeds := stdinFeeds(recorded.Topics, p, program.App)
		m.replaceInputs(feeds)
		m.moveInputs(feeds)
		return m, plantopic.CheckHistory(ctx, c, program)
	}
	old, err := decodeManifest(r.Manifest, program.App)
	if err != nil {
		return nil, err
	}
	m := match(old, program)
	feeds := stdinFeeds(old.Topics, p, program.App)
	m.checkInputs(feeds)
	m.moveInputs(feeds)
	return m, nil
}

// Refusal explains the losses and the ways out. It returns "" if there are none.
func (p *Proposal) Refusal() string {
	if len(p.Losses) == 0 {
		return ""
	}
	return fmt.Sprintf("nothing was changed, because a release from before 0.1 ran the app, and converting it would lose:\n\t%s\n"+
		"To accept the loss, start once with --accept-lost-records (Config.AcceptLostRecords). "+
		"If you have added, removed or renamed operators, undo that, and leave it to the next deploy", strings.Join(p.Losses, "\n\t"))
}

// Commit commits the conversion, and finishes it. The error wraps [transition.ErrConflict] if the app has changed since
// [Propose] was called, and [client.ErrGroupNotEmpty] if it has a process.
func (p *Proposal) Commit(ctx context.Context, app offline.App) error {
	basis, err := app.ReadUnconverted(ctx, p.record, p.Manifest)
	if err != nil {
		return err
	}
	converted := deploy.WithCopies(p.Manifest, p.replaced, changelogID)
	if err := checkCreatable(ctx, app.Client, converted); err != nil {
		return err
	}
	change := offline.Change{Kind: transition.Conversion, Detail: p.work}
	for _, e := range p.work.Entities {
		change.Work.Filled = append(change.Work.Filled, entityinfo.Pending.Of(e.Name), entityinfo.Decided.Of(e.Name))
	}
	change.Manifest, err = converted.Encode()
	if err != nil {
		return err
	}
	op, err := basis.Commit(ctx, change)
	if err != nil {
		return err
	}
	return Finish(ctx, app, op, p.plan)
}

// checkCreatable returns an error if the client may not create a manifest's missing topics. The old ACLs named each topic.
func checkCreatable(ctx context.Context, c *client.Client, m *manifest.Manifest) error {
	if !c.ClusterDenies(ctx, kmsg.ACLOperationCreate) {
		return nil
	}
	names := manifest.ChangelogsWhere(m.Stores, func(s *manifest.Store) bool { return s.Changelog != "" })
	found, err := c.FindTopics(ctx, names)
	if err != nil {
		return fmt.Errorf("nothing was changed: %w: %s", err, manifest.GrantAdvice)
	}
	denied, err := c.Denied(ctx, kmsg.ACLOperationCreate, slices.DeleteFunc(names, func(name string) bool { return found[name] != nil })...)
	if err == nil && len(denied) > 0 {
		return fmt.Errorf("nothing was changed: %w to create the topics %s: %s", client.ErrNotAuthorized, strings.Join(denied, ", "), manifest.GrantAdvice)
	}
	return err
}

// Finish does the work of a committed conversion, also after an interruption. p supplies the converters of its rollups.
func Finish(ctx context.Context, app offline.App, op *offline.Operation, p *plan.Physical) error {
	return op.Finish(ctx, func(ctx context.Context, op *offline.Operation) (err error) {
		c := &conversion{App: app, op: op, plan: p}
		if err := op.DecodeDetail(&c.work); err != nil {
			return err
		}
		c.manifest, err = manifest.Decode(op.Record().Manifest)
		if err != nil {
			return err
		}
		return c.run(ctx)
	})
}

// conversion is one attempt to finish a conversion.
type conversion struct {
	offline.App
	work
	op       *offline.Operation
	plan     *plan.Physical
	manifest *manifest.Manifest
	// resumeAt has, for each partition of a repartition topic, the offset at which the copies of its unread records begin.
	resumeAt map[client.Partition]int64
}

func (c *conversion) run(ctx context.Context) error {
	steps := []struct {
		what string
		run  func(context.Context) error
	}{
		{"locking the old release out", c.lockOut},
		{"creating topics", c.createTopics},
		{"completing the entities", c.completeEntities},
		{"copying the stores", c.copyStores},
		{"converting the rollups", c.convertRollups},
		{"copying the records in flight", c.copyRepartitions},
		{"copying the unread input", c.copyInputs},
		{"setting the offsets", c.commitOffsets},
	}
	for _, step := range steps {
		err := c.op.Step(ctx, step.what)
		if err == nil && c.Old != nil { // the lockout comes first
			err = offline.CheckStopped(ctx, c.Client, c.ID)
		}
		if err == nil {
			err = step.run(ctx)
		}
		if err == nil {
			err = c.op.Out.Commit(ctx)
		}
		if err != nil {
			return fmt.Errorf("%s: %w", step.what, err)
		}
	}
	return nil
}

// lockOut sets c.Old. The old release knows nothing of the commit, and may have run again since. So its position is only
// final after the lockout.
func (c *conversion) lockOut(ctx context.Context) (err error) {
	if c.Old != nil {
		return nil
	}
	log := plantopic.NewLog(c.Client, c.ID)
	r, err := log.Read(ctx)
	if err != nil {
		return err
	}
	if err := log.LockOutOldReleases(ctx, r); err != nil {
		return err
	}
	if err := offline.CheckStopped(ctx, c.Client, c.ID); err != nil {
		return err
	}
	if err := c.stopRetention(ctx); err != nil {
		return err
	}
	topics := c.topics()
	if !c.KeepsOffsets {
		topics = append(topics, c.manifest.SinkTopics()...)
	}
	c.Old, err = readOldPosition(ctx, c.Client, c.ID, topics)
	if err != nil {
		return err
	}
	return c.op.SaveProgress(ctx, c.work)
}

// topics returns the topics that the work reads.
func (w *work) topics() (topics []string) {
	for _, s := range w.Stores {
		topics = append(topics, s.From)
	}
	for _, r := range w.Repartitions {
		topics = append(topics, r.Topic)
	}
	for _, in := range w.Inputs {
		topics = append(topics, in.Name)
	}
	for _, r := range w.Rollups {
		topics = append(topics, r.Collector.From, r.Merger.From, r.Topic)
	}
	for _, e := range w.Entities {
		topics = append(topics, e.topics()...)
	}
	return topics
}

// createTopics creates the internal topics that the manifest names. If one were missing, the next deploy would take its store for
// a new one.
func (c *conversion) createTopics(ctx context.Context) error {
	var wanted []client.NewTopic
	for _, s := range c.manifest.Stores {
		if s.Changelog != "" {
			wanted = append(wanted, client.NewTopic{Name: s.Changelog, Partitions: s.Partitions, Config: plantopic.ChangelogConfig(kindOf(&s))})
		}
	}
	for _, t := range c.manifest.Repartitions {
		wanted = append(wanted, client.NewTopic{Name: t.Topic, Partitions: t.Partitions, Config: plantopic.Config("delete")})
	}
	for _, t := range wanted {
		t.Replication = c.Replication
		if _, err := offline.CreateTopic(ctx, c.Client, t); err != nil {
			return err
		}
	}
	return nil
}
