package task

import (
	"fmt"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/watermark"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
)

// externalInput is an input that reads one of the app's input topics, as opposed to an internal topic.
//
// A task sees only one partition of such a topic. If that partition goes quiet, the task's windows would never close.
// So tasks publish their times in their checkpoints, and an idle partition follows the others. See
// [plan.Source.Follows] and [plan.Source.Leaders].
type externalInput interface {
	// follow advances the watermark of an idle partition to a time. It reports whether the watermark has moved.
	follow(time int64) bool
	// greatestSeen returns the greatest partition time that the input knows of, including unprocessed records.
	greatestSeen() int64
	// seeAhead raises greatestSeen as far as the fetched records allow without much work.
	seeAhead()
	isLoadedFirst(r *plan.Record) bool
}

// externalPartition is the state that the external inputs share.
type externalPartition struct {
	*partition
	// loadedUntil is the offset below which records run before all others, see [plan.Source.LoadFirst]. It is 0 if there
	// are none, and awaitingEnd until the first offset snapshot has shown where the partition ends.
	loadedUntil int64
	// seen is the greatest partition time among the records that were examined ahead of their turn.
	seen int64
}

const awaitingEnd = -1

func openExternal(p *partition, saved *checkpoint.Input) *externalPartition {
	e := &externalPartition{partition: p, seen: saved.Seen}
	if saved.Clock != nil {
		e.loadedUntil = saved.Clock.LoadedUntil
	} else if p.spec.LoadFirst {
		e.loadedUntil = awaitingEnd
	}
	return e
}

func (e *externalPartition) wantsChunk() bool {
	return e.loadedUntil != awaitingEnd && e.buffer.wantsChunk()
}

// learnLoadedUntil sets loadedUntil to the partition's end offset in the first snapshot that has one. The records
// below that offset are processed before all other input.
func (e *externalPartition) learnLoadedUntil(p *plan.InputProgress) {
	if e.loadedUntil != awaitingEnd {
		return
	}
	if end, ok := e.endIn(p); ok {
		e.loadedUntil = end
		e.host.markDirty()
		e.buffer.effort.steps++
	}
}

func (e *externalPartition) isLoadedFirst(r *plan.Record) bool {
	isLoaded := r.Offset < e.loadedUntil
	if e.wasSplit() && e.inherits() { // the offset belongs to another partition
		isLoaded = e.split.Kind == checkpoint.Loaded
	}
	return isLoaded || (e.spec.HasSnapshot && plan.IsSnapshot(r.Headers))
}

// turnAt returns the turn of a record that is read at a partition time. Only records that are loaded first have turns
// with plan.NoTime. Any other record has at least time 0, even if its partition has no time yet.
func (e *externalPartition) turnAt(partitionTime int64, r *plan.Record) plan.Turn {
	if !e.isLoadedFirst(r) {
		partitionTime = max(0, partitionTime)
	}
	return plan.Turn{Time: partitionTime, Rank: e.rank, Partition: e.fetchedPartition(), Offset: r.Offset + e.shift}
}

// stampAt returns the stamp of a record that is read at a partition time.
//
// After a rescale, a stamp is never earlier than the stamps of inherited records, because a downstream sorter would
// then swap two records with the same key. A stamp that was raised for this reason doesn't make its record late.
func (e *externalPartition) stampAt(partitionTime int64, r *plan.Record) plan.Stamp {
	if e.wasSplit() {
		if least := e.split.LeastStamp(e.number); partitionTime < least {
			return plan.Stamp{Turn: e.turnAt(least, r), Origin: plan.Exempt}
		}
	}
	return plan.Stamp{Turn: e.turnAt(partitionTime, r)}
}

// saveTimes returns the partition's checkpoint, with the two times that other tasks may follow.
func (e *externalPartition) saveTimes(reached, seen int64) checkpoint.Input {
	saved := e.partition.save()
	if e.spec.Follows {
		saved.Reached = max(0, reached)
	}
	if e.spec.Leads || e.spec.DisorderMS > 0 {
		saved.Seen = seen
	}
	return saved
}

// countEventTime adds a record to the statistics.
func (e *externalPartition) countEventTime(r *plan.Record, eventTime int64) {
	if eventTime != plan.NoTime {
		e.times.Add(eventTime, r.Timestamp)
	}
}

// warnOfClock reports a record that isn't processed at its event time, because that time can't be right.
func (e *externalPartition) warnOfClock(r *plan.Record, eventTime int64, doubt watermark.Doubt) {
	reason := "too far ahead of the record's timestamp, " + plan.TimeText(r.Timestamp)
	if doubt == watermark.Unconfirmed {
		reason = "far ahead of the clock, or of the records that follow it"
	}
	e.host.warn(e.spec.Operator, fmt.Errorf("the event time %s at %s-%d@%d closes no windows, because it is %s; "+
		"the record is processed at the time of its neighbors: "+
		"check the producer's clock, or declare Disorder at the source if such times are right",
		plan.TimeText(eventTime), e.topic, e.fetchedPartition(), r.Offset, reason))
}
