package metadata

import (
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// In the consumer protocol (KIP-848), the coordinator rather than the client chooses the session timeout and the
// heartbeat interval. A group configuration overrides the broker's defaults. It is keyed by group ID, so it can be
// set before the first member joins, and it survives the group's deletion.
const (
	groupSession   = "consumer.session.timeout.ms"
	groupHeartbeat = "consumer.heartbeat.interval.ms"
)

const noStreamsGroups = "Leat has no streams groups"

// groupKeys lists the group settings that Kafka 4.4 reports, sorted by name.
var groupKeys = []ConfigKey{
	unusedNumber("consumer.assignment.interval.ms", "1000", 0, "assignments are computed immediately, or within a second for groups of 100 or more"),
	{Name: groupHeartbeat, Type: IntConfig, Default: "5000", min: 1,
		Doc: "How often members send heartbeats, in milliseconds."},
	{Name: groupSession, Type: IntConfig, Default: "45000", min: 1,
		Doc: "How long a member may miss heartbeats before it is removed, in milliseconds."},
	unusedText("errors.deadletterqueue.copy.record.enable", BooleanConfig, "false", noShareGroups),
	unusedText("errors.deadletterqueue.topic.name", StringConfig, "", noShareGroups),
	unusedNumber("share.assignment.interval.ms", "1000", 0, noShareGroups),
	unusedText("share.auto.offset.reset", StringConfig, "latest", noShareGroups),
	unusedNumber("share.delivery.count.limit", "5", 2, noShareGroups),
	unusedNumber("share.heartbeat.interval.ms", "5000", 1, noShareGroups),
	unusedText("share.isolation.level", StringConfig, "read_uncommitted", noShareGroups),
	unusedNumber("share.partition.max.record.locks", "2000", 100, noShareGroups),
	unusedNumber("share.record.lock.duration.ms", "30000", 1000, noShareGroups),
	unusedText("share.renew.acknowledge.enable", BooleanConfig, "true", noShareGroups),
	unusedNumber("share.session.timeout.ms", "45000", 1, noShareGroups),
	unusedNumber("streams.assignment.interval.ms", "1000", 0, noStreamsGroups),
	unusedText("streams.assignor.name", StringConfig, "sticky", noStreamsGroups),
	unusedNumber("streams.heartbeat.interval.ms", "5000", 1, noStreamsGroups),
	unusedNumber("streams.initial.rebalance.delay.ms", "3000", 0, noStreamsGroups),
	unusedNumber("streams.num.standby.replicas", "0", 0, noStreamsGroups),
	unusedText("streams.rack.aware.assignment.tags", ListConfig, "", noStreamsGroups),
	unusedNumber("streams.session.timeout.ms", "45000", 1, noStreamsGroups),
}

const ofKafka = "A Kafka setting."

func unusedNumber(name, standard string, least int64, reason string) ConfigKey {
	return ConfigKey{Name: name, Type: IntConfig, Default: standard, min: least, Unused: reason, Doc: ofKafka}
}

func unusedText(name string, kind ConfigType, standard, reason string) ConfigKey {
	short := func(value string) string {
		if len(value) > 255 {
			return "Value must have at most 255 bytes"
		}
		return ""
	}
	return ConfigKey{Name: name, Type: kind, Default: standard, check: short, Unused: reason, Doc: ofKafka}
}

// GroupKeys returns all group configurations, sorted by name. The slice is shared.
func GroupKeys() []ConfigKey { return groupKeys }

// GroupTimes holds the session timeout and heartbeat interval of a group that uses the consumer protocol.
type GroupTimes struct{ Session, Heartbeat time.Duration }

// GroupRules holds a broker's default, minimum and maximum values for session timeouts and heartbeat intervals.
type GroupRules struct{ Default, Min, Max GroupTimes }

// with returns t with the overrides from a normalized group configuration applied.
func (t GroupTimes) with(config map[string]string) GroupTimes {
	value := func(name string, otherwise time.Duration) time.Duration {
		text, ok := config[name]
		if !ok {
			return otherwise
		}
		ms, _ := strconv.ParseInt(text, 10, 64)
		return Duration(ms)
	}
	return GroupTimes{value(groupSession, t.Session), value(groupHeartbeat, t.Heartbeat)}
}

// byName returns the durations keyed by setting name.
func (t GroupTimes) byName() map[string]time.Duration {
	return map[string]time.Duration{groupSession: t.Session, groupHeartbeat: t.Heartbeat}
}

// Normalize checks the whole configuration of a group, and returns a copy with the values in their normal form.
func (r GroupRules) Normalize(config map[string]string) (map[string]string, error) {
	config, err := normalizeConfig(GroupResource, config)
	if err != nil {
		return nil, err
	}
	times := r.Default.with(config)
	timed := false
	for _, name := range []string{groupHeartbeat, groupSession} {
		if _, ok := config[name]; !ok {
			continue // check only explicit settings, since the broker's default may be out of range
		}
		timed = true
		t := times.byName()[name]
		least := r.Min.byName()[name]
		most := r.Max.byName()[name]
		if t < least || t > most {
			return nil, fmt.Errorf("%w: %s must be in the range %d to %d inclusive", ErrConfig, name, least.Milliseconds(), most.Milliseconds())
		}
	}
	if timed && times.Session <= times.Heartbeat {
		return nil, fmt.Errorf("%w: %s must be greater than %s", ErrConfig, groupSession, groupHeartbeat)
	}
	return config, nil
}

// GroupConfig returns the settings that were set explicitly on a group.
func (i *Image) GroupConfig(id string) map[string]string {
	config, _ := i.groupConfigs.get(id)
	return config
}

// GroupTimes returns a group's effective session timeout and heartbeat interval.
func (i *Image) GroupTimes(id string, defaults GroupTimes) GroupTimes {
	return defaults.with(i.GroupConfig(id))
}

// ConfiguredGroupCount returns the number of groups that have a configuration.
func (i *Image) ConfiguredGroupCount() int { return i.groupConfigs.count }

// ConfiguredGroups returns the sorted IDs of the groups that have a configuration.
func (i *Image) ConfiguredGroups() []string {
	return slices.Sorted(i.groupConfigs.keys)
}

// DescribeGroupConfigs returns all configurations of a group, sorted by name.
func (i *Image) DescribeGroupConfigs(id string, defaults GroupTimes) []DescribedConfig {
	configs := make([]DescribedConfig, len(groupKeys))
	for n := range groupKeys {
		k := &groupKeys[n]
		values := AddConfigValue(nil, kmsg.ConfigSourceGroupConfig, i.GroupConfig(id), k.Name)
		name := k.Name
		if t, ok := defaults.byName()[k.Name]; ok {
			name = "group." + k.Name
			if static := strconv.FormatInt(t.Milliseconds(), 10); static != k.Default {
				values = append(values, ConfigValue{Name: name, Value: &static, Source: kmsg.ConfigSourceStaticBrokerConfig})
			}
		}
		configs[n] = k.Describe(append(values, ConfigValue{Name: name, Value: &k.Default, Source: kmsg.ConfigSourceDefaultConfig}))
	}
	return configs
}

func (a *applier) setGroupConfig(c *ConfigChange) {
	if config := c.appliedTo(a.next.GroupConfig(c.Name)); len(config) > 0 {
		a.groups.set(c.Name, config)
	} else {
		a.groups.remove(c.Name)
	}
}
