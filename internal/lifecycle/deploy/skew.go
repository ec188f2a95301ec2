package deploy

import (
	"fmt"
	"slices"
	"time"

	"github.com/leatlog/leat/internal/engine/plan"
)

// A program that doesn't need order reads its partitions at different speeds. In the middle of a backlog, it may have
// processed 12:05 in one partition while 12:01 is unread in another. That difference is called skew. A store that is
// rebuilt up to those offsets would receive 12:01 after 12:05.
//
// A [HeadStart] removes the skew. If the deploy doesn't allow one, the previous program must catch up first.

// Even an app that has caught up doesn't stop all of its partitions at the same instant, so a deploy has to accept some
// skew. For the rebuilt store, that is the same as a producer that was delayed for a moment.
const (
	// maxSkewMS is the accepted difference in event time.
	maxSkewMS = 1000
	// maxOvertakingMS is the accepted difference between the records' Kafka timestamps. If the older record wasn't written
	// any earlier than that, its producer was late, and catching up wouldn't help.
	maxOvertakingMS = 100
)

// NewlyMerged returns the inputs that the rebuild's own plan merges by event time, unless a head start or the previous
// program keeps their partitions in step. Check each group with [FindSkew].
func (r *Rebuild) NewlyMerged(own *plan.Physical, previous *Manifest) []plan.MergedInputs {
	if r.AllowsHeadStart {
		return nil
	}
	return slices.DeleteFunc(own.MergedInputs(previous.App), previous.keepsInStep)
}

func (m *Manifest) keepsInStep(group plan.MergedInputs) bool {
	return slices.ContainsFunc(m.MergedInputs, func(own plan.MergedInputs) bool { return own.Includes(group) })
}

// Boundary has the event times on both sides of an input partition's committed offset.
type Boundary struct {
	Topic     string
	Partition int32
	// Processed describes the last record before the offset, and Unread the next one. Each is nil if there is none.
	Processed, Unread *RecordTimes
}

// RecordTimes has the event time by which a record is ordered, and its Kafka timestamp, in Unix milliseconds.
type RecordTimes struct{ Event, Written int64 }

// overtakes reports whether processing r before other is more than the accepted skew.
func (r *RecordTimes) overtakes(other *RecordTimes) bool {
	return r.Event > other.Event+maxSkewMS && r.Written > other.Written+maxOvertakingMS
}

// Skew is a pair of partitions whose records would reach a rebuilt store in the wrong order.
type Skew struct{ Leading, Lagging Boundary }

// FindSkew returns two partitions that are too far apart, or nil. boundaries describes all of the group's partitions.
func FindSkew(group plan.MergedInputs, boundaries []Boundary) *Skew {
	for _, lagging := range boundaries {
		if lagging.Unread == nil {
			continue
		}
		for _, leading := range boundaries {
			meet := group.Repartitioned || leading.Partition == lagging.Partition
			if meet && leading.Processed != nil && leading.Processed.overtakes(lagging.Unread) {
				return &Skew{Leading: leading, Lagging: lagging}
			}
		}
	}
	return nil
}

func (s *Skew) String() string {
	distance := time.Duration(s.Leading.Processed.Event-s.Lagging.Unread.Event) * time.Millisecond
	return fmt.Sprintf("the previous version is %v further in %s/%d than in %s/%d, so the rebuilt stores would receive records out of order",
		distance, s.Leading.Topic, s.Leading.Partition, s.Lagging.Topic, s.Lagging.Partition)
}

// AddSkew reports a skew in the rebuild's input. If the previous program is running, the deploy will wait for it to
// catch up. Otherwise the deploy is refused.
func (c *Comparison) AddSkew(s *Skew, previousIsRunning bool) {
	source := c.Program.topic(ManifestTopic{Topic: s.Lagging.Topic, Role: "source"})
	d := Difference{Class: Safe, Operator: source.Operator, What: s.String(), Do: "new processes won't report ready until it has caught up"}
	if !previousIsRunning {
		d.Class = Incompatible
		d.Do = "start the previous version again, and let it catch up; if a producer is always late, keep it running until this version is ready"
	}
	c.Amend([]Difference{d})
}
