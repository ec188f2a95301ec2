package topics

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/rs/zerolog"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/internal/pause"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
)

// Creator creates an app's own topics, and corrects settings that would lose records. It never deletes a topic or
// changes a partition count. It is safe for concurrent use.
type Creator struct {
	app         string
	client      *client.Client
	topics      *Set
	log         zerolog.Logger
	replication int16
	acceptsLoss bool

	// tombstones holds each changelog's tombstone retention. It needs a lock because topics are created
	// while standbys are running.
	tombstonesMu sync.Mutex
	tombstones   map[string]record.TombstoneRetention
}

// NewCreator returns a Creator whose new topics have the given replication factor. acceptsLoss lets the app use
// changelogs that a restore has cut.
func NewCreator(set *Set, replication int16, acceptsLoss bool, log zerolog.Logger) *Creator {
	return &Creator{
		app: set.cfg.App, client: set.cfg.Client, topics: set, log: log,
		replication: replication, acceptsLoss: acceptsLoss, tombstones: make(map[string]record.TombstoneRetention),
	}
}

// TombstoneRetention is like [plantopic.ReadTombstoneRetention], but asks the cluster only if neither [Creator.CreateInternal]
// nor an earlier call has done so.
func (c *Creator) TombstoneRetention(ctx context.Context, topic string) (record.TombstoneRetention, error) {
	c.tombstonesMu.Lock()
	retention, isKnown := c.tombstones[topic]
	c.tombstonesMu.Unlock()
	if isKnown {
		return retention, nil
	}
	retention, err := plantopic.ReadTombstoneRetention(ctx, c.client, topic)
	if err == nil {
		c.noteTombstoneRetention(topic, retention)
	}
	return retention, err
}

func (c *Creator) noteTombstoneRetention(topic string, retention record.TombstoneRetention) {
	c.tombstonesMu.Lock()
	defer c.tombstonesMu.Unlock()
	c.tombstones[topic] = retention
}

// PlanTopic describes the topic that contains the plan of the app.
func (c *Creator) PlanTopic() client.NewTopic {
	return plantopic.Describe(c.app, c.replication)
}

// InternalTopics describes the repartition and changelog topics, ordered by name.
func (c *Creator) InternalTopics() []client.NewTopic {
	byName := make(map[string]client.NewTopic)
	add := func(name string, partitions int32, config map[string]string) {
		byName[name] = client.NewTopic{Name: name, Partitions: partitions, Replication: c.replication, Config: config}
	}
	for _, t := range c.topics.Plan().InternalTopics() {
		// Records are never deleted by age, because a late reader needs all of them. The app deletes them
		// once it has processed them.
		name := t.FullName(c.app)
		add(name, c.topics.Layout().Partitions[name], plantopic.Config("delete"))
	}
	for _, s := range c.topics.Plan().SubTopologies {
		for _, spec := range s.Logged() {
			add(plan.ChangelogTopic(c.app, spec), c.topics.TaskCount(s.ID), plantopic.ChangelogConfig(spec.Kind))
		}
	}
	return slices.SortedFunc(maps.Values(byName), func(a, b client.NewTopic) int { return cmp.Compare(a.Name, b.Name) })
}

// CreateInternal creates missing internal topics and checks the partitions of the others. Another process may create the same
// topics at the same time.
func (c *Creator) CreateInternal(ctx context.Context, wanted []client.NewTopic) error {
	if len(wanted) == 0 {
		return nil
	}
	names := make([]string, len(wanted))
	for i, t := range wanted {
		names[i] = t.Name
	}
	for try := 0; ; try++ {
		topics, err := c.client.Topics(ctx, names...)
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
			if n := int32(len(t.Partitions)); n != w.Partitions && !c.topics.IgnoresAddedPartitions(w.Name) {
				if spec := c.storeOf(w.Name); spec.Topic != "" {
					return fmt.Errorf("topic %q has %d partitions, but the input of its store %q has %d, so keys would not find their rows: "+
						"give the store an input with %[2]d partitions, for example through a Repartition with Partitions(%[2]d)", w.Name, n, spec.Name, w.Partitions)
				}
				return fmt.Errorf("internal topic %q has %d partitions, but the topology needs %d, because its input has changed: "+
					"start the app over with `leat app reset %s`, or run it under another AppID", w.Name, n, w.Partitions, c.app)
			}
		}
		if len(missing) == 0 {
			return c.settleConfigs(ctx, wanted, names)
		}
		if try > 100 {
			return fmt.Errorf("internal topic %q was created, but the brokers do not list it: check that Config.Bootstrap names brokers of one cluster", missing[0].Name)
		}
		// Create all topics in one request. If a crash left only some of the changelogs, the next start would mistake the
		// other stores for newly added ones. If the request fails, creating the topics one by one reveals the cause and
		// adapts the settings to older clusters.
		var created []string
		if len(missing) > 1 && c.client.CreateTopics(ctx, missing...) == nil {
			for ; len(missing) > 0; missing = missing[1:] {
				created = append(created, missing[0].Name)
			}
		}
		for _, t := range missing {
			err := plantopic.Create(ctx, c.client, t)
			if errors.Is(err, client.ErrTopicExists) && pause.For(ctx, 20*time.Millisecond) {
				continue // another process has just created it
			}
			if err != nil {
				return err
			}
			created = append(created, t.Name)
		}
		if len(created) > 0 {
			c.log.Info().Strs("topics", created).Msg("created internal topics")
		}
	}
}

// CreateIfOwnEvents creates topic and looks up its ID, if the app records events in it.
func (c *Creator) CreateIfOwnEvents(ctx context.Context, topic string) error {
	if !c.topics.Plan().IsOwnEvents(topic) {
		return nil
	}
	wanted := slices.DeleteFunc(c.InternalTopics(), func(t client.NewTopic) bool { return t.Name != topic })
	if err := c.CreateInternal(ctx, wanted); err != nil {
		return err
	}
	_, err := c.topics.cfg.IDs.LookUp(ctx, topic)
	return err
}

func feedPolicy(f plan.Feed) string {
	if f.Table {
		return "compact"
	}
	return "delete"
}

// CreateFeeds creates the feeds' missing topics. The cluster deletes nothing from them by age or size.
func (c *Creator) CreateFeeds(ctx context.Context) error {
	var records, positions []client.NewTopic
	for _, f := range c.topics.Plan().Feeds {
		records = append(records, client.NewTopic{
			Name: f.Topic, Partitions: c.topics.Layout().Partitions[f.Topic], Replication: c.replication, Config: plantopic.Config(feedPolicy(f)),
		})
		positions = append(positions, client.NewTopic{
			Name: plan.PositionTopic(c.app, f.Name), Partitions: 1, Replication: c.replication, Config: plantopic.Config("compact"),
		})
	}
	if err := c.CreateInternal(ctx, records); err != nil { // create these first: a position topic alone would look as if its records had been deleted
		return err
	}
	return c.CreateInternal(ctx, positions)
}
