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

// maxSkewMS is the skew that a deploy accepts. It can't be 0, because even an app that has caught up doesn't stop all of
// its partitions at the same instant. For the rebuilt store, that is the same as a producer that was delayed for a moment.
const maxSkewMS = 1000

// NewlyMerged returns the inputs that the rebuild's own plan merges by event time, unless a head start or the previous
// program keeps their partitions in step. Check each group with [FindSkew].
func (r *Rebuild) NewlyMerged(own *plan.Physical, previous *Manifest) []plan.MergedInputs {
	if r.AllowsHeadStart {
		return nil
	}
	return slices.DeleteFunc(own.MergedInputs(previous.App), func(now plan.MergedInputs) bool {
		return slices.ContainsFunc(previous.MergedInputs, func(was plan.MergedInputs) bool { return was.Includes(now) })
	})
}

// Boundary has the event times on both sides of an input partition's committed offset.
type Boundary struct {
	Topic     string
	Partition int32
	// Processed is the partition time at the offset, and Unread is the time of the backlog's first record. Each is
	// plan.NoTime if there is no such record.
	Processed, Unread int64
}

// Skew is a pair of partitions whose records would reach a rebuilt store in the wrong order.
type Skew struct{ Leading, Lagging Boundary }

// FindSkew returns two partitions that are too far apart, or nil. boundaries describes all of the group's partitions.
func FindSkew(group plan.MergedInputs, boundaries []Boundary) *Skew {
	for _, lagging := range boundaries {
		if lagging.Unread == plan.NoTime {
			continue
		}
		for _, leading := range boundaries {
			meet := group.Repartitioned || leading.Partition == lagging.Partition
			if meet && leading.Processed > lagging.Unread+maxSkewMS {
				return &Skew{Leading: leading, Lagging: lagging}
			}
		}
	}
	return nil
}

func (s *Skew) String() string {
	distance := time.Duration(s.Leading.Processed-s.Lagging.Unread) * time.Millisecond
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
		d.Do = "run the previous version with --until-end first, or keep it running until this version is ready"
	}
	c.Amend([]Difference{d})
}
