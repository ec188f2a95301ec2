package deploy

import (
	"maps"
	"slices"

	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/engine/prop"
)

// Suppose that a deploy joins the orders with a table of regions, from a topic that the app has never read. The rebuild can't
// follow the app there, so it reads the topic to its end, and the app continues where the rebuild has stopped.
//
// That is only right if the app doesn't need the earlier records itself. So a new input must feed nothing but tables that the
// rebuild fills. It then also does no harm if the offsets get lost, as in a move to another cluster before the first commit:
// reading the topic again leads to the same rows.

// isNewInput reports whether the app would read one of the new program's inputs from its start.
func (c *comparison) isNewInput(topic string) bool {
	return c.old.topic(ManifestTopic{Topic: topic, Role: "source"}) == nil && !c.resumesMidway(topic)
}

// checkNewInput checks that the rebuild can read a source's topic on behalf of the app, if that topic is new.
func (c *comparison) checkNewInput(source *ManifestOperator, rebuilt []*ManifestOperator) obstacle {
	if !c.isNewInput(source.Topic) {
		return obstacle{}
	}
	needsRecords := func(o *ManifestOperator) bool {
		if o.Store == "" {
			return o.Role == prop.Sink
		}
		isFilled := slices.Contains(rebuilt, o) || c.isRecomputed(o)
		return !isFilled || o.Past != prop.LatestRow
	}
	input := c.new.topic(ManifestTopic{Topic: source.Topic, Role: "source"})
	isOwnOutput := c.new.hasPlace("topic "+source.Topic) && !c.old.hasPlace("topic "+source.Topic)
	hasEvents := (input.Feed != "" && !input.FillsTable) || c.new.ReadsEvents(source.Topic)
	isPlain := input.DisorderMS == 0 && !hasEvents && !isOwnOutput
	if isPlain && !slices.ContainsFunc(c.new.withStores(c.new.reached(source.Name, (*ManifestOperator).hasState)), needsRecords) {
		return obstacle{}
	}
	return because("the previous program didn't read topic %s", source.Topic)
}

// lossesOfReadInputs returns the losses that can make a rebuilt store worse than the present one. No store includes the
// records that a new input has lost.
func (c *comparison) lossesOfReadInputs() map[string]Loss {
	losses := maps.Clone(c.history.Losses)
	maps.DeleteFunc(losses, func(topic string, _ Loss) bool { return c.isNewInput(topic) })
	return losses
}

// isNewSnapshot reports whether a topic belongs to a new source of a table, whose rows precede all other input anyway.
func (c *comparison) isNewSnapshot(topic string) bool {
	return c.isNewInput(topic) && c.new.topic(ManifestTopic{Topic: topic, Role: "source"}).FillsTable
}

// Preload is the part of a new input that a rebuild has read.
type Preload struct {
	// TopicID is the topic's [ManifestTopic.ID].
	TopicID string  `json:"topic_id,omitempty"`
	Offsets []int64 `json:"offsets"`
}

// adoptPreloads records where a complete rebuild has stopped in the new inputs.
func (m *Manifest) adoptPreloads(ends plan.Offsets) {
	for topic, offsets := range ends {
		m.Preloads = merged(m.Preloads, map[string]Preload{topic: {m.inputID(topic), offsets}})
	}
}

// continuePreloads keeps the earlier preloads until the app's own offsets have replaced them.
func (m *Manifest) continuePreloads(old *Manifest, commits Commits) {
	for topic, p := range old.Preloads {
		input := m.topic(ManifestTopic{Topic: topic, Role: "source"})
		if input != nil && input.ID == p.TopicID && commits.isBehind(topic, p.Offsets) {
			m.Preloads = merged(m.Preloads, map[string]Preload{topic: p})
		}
	}
}

// Preloaded returns the offsets at which the app stands in the inputs that only a rebuild has read so far.
func (m *Manifest) Preloaded() (offsets plan.Offsets) {
	for topic, p := range m.Preloads {
		if p.TopicID == m.inputID(topic) {
			offsets = merged(offsets, plan.Offsets{topic: p.Offsets})
		}
	}
	return offsets
}
