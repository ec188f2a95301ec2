package personal

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
)

// schedule is the [EraseWithin] period, from which the topic settings and the heartbeat interval are derived.
//
// A secret stays on disk until its segment is compacted. Brokers only compact closed segments, and only roll a
// segment when a record arrives. An idle topic would therefore keep erased keys forever, on both Leat and Kafka. So
// vaults write heartbeats, and divide the period as follows:
//
//	2/8   the segment with the tombstone becomes old enough to roll   segment.ms
//	1/8   the next heartbeat rolls the segment
//	2/8   the closed segment becomes due for compaction               max.compaction.lag.ms
//	1/8   Kafka deletes the replaced files                            file.delete.delay.ms
//	2/8   slack for the broker's log cleaner to run
//
// Brokers measure these times by record timestamps. The topic uses LogAppendTime, so client clocks don't matter.
type schedule time.Duration

const defaultSchedule = schedule(24 * time.Hour)

func (s schedule) heartbeat() time.Duration { return time.Duration(s) / 8 }

// limits returns the maximum allowed value for each topic setting, in milliseconds.
func (s schedule) limits() map[string]int64 {
	eighth := s.heartbeat().Milliseconds()
	return map[string]int64{"segment.ms": 2 * eighth, "max.compaction.lag.ms": 2 * eighth, "min.compaction.lag.ms": 2 * eighth, "file.delete.delay.ms": eighth}
}

// required are settings that must have exactly these values. An unclean election could bring back a person who was erased.
var required = map[string]string{"message.timestamp.type": "LogAppendTime", "unclean.leader.election.enable": "false"}

// settings returns the settings of a new topic. They leave out delete.retention.ms, because a tombstone contains no secret and no
// reader depends on it.
func (s schedule) settings() map[string]string {
	settings := map[string]string{"cleanup.policy": "compact"}
	maps.Copy(settings, required)
	limits := s.limits()
	limits["min.compaction.lag.ms"] = 0
	limits["file.delete.delay.ms"] = min(limits["file.delete.delay.ms"], time.Minute.Milliseconds())
	for name, ms := range limits {
		settings[name] = strconv.FormatInt(ms, 10)
	}
	return settings
}

// check returns an error if the topic's settings could delay erasure beyond the schedule. Settings that the cluster
// doesn't report are assumed to be correct.
func (s schedule) check(topic string, found map[string]client.ConfigEntry) error {
	var wrong, fixes []string
	settings := s.settings()
	limits := s.limits()
	for _, name := range slices.Sorted(maps.Keys(settings)) {
		e, shown := found[name]
		limit, limited := limits[name]
		ms, err := strconv.ParseInt(e.Value, 10, 64)
		withinLimit := limited && err == nil && ms <= limit
		if shown && e.Value != settings[name] && !withinLimit {
			wrong, fixes = append(wrong, name+"="+e.Value), append(fixes, "--config "+name+"="+settings[name])
		}
	}
	if len(wrong) == 0 {
		return nil
	}
	return fmt.Errorf("topic %q has %s, so erased keys may stay for longer than %v: run `leat topic alter %[1]s %[4]s`, or pass a longer time to personal.EraseWithin",
		topic, strings.Join(wrong, ", "), time.Duration(s), strings.Join(fixes, " "))
}
