package console

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
)

// commitSpan is the longest expected gap between a healthy consumer's commits. Kafka's clients commit every 5 s by
// default.
const commitSpan = 10 * time.Second

// explainLag returns the most likely cause of a group's lag. observed is the period over which the group's rates were
// measured.
func (d *groupData) explainLag(observed time.Duration) []problem {
	if orZero(d.Lag) > 0 && len(d.Members) == 0 && orZero(d.Consumed) == 0 { // check the rate too, since non-members can commit
		return []problem{{Severity: warning, Title: "The group has no members",
			Action: "Start its consumers. If it is no longer used, delete it with `leat group delete`."}}
	}
	behind := slices.DeleteFunc(slices.Clone(d.Offsets), func(o offsetRow) bool { return o.Lag == nil || (!lagging(o.Lag, o.Written) && o.stuck < rateSpan) })
	if len(behind) == 0 {
		if !lagging(d.Lag, d.Written) {
			return nil
		}
		behind = d.Offsets
	}
	worst := slices.MaxFunc(behind, func(a, b offsetRow) int { return cmp.Compare(orZero(a.Lag), orZero(b.Lag)) })
	name, reader := worst.partition().String(), cmp.Or(worst.Reader, "its consumer")
	measured := observed >= commitSpan && worst.Consumed != nil
	gain := orZero(d.Consumed) - orZero(d.Written)
	p := problem{Severity: warning, LinkText: "Show the next record"}
	switch {
	case d.State != "Stable" && d.State != "Empty":
		p.Title = "The group is rebalancing"
		p.Action = "If this persists, look for a member that keeps restarting, or that takes longer than `max.poll.interval.ms` to process its records."
	case worst.Member == "" && len(d.Members) > 0:
		p.Title = "No member reads " + name
		p.Link = worst.Next()
		p.Action = "Check that the consumers still subscribe to this topic."
	case worst.Committed != nil && orZero(worst.Stable) < orZero(worst.End) && uint64(orZero(worst.Stable)-*worst.Committed) <= 1: // allow for one transaction marker
		p.Title = "An open transaction blocks " + name
		p.Action = "Consumers of committed records wait until it ends. Find it with `leat txn list`."
	case worst.stuck >= commitSpan:
		p.Title = fmt.Sprintf("Partition %s is stuck at offset %s", name, number(worst.Committed))
		p.Link = worst.Next()
		p.Action = fmt.Sprintf("The offset has not moved for at least %s. Check the log of %s, which may be failing on the next record.", duration(worst.stuck), reader)
	case measured && gain > orZero(d.Written)/10:
		p.Severity = info
		p.Title = "The group is catching up"
		p.Action = "At this rate, it will take about " + duration(1000*float64(*d.Lag)/gain) + "."
	case len(d.Offsets) > 1 && *worst.Lag >= *d.Lag/4*3:
		p.Title = fmt.Sprintf("Partition %s has %d%% of the lag", name, *worst.Lag*100 / *d.Lag)
		p.Link = worst.Next()
		p.Action = fmt.Sprintf("More consumers will not help. Look for a hot key, or for a record on which %s fails.", reader)
	case measured:
		p.Title = "The consumers are too slow to catch up"
		p.Action = "Each partition has its own member, so make the consumers faster or add partitions."
		if d.isApp { // don't suggest adding partitions, which can stop an app and can't be undone
			p.Action = "Make the operators faster, or give the app more workers. For more tasks, run its program with `--rescale`, which lists the necessary steps."
		} else if len(d.Members) < len(d.Offsets) {
			p.Action = fmt.Sprintf("Add consumers: the group has %s for %s.", count(len(d.Members), "member"), count(len(d.Offsets), "partition"))
		}
	default:
		p.Severity = info
		p.Title = "Measuring the consumers' speed"
		p.Action = "This takes " + duration(commitSpan) + " after their first commit."
	}
	return []problem{p}
}

// explainOffsets reports partitions whose lag is misleading or unknown.
func (d *groupData) explainOffsets() (problems []problem) {
	report := func(severity, title, action string, applies func(offsetRow) bool) {
		var partitions []client.Partition
		for _, o := range d.Offsets {
			if applies(o) {
				partitions = append(partitions, o.partition())
			}
		}
		if len(partitions) > 0 {
			problems = append(problems, problem{Severity: severity, Title: title + list(partitions), Action: action})
		}
	}
	report(critical, "Records were deleted before the group read them in ", "Increase the topic's `retention.ms`, or consume faster.",
		func(o offsetRow) bool { return o.Committed != nil && *o.Committed < orZero(o.Start) })
	report(warning, "There is no leader for ", "Check that the topic exists, and start the brokers that store it.",
		func(o offsetRow) bool { return o.End == nil })
	report(info, "Nothing is committed for ", "The lag depends on the consumers' `auto.offset.reset` setting. Check that they commit their offsets.",
		func(o offsetRow) bool { return o.End != nil && o.Lag == nil })
	return problems
}
