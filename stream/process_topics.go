package stream

import (
	"context"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/state/changelog"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/stream/internal/engine/assign"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
	"github.com/leatlog/leat/stream/internal/engine/worker"
	"github.com/leatlog/leat/stream/internal/entity/catalog"
	"github.com/leatlog/leat/stream/internal/lifecycle/drain"
	"github.com/leatlog/leat/stream/internal/lifecycle/startup"
	"github.com/leatlog/leat/stream/internal/process/poller"
	"github.com/leatlog/leat/stream/internal/process/positions"
	"github.com/leatlog/leat/stream/internal/process/progressmeter"
	"github.com/leatlog/leat/stream/internal/topics"
	"github.com/leatlog/leat/stream/internal/topics/declared"
	"github.com/leatlog/leat/stream/internal/topics/topicwatch"
)

// topicParts holds the components of a process that create, check and watch the app's topics. Only the watcher calls
// another component while it holds its lock.
type topicParts struct {
	topics   *topics.Set
	topicIDs *topics.IDs
	lineages *catalog.Lineages
	creator  *topics.Creator

	deployer *startup.Deployer
	startup  *startup.Result
	drain    *drain.Drain

	positions    *positions.Finder
	fingerprints *positions.Fingerprints
	consumed     *positions.Consumed

	watcher *topicwatch.Watcher
	meter   *progressmeter.Meter
	purger  *purger
}

// newStartupConfig describes the program and its topics for package startup.
func (a *App) newStartupConfig(c *client.Client) startup.Config {
	cfg := &a.cfg
	ids := topics.NewIDs(c)
	set := topics.NewSet(topics.Config{App: cfg.AppID, Plan: a.plan, Client: c, IDs: ids, Drain: cfg.Drain})
	return startup.Config{
		App: cfg.AppID, Client: c, Log: a.monitor.Log, Topics: set, IDs: ids, Lineages: catalog.NewLineages(c, set, ids, a.monitor.Log),
		Follower: a.follower, Now: cfg.tuning().Now, ReplicationFactor: cfg.ReplicationFactor, CommitInterval: cfg.CommitInterval,
		StateDir: cfg.StateDir, AcceptLostRecords: cfg.AcceptLostRecords, AcceptDuplicatesIn: cfg.AcceptDuplicatesIn,
		SampleBytes: int(cfg.MemoryBytes / 8), AtLeastOnce: cfg.Guarantee == AtLeastOnce, Rescale: cfg.Rescale,
	}
}

// createMessageTopics creates the commands and replies topics that the app's entities lack. It can't wait until the process
// takes over, because the commands topic determines the entity's tasks, and clients may already be sending to it.
func (a *App) createMessageTopics(ctx context.Context, c *client.Client) error {
	if a.follower != nil { // this App only rebuilds stores for another one, which has created the topics
		return nil
	}
	own := declared.Topics{Plan: a.plan, Client: c, Log: a.monitor.Log, Bootstrap: a.cfg.Bootstrap, ReplicationFactor: a.cfg.ReplicationFactor}
	_, missing, err := own.Find(ctx, a.plan.MessageTopics())
	if err != nil {
		return err
	}
	return own.Create(ctx, missing)
}

// newTopicParts creates the components without asking the cluster.
func (a *App) newTopicParts(c *client.Client, snapshots *poller.Poller) topicParts {
	cfg := &a.cfg
	m := a.monitor
	program := a.newStartupConfig(c)
	t := topicParts{topics: program.Topics, topicIDs: program.IDs, lineages: program.Lineages}
	t.creator = topics.NewCreator(t.topics, cfg.ReplicationFactor, cfg.AcceptLostRecords, m.Log)

	t.watcher = topicwatch.New(topicwatch.Config{App: cfg.AppID, Client: c, Monitor: m, Topics: t.topics, IDs: t.topicIDs})
	t.meter = progressmeter.New(progressmeter.Config{
		App: cfg.AppID, Client: c, Monitor: m, Poller: snapshots, Topics: t.topics, Watcher: t.watcher,
		Follower: a.follower, Now: cfg.tuning().Now, ReplicationFactor: cfg.ReplicationFactor, Drain: cfg.Drain,
	})
	t.watcher.SumChanged = t.meter.TopicsChanged
	t.purger = newPurger(c, t.topics, m.Log)

	t.deployer = startup.NewDeployer(program, t.creator, t.watcher.StartFrom)
	t.startup = t.deployer.Result()
	t.drain = &drain.Drain{App: cfg.AppID, Client: c, Topics: t.topics, Poller: snapshots, Monitor: m}

	resuming := positions.Config{
		App: cfg.AppID, Client: c, Monitor: m, Topics: t.topics, IDs: t.topicIDs, Lineages: t.lineages, Startup: t.startup,
		CheckOffsets: t.deployer.Checker().CheckOffsets, TombstoneRetention: t.creator.TombstoneRetention,
		Follower: a.follower, Now: cfg.tuning().Now, AcceptLostRecords: cfg.AcceptLostRecords,
	}
	t.fingerprints = positions.NewFingerprints(resuming)
	t.positions = positions.NewFinder(resuming, t.fingerprints)
	t.consumed = positions.NewConsumed(resuming)
	return t
}

// announce implements [worker.Config.Announce].
func (t *topicParts) announce(p client.Partition, commit checkpoint.Commit) {
	t.meter.Announce(p, commit)
	t.consumed.Committed(p, commit)
}

// workerTopics implements [worker.Topics], whose methods belong to several components.
type workerTopics struct{ parts *topicParts }

func (w workerTopics) Layout() *assign.Layout         { return w.parts.topics.Layout() }
func (w workerTopics) PlanID() state.LogID            { return w.parts.startup.PlanID() }
func (w workerTopics) Progress(sub int) plan.Progress { return w.parts.meter.Progress(sub) }

func (w workerTopics) Positions(ctx context.Context, id plan.TaskID, partitions []client.Partition) (map[client.Partition]worker.Position, error) {
	return w.parts.positions.Positions(ctx, id, partitions)
}

func (w workerTopics) Bounds(ctx context.Context, p client.Partition) (changelog.Bounds, error) {
	return w.parts.positions.Bounds(ctx, p)
}

func (w workerTopics) Processed(p client.Partition, before int64) {
	w.parts.purger.processed(p, before)
}

func (w workerTopics) Expired(p client.Partition, before int64) {
	w.parts.purger.expired(p, before)
}
