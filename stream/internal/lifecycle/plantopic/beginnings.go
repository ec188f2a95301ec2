package plantopic

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/manifest"
)

// Beginnings records, by topic, the offsets at which sources with [plan.Latest] began on the app's first start.
//
// A partition can lack a committed offset for two reasons. If it was added later, the app must read all of its
// records. If it existed at the first start and has been quiet since, the app must skip the records from before that
// start. Beginnings tells the two cases apart. It is written before the first task runs, so a crash can't lose it.
type Beginnings map[string]Beginning

// Beginning holds the offsets at which the app began to read one topic.
type Beginning struct {
	// ID is the topic's id in hexadecimal. The offsets mean nothing in another topic of the same name.
	ID string `json:"id"`
	// Offsets has one offset for each partition that the topic had at that time.
	Offsets []int64 `json:"offsets"`
}

// BeginningsKey returns the plan topic key under which an app's [Beginnings] are stored.
func BeginningsKey(app string) string { return app + "/beginnings" }

// Of returns the offset at which a partition began, 0 if it is not known.
func (b Beginnings) Of(p client.Partition, topicID string) int64 {
	if first := b[p.Topic]; first.ID == topicID && int(p.Partition) < len(first.Offsets) {
		return first.Offsets[p.Partition]
	}
	return 0
}

// merge adds the beginnings that another process wrote. If several processes make the first start together, each may
// write a record. The lowest offsets win, regardless of the records' order.
func (b Beginnings) merge(others Beginnings) {
	for topic, o := range others {
		mine, known := b[topic]
		if !known || mine.ID != o.ID {
			b[topic] = o
			continue
		}
		for i := range min(len(mine.Offsets), len(o.Offsets)) {
			mine.Offsets[i] = min(mine.Offsets[i], o.Offsets[i])
		}
	}
}

// Settle returns the beginnings of the topics in ids. For a topic that isn't in the plan topic yet, it calls first
// and stores the result.
func Settle(ctx context.Context, c *client.Client, app string, ids map[string]string, first func(topic string) ([]int64, error), now func() time.Time) (Beginnings, error) {
	found, last, end, err := readBeginnings(ctx, c, app, 0)
	if err != nil {
		return nil, err
	}
	for topic, id := range ids {
		known, ok := found[topic]
		if ok && known.ID == id {
			continue
		}
		begins := Beginning{ID: id} // a recreated topic is read from its start
		if !ok {
			begins.Offsets, err = first(topic)
			if err != nil {
				return nil, err
			}
		}
		found[topic] = begins
	}
	for {
		value, err := json.Marshal(found)
		if err != nil || string(value) == last {
			return found, err
		}
		if err := Write(ctx, c, app, BeginningsKey(app), value, now()); err != nil {
			return nil, err
		}
		var others Beginnings
		if others, last, end, err = readBeginnings(ctx, c, app, end); err != nil {
			return nil, err
		}
		found.merge(others)
	}
}

// readBeginnings merges the records at or after offset from. It also returns the last record's raw value.
func readBeginnings(ctx context.Context, c *client.Client, app string, from int64) (merged Beginnings, last string, end int64, err error) {
	merged = make(Beginnings)
	values, end, err := Values(ctx, c, app, BeginningsKey(app), from)
	for _, value := range values {
		if value == nil { // a reset
			clear(merged)
			last = ""
			continue
		}
		var b Beginnings
		if err := json.Unmarshal(value, &b); err != nil {
			return nil, "", 0, fmt.Errorf("topic %q: invalid record with the key %q: %w", plan.ManifestTopicName(app), BeginningsKey(app), err)
		}
		merged.merge(b)
		last = string(value)
	}
	return merged, last, end, err
}

// BeginsAt returns where an app begins to read partitions for which it has committed no offset yet.
func BeginsAt(ctx context.Context, c *client.Client, app string, partitions []client.Partition) (map[client.Partition]int64, error) {
	if len(partitions) == 0 {
		return nil, nil
	}
	names := map[string]bool{plan.ManifestTopicName(app): true}
	for _, p := range partitions {
		names[p.Topic] = true
	}
	topics, err := c.Topics(ctx, slices.Collect(maps.Keys(names))...)
	if err != nil {
		return nil, err
	}
	begins, err := c.ListOffsets(ctx, partitions, client.EarliestOffset, false)
	if err != nil || topics[plan.ManifestTopicName(app)] == nil {
		return begins, err
	}
	recorded, _, _, err := readBeginnings(ctx, c, app, 0)
	for _, p := range partitions {
		if t := topics[p.Topic]; t != nil {
			begins[p] = max(begins[p], recorded.Of(p, TopicID(t.ID)))
		}
	}
	return begins, err
}

// TopicID formats a topic ID in hexadecimal, as it is stored in the plan topic.
func TopicID(id [16]byte) string { return fmt.Sprintf("%x", id) }

// ManifestID formats a topic ID for [manifest.Topic.ID]. It returns "" if the cluster has no topic IDs.
func ManifestID(id [16]byte) string {
	if id == [16]byte{} {
		return ""
	}
	return base64.RawURLEncoding.EncodeToString(id[:])
}

// RanWithOther reports whether a manifest shows that its app last ran with another topic of this name, which had a different ID.
func RanWithOther(m *manifest.Manifest, topic string, id [16]byte) bool {
	isOther := func(t manifest.Topic) bool { return t.Topic == topic && t.ID != "" && t.ID != ManifestID(id) }
	return slices.ContainsFunc(m.Topics, isOther)
}
