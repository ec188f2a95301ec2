// Package topics manages an app's topics. At startup, it compares the plan with the previous run's, and creates and
// checks the internal topics. While the app runs, it detects deleted topics, recreated topics and added partitions,
// measures lag and progress, and deletes records that are no longer needed. It also tells workers at which offsets
// their tasks resume.
package topics

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"github.com/leatlog/leat/internal/engine/assign"
	"github.com/leatlog/leat/internal/engine/catalog"
	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/engine/worker"
	"github.com/leatlog/leat/internal/health/monitor"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/lifecycle/deploy"
	"github.com/leatlog/leat/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/internal/lifecycle/rebuild"
	"github.com/leatlog/leat/internal/pause"
	"github.com/leatlog/leat/stream/internal/coalesce"
	"github.com/leatlog/leat/stream/internal/poller"
)

// Config configures a [Manager].
type Config struct {
	App     string
	Plan    *plan.Physical
	Client  *client.Client
	Monitor *monitor.Monitor
	// Poller is needed only to measure progress and to drain.
	Poller *poller.Poller
	// Follower is nil unless the app is a rebuild.
	Follower *rebuild.Follower
	// These fields are copied from stream.Config.
	Now               func() time.Time
	ReplicationFactor int16
	CommitInterval    time.Duration
	Drain             bool
	StateDir          string
	AcceptLostRecords bool
}

// Manager creates, checks and monitors an app's topics. It is safe for concurrent use once Prepare has returned.
// Tasks may use it only after Settle.
type Manager struct {
	// Checked is called after each topic check, with all topics found and those recreated since the previous check. It
	// must not block. Set it before calling Watch or Refresh.
	Checked func(found map[string]*client.Topic, recreated []*client.Topic)
	// AwaitRebuild waits until the [Manager.PendingRebuild] is complete, and returns its outcome. If there is
	// such a rebuild, set this before Settle.
	AwaitRebuild func(context.Context) (deploy.Outcome, error)
	// Fed returns a new map with the time up to which each source has committed its input. Set it before calling
	// MeasureProgress.
	Fed func() map[string]int64

	cfg     Config
	app     string
	plan    *plan.Physical
	client  *client.Client
	monitor *monitor.Monitor
	log     zerolog.Logger

	// repartition marks the internal topics whose records are deleted after processing. tombstones holds each changelog's
	// tombstone retention in milliseconds. It needs a lock because Settle updates it while standbys are running.
	repartition  map[string]bool
	tombstones   map[string]int64
	tombstonesMu sync.Mutex
	// ready is closed once settled is set. settled holds a *settled, and deployment holds a *plan.Deployment. They don't
	// use atomic.Pointer, because every user's program would have to recompile its generic methods.
	ready               chan struct{}
	settled, deployment atomic.Value
	// Only Prepare and Settle use these fields. hasRun is set once the process has been assigned tasks.
	hasRun bool
	guards []*catalog.Guard
	// atStart is what Prepare has found.
	atStart verdict
	// restore is the ID of the last savepoint restore, from the plantopic.Mark. It doesn't change after the first Settle.
	restore [16]byte

	layout    atomic.Pointer[assign.Layout]
	progress  []atomic.Value // a *plan.Progress for each sub-topology
	signs     signs
	announced *announcements
	// offsetChecks shares one run of checkOffsets among all waiting tasks. lookups is the semaphore for admit.
	offsetChecks interface { // an interface, because the generic type would slow down every user's build
		Fresh(context.Context) (struct{}, error)
		Close()
	}
	lookups    chan struct{}
	ending     atomic.Int32 // number of EndInput calls whose resume hasn't been called yet
	drainBegun atomic.Bool  // set by BeginDrain
	// Each of these fields has its own lock. Acquire watched's lock first, and never hold two of the others at once.
	watched  watched
	ids      topicIDs
	purge    purge
	inputs   inputs
	lineages lineages
	consumed *consumed
}

var _ worker.Topics = (*Manager)(nil)

// New returns a manager. It does not ask the cluster yet.
func New(cfg Config) *Manager {
	m := &Manager{
		cfg: cfg, app: cfg.App, plan: cfg.Plan, client: cfg.Client, monitor: cfg.Monitor, log: cfg.Monitor.Log,
		Fed:      func() map[string]int64 { return nil },
		progress: make([]atomic.Value, len(cfg.Plan.SubTopologies)), signs: signs{given: make(chan struct{}, 1)},
		repartition: make(map[string]bool), tombstones: make(map[string]int64),
		watched: watched{missing: make(map[string]int), sums: make(map[string]uint64), differs: make(chan struct{}, 1)},
		purge:   purge{due: make(map[client.Partition]int64), done: make(map[client.Partition]int64)},
		lookups: make(chan struct{}, lookupsAtOnce), ready: make(chan struct{}), announced: newAnnouncements(), consumed: newConsumed(),
	}
	for _, s := range cfg.Plan.SubTopologies {
		for _, source := range s.Sources {
			m.repartition[source.FullName(m.app)] = source.Internal || source.Redrive
		}
		for _, sink := range s.Sinks {
			m.repartition[sink.FullName(m.app)] = sink.Internal
		}
	}
	m.offsetChecks = coalesce.New(10*time.Millisecond, func(ctx context.Context) (struct{}, error) { return struct{}{}, m.checkOffsets(ctx) })
	return m
}

// Close cancels the tasks' shared requests. It is needed only if [Manager.Positions] has been called.
func (m *Manager) Close() { m.offsetChecks.Close() }

// Layout returns the app's current tasks and partition counts. The layout is replaced when partitions are added, so
// call Layout only once if you need a consistent view.
func (m *Manager) Layout() *assign.Layout { return m.layout.Load() }

// Internal reports whether a source is one of the app's internal topics, which must never lose records.
func (m *Manager) Internal(source string) bool { return m.repartition[source] }

// planTopic describes the topic that contains the plan of the app.
func (m *Manager) planTopic() client.NewTopic {
	return plantopic.Describe(m.app, m.cfg.ReplicationFactor)
}

// layOut computes the layout from the plan and the cluster's topics. It treats the outputs in assumed as if they
// existed. ran reports whether the app's plan topic exists.
func (m *Manager) layOut(ctx context.Context, assumed ...string) (ran bool, err error) {
	manifest := plan.ManifestTopicName(m.app)
	names := m.usedTopics()
	if slices.Contains(names, manifest) {
		return false, fmt.Errorf("the topology uses topic %q, which contains the plan of the app: use another topic or AppID", manifest)
	}
	topics, err := m.client.Topics(ctx, append(names, manifest)...)
	if err != nil {
		return false, err
	}
	if missing := m.missingTopics(topics, assumed); len(missing) > 0 {
		late, err := m.client.NeededTopics(ctx, missing...)
		if err != nil {
			return false, err
		}
		topics = maps.Collect(maps.All(topics)) // copy before modifying, because other callers may share the map
		maps.Copy(topics, late)
	}
	_, ran = topics[manifest]
	counts := make(map[string]int32)
	for name, t := range topics {
		counts[name] = int32(len(t.Partitions))
	}
	for _, name := range assumed {
		counts[name] = max(1, m.plan.SettingsOf(name, counts).Partitions)
	}
	m.assumeOwnEvents(counts)
	m.assumeFeeds(counts)
	if err := m.checkFeeds(ctx); err != nil {
		return ran, err
	}
	if ran && m.cfg.Drain {
		if err := m.keepSinkPartitions(ctx, counts); err != nil {
			return ran, err
		}
	}
	m.ids.note(topics)
	layout, err := assign.NewLayout(m.plan, m.app, counts)
	if err != nil {
		return ran, err // keep the previous layout, which a running process needs in order to shut down
	}
	m.layout.Store(layout)
	return ran, nil
}

// missingTopics returns the inputs and outputs that the app cannot start without, and that are neither found nor assumed.
func (m *Manager) missingTopics(found map[string]*client.Topic, assumed []string) (missing []string) {
	need := func(t plan.Topic) {
		if m.isOwnEvents(t.Name) || m.plan.FeedOf(t.Name) != nil {
			return
		}
		if !t.Internal && found[t.Name] == nil && !slices.Contains(assumed, t.Name) && !slices.Contains(missing, t.Name) {
			missing = append(missing, t.Name)
		}
	}
	for _, s := range m.plan.SubTopologies {
		for _, source := range s.Sources {
			if !source.Redrive {
				need(source.Topic)
			}
		}
		for _, sink := range s.Sinks {
			need(sink.Topic)
		}
	}
	return missing
}

// usedTopics returns the sorted names of all topics that the plan reads or writes, including internal ones.
func (m *Manager) usedTopics() []string {
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(m.plan.Topics(m.app)))))
}

// Reads returns the partitions that tasks read, in order.
func (m *Manager) Reads(layout *assign.Layout, tasks ...plan.TaskID) []client.Partition {
	var out []client.Partition
	for _, id := range tasks {
		for _, topic := range layout.Reads(m.plan, m.app, id) {
			out = append(out, client.Partition{Topic: topic, Partition: id.Partition})
		}
	}
	slices.SortFunc(out, client.Partition.Compare)
	return slices.Compact(out)
}

// internalTopics describes the repartition and changelog topics, ordered by name.
func (m *Manager) internalTopics() []client.NewTopic {
	byName := make(map[string]client.NewTopic)
	add := func(name string, partitions int32, config map[string]string) {
		byName[name] = client.NewTopic{Name: name, Partitions: partitions, Replication: m.cfg.ReplicationFactor, Config: config}
	}
	repartition := func(t plan.Topic) {
		name := t.FullName(m.app)
		if t.Internal {
			// Records are never deleted by age, because a late reader needs all of them. See Purge.
			add(name, m.Layout().Partitions[name], plantopic.Config("delete"))
		}
	}
	for i := range m.plan.SubTopologies {
		s := &m.plan.SubTopologies[i]
		for _, source := range s.Sources {
			repartition(source.Topic)
		}
		for _, sink := range s.Sinks {
			repartition(sink.Topic)
		}
		for _, spec := range s.Logged() {
			add(plan.ChangelogTopic(m.app, spec), m.TaskCount(s.ID), plantopic.Config(changelogPolicy(spec)))
		}
	}
	out := make([]client.NewTopic, 0, len(byName))
	for _, name := range slices.Sorted(maps.Keys(byName)) {
		out = append(out, byName[name])
	}
	return out
}

// TaskCount returns the number of tasks of a sub-topology.
func (m *Manager) TaskCount(sub int) int32 {
	var n int32
	for _, t := range m.Layout().Tasks {
		if t.SubTopology == sub {
			n++
		}
	}
	return n
}

// createInternal creates missing internal topics and checks the partitions of the others. Another process may create the same
// topics at the same time.
func (m *Manager) createInternal(ctx context.Context, wanted []client.NewTopic) error {
	if len(wanted) == 0 {
		return nil
	}
	names := make([]string, len(wanted))
	for i, t := range wanted {
		names[i] = t.Name
	}
	for try := 0; ; try++ {
		topics, err := m.client.Topics(ctx, names...)
		if err != nil {
			return err
		}
		var missing []client.NewTopic
		for _, w := range wanted {
			t, ok := topics[w.Name]
			if !ok {
				missing = append(missing, w)
				continue
			}
			if n := int32(len(t.Partitions)); n != w.Partitions && !m.ignoresAddedPartitions(w.Name) {
				if spec, permanent := m.permanent(w.Name); permanent {
					return fmt.Errorf("topic %q has %d partitions, but the input of its store %q has %d, so keys would not find their rows: "+
						"give the store an input with %[2]d partitions, for example through a Repartition with Partitions(%[2]d)", w.Name, n, spec.Name, w.Partitions)
				}
				return fmt.Errorf("internal topic %q has %d partitions, but the topology needs %d, because its input has changed: "+
					"start the app over with `leat app reset %s`, or run it under another AppID", w.Name, n, w.Partitions, m.app)
			}
		}
		if len(missing) == 0 {
			return m.settleConfigs(ctx, wanted)
		}
		if try > 100 {
			return fmt.Errorf("internal topic %q was created, but the brokers do not list it: check that Config.Bootstrap names brokers of one cluster", missing[0].Name)
		}
		// Create all topics in one request. If a crash left only some of the changelogs, the next start would mistake the
		// other stores for newly added ones. If the request fails, creating the topics one by one reveals the cause and
		// adapts the settings to older clusters.
		var created []string
		if len(missing) > 1 && m.client.CreateTopics(ctx, missing...) == nil {
			for ; len(missing) > 0; missing = missing[1:] {
				created = append(created, missing[0].Name)
			}
		}
		for _, t := range missing {
			err := plantopic.Create(ctx, m.client, t)
			if errors.Is(err, client.ErrTopicExists) && pause.For(ctx, 20*time.Millisecond) {
				continue // another process has just created it
			}
			if err != nil {
				return err
			}
			created = append(created, t.Name)
		}
		if len(created) > 0 {
			m.log.Info().Strs("topics", created).Msg("created internal topics")
		}
	}
}
