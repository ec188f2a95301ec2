package deploy

import (
	"fmt"
	"slices"
	"strings"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/stream/internal/manifest"
)

// MorePartitions lists a user's options when a topic's partition count changes and state depends on it. All messages
// on the subject use this type, so that none recommends a step that would then be refused.
type MorePartitions struct {
	app      string
	from, to int32
	// others are the inputs that need as many partitions as the topic.
	others []string
	// hasEvents is set if the topic holds an entity's events. The app can then be reset safely, because tasks know which
	// partitions hold their keys' older events.
	hasEvents bool
	// Entity names the app's entity to which the topic belongs, or is "". Only a rescale works then.
	Entity string
	// Permanent is set if the topic feeds a permanent store, which rules out both a rescale and a reset.
	Permanent bool
	// NoRescale is the reason why a rescale cannot move the state, or "".
	NoRescale string
	// Repartition is set if adding a Repartition upstream would keep the state in place.
	Repartition bool
}

// NewMorePartitions returns the user's options when a topic's partition count changes. from is the old count, and to is
// the new one.
func NewMorePartitions(m *manifest.Manifest, topic string, from, to int32) MorePartitions {
	more := MorePartitions{app: m.App, from: from, to: to, Repartition: true}
	for _, e := range m.Entities {
		if e.IsPartitionedLike(topic) && to > from {
			// The new count must be a multiple of the old one. The entity owns its topics, so the rescale can round up.
			return MorePartitions{app: m.App, from: from, to: plan.RoundUpPartitions(from, to), Entity: e.Name}
		}
	}
	more.hasEvents = m.ReadsEvents(topic)
	if to < from || to%from != 0 {
		more.NoRescale = fmt.Sprintf("%d is not a multiple of %d", to, from)
	}
	for _, s := range m.Stores {
		if !slices.Contains(s.Sources, topic) && s.Changelog != topic {
			continue
		}
		more.Permanent = more.Permanent || s.Permanent
		more.Repartition = more.Repartition && s.Holds != prop.HoldsSamples // a rollup's input is batched for specific partitions
		if s.Immovable {
			more.NoRescale = fmt.Sprintf("store %q does not declare which partitions its rows belong to", s.Name)
		}
		for _, input := range m.InputTopics() {
			if input != topic && slices.Contains(s.Sources, input) && !slices.Contains(more.others, input) {
				more.others = append(more.others, input)
			}
		}
	}
	return more
}

// Rescale returns the instructions for a rescale. Call it only if NoRescale is "".
func (more MorePartitions) Rescale() string {
	others := ""
	if len(more.others) > 0 {
		others = fmt.Sprintf(" make sure that %s also has %d partitions (`leat topic add-partitions`),", strings.Join(more.others, " and "), more.to)
	}
	return fmt.Sprintf("stop all processes,%s and run the program with --rescale %d, which moves the state", others, more.to)
}

// Afterwards returns the advice for an app whose input has already been resized.
func (more MorePartitions) Afterwards() string {
	reset := fmt.Sprintf("start the app over with `leat app reset %s`", more.app)
	keep := fmt.Sprintf("a Repartition after the source and start again. That keeps the state in its %d partitions, "+
		"but records that were processed since the change may have been counted in the wrong partition. "+
		"You need the Repartition even if you %s, because a key's older records are in a different partition", more.from, reset)
	switch {
	case more.Entity != "":
		return more.Rescale()
	case more.Permanent:
		return fmt.Sprintf("the topic feeds a permanent store, which neither a rescale nor a reset moves to other partitions: "+
			"put a Repartition with Partitions(%d) directly after the source, and start again", more.from)
	case more.NoRescale == "" && more.hasEvents:
		return more.Rescale()
	case more.NoRescale == "":
		return more.Rescale() + ". Or put " + keep
	case more.Repartition:
		return "a rescale cannot move the state, because " + more.NoRescale + ": put " + keep
	}
	return "a rescale cannot move the state, because " + more.NoRescale + ": " + reset
}

// UndeleteAdvice says how to get a deleted input back.
func UndeleteAdvice(topic string) string {
	return fmt.Sprintf("topic %s was deleted after the app's last start: if the cluster has a backup, undo that with `leat backup copy URL %[1]s %[1]s`", topic)
}

// grownInput returns the choices for a store whose partition count has changed.
func (c *Change) grownInput(was, now *manifest.Store) (choices []Choice) {
	for _, t := range c.new.Topics {
		if t.Role == manifest.Source && slices.Contains(now.Sources, t.Topic) && t.Partitions == now.Partitions {
			if c.isRecreated(t.Topic, manifest.Source) && c.old.ReadsUsersTopic(t.Topic) {
				choices = append(choices, Manual("%s", UndeleteAdvice(t.Topic)).Keeping())
			}
			advice := NewMorePartitions(c.new, t.Topic, was.Partitions, now.Partitions).Afterwards()
			return append(choices, Manual("%s", advice).To("follow the new partition count of topic "+t.Topic, KeepsData))
		}
	}
	for _, t := range c.new.Repartitions {
		if slices.Contains(now.Sources, t.Topic) {
			return c.resizedRepartition(t.Topic, was.Partitions, now.Partitions)
		}
	}
	return []Choice{resetApp(c.new.App)}
}

// resizedRepartition returns the choices for a repartition topic whose partition count would change.
func (c *Change) resizedRepartition(topic string, from, to int32) (choices []Choice) {
	more := NewMorePartitions(c.new, topic, from, to)
	if more.NoRescale == "" && !more.Permanent {
		choices = append(choices, Manual("%s", more.Rescale()).Keeping())
	}
	choices = append(choices, Manual("give the repartition the option Partitions(%d)", from).To("keep the partition count", KeepsData))
	if !more.Permanent {
		choices = append(choices, resetApp(c.new.App))
	}
	return choices
}
