package plan

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/leatlog/leat/internal/plan/entityinfo"
)

// TopicSettings say how to create a topic. Zero fields take the cluster's defaults.
type TopicSettings struct {
	Partitions int32
	Retention  time.Duration // math.MaxInt64 keeps records forever
	Compacted  bool
	// AppendTime makes the broker assign timestamps. An app also enforces this on an existing topic.
	AppendTime bool
}

// minSegment is the shortest segment.ms that is common on managed clusters.
const minSegment = 10 * time.Minute

// Config returns the settings as Kafka topic configs. The partition count isn't one of them.
func (s TopicSettings) Config() map[string]string {
	config := map[string]string{}
	switch {
	case s.Compacted && s.Retention > 0 && s.Retention < math.MaxInt64:
		config["cleanup.policy"] = "compact,delete"
	case s.Compacted:
		config["cleanup.policy"] = "compact"
	}
	switch {
	case s.Retention == math.MaxInt64:
		config["retention.ms"] = "-1"
	case s.Retention > 0:
		config["retention.ms"] = strconv.FormatInt(s.Retention.Milliseconds(), 10)
	}
	if s.AppendTime {
		config["message.timestamp.type"] = "LogAppendTime"
	}
	// Use shorter segments for a short retention. A broker deletes a segment only when its newest record has expired, and
	// by default it fills a segment for a week.
	if s.Retention > 0 && s.Retention < 24*time.Hour {
		config["segment.ms"] = strconv.FormatInt(max(s.Retention/4, minSegment).Milliseconds(), 10)
	}
	return config
}

// CreateCommand returns the command that creates a topic with these settings. Every message about a missing topic uses
// it, because users copy the command, and a topic with other settings breaks joins or loses rows.
func (s TopicSettings) CreateCommand(topic string, bootstrap ...string) string {
	command := "leat topic create " + topic
	if len(bootstrap) > 0 {
		command += " --bootstrap " + strings.Join(bootstrap, ",")
	}
	if s.Partitions > 0 {
		command += fmt.Sprintf(" --partitions %d", s.Partitions)
	}
	config := s.Config()
	for _, name := range slices.Sorted(maps.Keys(config)) {
		command += fmt.Sprintf(" --config %s=%s", name, config[name])
	}
	return command
}

// MessageTopics returns the commands and replies topics of the plan's entities. They are external topics, because other
// programs use them too, but the app creates them.
func (p *Physical) MessageTopics() []string {
	var names []string
	for _, e := range p.Entities {
		names = append(names, entityinfo.Commands.Of(e.Name), entityinfo.Replies.Of(e.Name))
	}
	return names
}

// OwnEvents maps each topic in which the app records events to the input whose partition count it takes. A start
// creates these topics along with the changelogs, so they can be missing before that even if they are inputs too.
func (p *Physical) OwnEvents() map[string]string {
	inputs := map[string]string{}
	for _, e := range p.Entities {
		inputs[entityinfo.Events.Of(e.Name)] = entityinfo.Commands.Of(e.Name)
	}
	return inputs
}

// IsOwnEvents reports whether a topic is in [Physical.OwnEvents].
func (p *Physical) IsOwnEvents(topic string) bool {
	return entityinfo.Events.IsOfAny(p.Entities, topic)
}

// IsProtected reports whether one of the app's own topics must never lose records.
func (p *Physical) IsProtected(topic string) bool { return entityinfo.IsProtected(p.Entities, topic) }

// SettingsOf returns the settings for creating a missing topic. If the program declares no partition count, the topic
// takes the count of the topics it is joined with, because the cluster's default might not match. existing holds the
// partition counts of the topics that exist.
func (p *Physical) SettingsOf(topic string, existing map[string]int32) TopicSettings {
	settings := p.Declared[topic]
	for _, e := range p.Entities {
		if imported := existing[entityinfo.Events.Of(e.Name)]; imported > 0 && e.IsPartitionedLike(topic) {
			settings.Partitions = imported // commands must be co-partitioned with the events
		}
	}
	if settings.Partitions > 0 {
		return settings
	}
	for _, other := range p.copartitionedWith(topic) {
		if n := existing[other.Name]; n > 0 && !other.Internal {
			settings.Partitions = n
			break
		}
		if other.Internal {
			settings.Partitions = max(settings.Partitions, other.Partitions)
		} else {
			settings.Partitions = max(settings.Partitions, p.Declared[other.Name].Partitions)
		}
	}
	return settings
}

// copartitionedWith returns the topics that must have the same partition count as an external topic, following joins
// transitively.
func (p *Physical) copartitionedWith(topic string) []Topic {
	found := []Topic{{Name: topic}}
	known := func(t Topic) bool {
		return slices.ContainsFunc(found, func(f Topic) bool { return f.Name == t.Name && f.Internal == t.Internal })
	}
	for before := 0; before < len(found); {
		before = len(found)
		for _, s := range p.SubTopologies {
			for _, group := range s.Copartitioned {
				if !slices.ContainsFunc(group, func(i int) bool { return known(s.Sources[i].Topic) }) {
					continue
				}
				for _, i := range group {
					if !known(s.Sources[i].Topic) {
						found = append(found, s.Sources[i].Topic)
					}
				}
			}
		}
	}
	return found[1:]
}
