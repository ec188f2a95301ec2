package catalog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan/entityinfo"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/stream/report"
)

// ErrLost matches every [Loss].
var ErrLost = errors.New("a topic that can't be recomputed is lost")

// Original is a topic whose records can't be recomputed: an entity's events, or a vault's keys.
type Original struct {
	Topic string
	// Name selects the topic in an export or an import.
	Name string
	// Owner is the name under which [Read] and [Replace] find the topic's catalog.
	Owner string
}

// EventsOf describes an entity's events topic.
func EventsOf(entity string) Original {
	return Original{Topic: entityinfo.Events.Of(entity), Name: entity, Owner: entity}
}

// VaultPrefix begins a vault's [Original.Name].
const VaultPrefix = "vault:"

// VaultIn describes a vault's topic.
func VaultIn(topic string) Original {
	return Original{Topic: topic, Name: VaultPrefix + topic, Owner: entityinfo.VaultOwner(topic)}
}

// Damage says how a topic was lost.
type Damage string

// The kinds of [Damage].
const (
	Deleted   Damage = "was deleted"
	Replaced  Damage = "was replaced by another topic with the same name"
	Truncated Damage = "has lost its oldest records"
	Compacted Damage = "has gaps in its keys' versions"
	// Rewound is only visible to a process that has read the lost records.
	Rewound Damage = "has lost its newest records"
	// Restored is like Rewound, but the operator has restored the whole cluster on purpose. A restart is all it takes.
	Restored Damage = "has gone back, because the cluster was restored from a backup"
)

// Loss is the error for an [Original] that no program may use until an import has recreated it.
type Loss struct {
	Original
	Damage Damage
}

// Error describes the loss and the remedy.
func (l *Loss) Error() string {
	if l.Damage == Restored {
		return fmt.Sprintf("topic %s %s: start the process again, and repeat the erasures that the backup has missed", l.Topic, l.Damage)
	}
	holders := "the app's processes and state directories"
	steps := "stop the app and the topic's readers, and run the program with `--import-events %s=FILE`"
	if strings.HasPrefix(l.Name, VaultPrefix) {
		holders = "the running processes"
		steps = "run the program with `--import-events %s=FILE`, and only then restart the processes"
	}
	message := fmt.Sprintf("topic %s %s, and %s may hold the last copy, so keep them: run the app's program with `--export-events %s=FILE`, "+
		"and export every other lost entity and vault before you stop anything; then %s; "+
		"for details, or to start afresh, see docs/operations/lost-topics.md", l.Topic, l.Damage, holders, l.Name, fmt.Sprintf(steps, l.Name))
	if strings.HasPrefix(l.Name, VaultPrefix) && (l.Damage == Replaced || l.Damage == Rewound) { // an import looks the same
		return "if you have already imported this process's keys and exported all other lost topics, restart the process; otherwise: " + message
	}
	return message
}

// Is supports [errors.Is].
func (l *Loss) Is(target error) bool { return target == ErrLost }

// Identity records which topic is the [Original].
type Identity struct {
	TopicID string `json:"topic_id"`
	// CatalogID is the ID of the catalog topic in which the identity was recorded. A savepoint or a mirror gives both
	// topics new IDs, so the identity in a copied catalog doesn't count.
	CatalogID string `json:"catalog_id"`
	// HasGaps is set by [RecordGaps], and Stores by [RecordStores]. An import clears both.
	HasGaps bool     `json:"has_gaps,omitempty"`
	Stores  StoreIDs `json:"stores,omitzero"`
}

// amend changes the identity in a catalog, unless the catalog is empty.
func amend(ctx context.Context, c *client.Client, owner string, change func(*Identity)) error {
	for {
		last, err := Read(ctx, c, owner)
		next := last
		change(&next.Identity)
		if err != nil || last.Number == 0 || next == last {
			return err
		}
		if _, err := Replace(ctx, c, owner, last, next); !errors.Is(err, ErrChanged) {
			return err
		}
	}
}

// NoTopic is the [Identity.TopicID] while an import recreates the topic. It matches no topic, so that one stays lost.
const NoTopic = "none"

// Identify returns the identity of the topics that exist now. The ID of a missing topic is "".
func (o Original) Identify(ctx context.Context, c *client.Client) (Identity, error) {
	catalog := entityinfo.Catalog.Of(o.Owner)
	topics, err := c.Topics(ctx, o.Topic, catalog)
	return Identity{TopicID: idOf(topics[o.Topic]), CatalogID: idOf(topics[catalog])}, err
}

// idOf returns a topic's ID as a catalog stores it, or "" if t is nil.
func idOf(t *client.Topic) string {
	if t == nil {
		return ""
	}
	return plantopic.TopicID(t.ID)
}

// Recorded returns the catalog's entry and the topic's recorded ID. The ID is "" if the topic is new, was last used by
// Leat 0.1, or has just been moved here.
func (o Original) Recorded(ctx context.Context, c *client.Client) (last Entry, id string, err error) {
	last, err = Read(ctx, c, o.Owner)
	if err != nil || last.Identity == (Identity{}) {
		return last, "", err
	}
	now, err := o.Identify(ctx, c)
	if err != nil || now.CatalogID != last.Identity.CatalogID {
		return last, "", err
	}
	return last, last.Identity.TopicID, nil
}

// Record adds the topic's ID to its catalog, which must exist. If the catalog has another ID, Record returns a [Loss].
func (o Original) Record(ctx context.Context, c *client.Client, id string) error {
	for {
		last, recorded, err := o.Recorded(ctx, c)
		if err != nil || recorded == id {
			return err
		}
		if recorded != "" {
			return &Loss{o, Replaced}
		}
		next := last
		next.Identity, err = o.Identify(ctx, c)
		if err != nil {
			return err
		}
		next.Identity.TopicID = id
		if _, err := Replace(ctx, c, o.Owner, last, next); !errors.Is(err, ErrChanged) {
			return err
		}
	}
}

// Find returns the topic if it still has the given ID, and otherwise a [Loss].
func (o Original) Find(ctx context.Context, c *client.Client, id string) (*client.Topic, error) {
	topics, err := c.NeededTopics(ctx, o.Topic) // asks the controller, because a starting broker may not know the topic yet
	switch t := topics[o.Topic]; {
	case err != nil:
		return nil, err
	case t == nil:
		return nil, &Loss{o, Deleted}
	case plantopic.TopicID(t.ID) != id:
		return nil, &Loss{o, Replaced}
	default:
		return t, nil
	}
}

// Probe returns a [Loss] unless the topic still has the given ID and its oldest records.
//
// Compaction doesn't look like a loss, because Leat and Kafka both keep a compacted partition's start offset.
func (o Original) Probe(ctx context.Context, c *client.Client, id string) error {
	t, err := o.Find(ctx, c, id)
	if err != nil {
		return err
	}
	starts, err := c.ListOffsets(ctx, t.All(), client.EarliestOffset, false)
	if anyPositive(starts) {
		return &Loss{o, Truncated}
	}
	return err
}

func anyPositive(offsets map[client.Partition]int64) bool {
	for _, offset := range offsets {
		if offset > 0 {
			return true
		}
	}
	return false
}

// CheckEvents returns a [Loss] if the cluster shows that an entity's events topic is lost. app names the entity's app,
// in case the catalog is gone too.
func CheckEvents(ctx context.Context, c *client.Client, entity, app string) error {
	o := EventsOf(entity)
	last, id, err := o.Recorded(ctx, c)
	if err != nil {
		return err
	}
	if last.Identity.HasGaps {
		return &Loss{o, Compacted}
	}
	if id != "" {
		return o.Probe(ctx, c, id)
	}

	// Without an ID, the topic is lost if it has no events although the entity has recorded some.
	damage, err := DamageIfEverWritten(ctx, c, o.Topic)
	if err != nil || damage == "" {
		return err
	}
	if damage == Truncated {
		return &Loss{o, damage}
	}
	known, err := KnownVersions(ctx, c, entity, cmp.Or(last.App, app))
	if err != nil || len(known) == 0 {
		return err
	}
	damage, err = DamageIfEverWritten(ctx, c, o.Topic) // a new entity may just have recorded its first event
	if err != nil || damage == "" {
		return err
	}
	return &Loss{o, damage}
}

// DamageIfEverWritten returns what must have happened to a topic if it has ever held records, or "" if it looks intact.
func DamageIfEverWritten(ctx context.Context, c *client.Client, topic string) (Damage, error) {
	topics, err := c.Topics(ctx, topic)
	if err != nil || topics[topic] == nil {
		return Deleted, err
	}
	starts, ends, err := c.Bounds(ctx, topics[topic].All(), false)
	switch {
	case err != nil || anyPositive(starts):
		return Truncated, err
	case !anyPositive(ends):
		return Replaced, nil
	}
	return "", nil
}

// CheckReader returns a [report.HistoryError] if an app's results come from an events topic that has been recreated since.
func CheckReader(ctx context.Context, c *client.Client, app, topic string) error {
	isStale, err := plantopic.HasReadPredecessor(ctx, c, app, topic)
	if err != nil || !isStale {
		return err
	}
	return &report.HistoryError{
		What: fmt.Sprintf("topic %s has been recreated since the app read it, so its events would count twice", topic),
		Do: fmt.Sprintf("recompute the app's results with `leat app reset %s`, which keeps entities and their pending work; "+
			"the app will write all results again, so first replace any output that appends records instead of updating rows", app),
	}
}
