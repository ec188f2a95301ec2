package task

import (
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/watermark"
)

// Suppose that another app has promised 20:00 in its headers, and then a record from 04:00 follows. One of that app's idle partitions
// has resumed, or a second app writes the topic. The record was overtaken through no fault of its own.
//
// The input sorts such a record at 20:00, so that a restart finds the same records processed. But operators get it with its own time, like
// the record of an idle partition in this app. It isn't late, and the firm watermark has kept the state of updating windows for it.

// writingApps says how many apps write an input topic.
type writingApps uint8

const (
	// unknownApps applies until the first snapshot.
	unknownApps writingApps = iota
	oneApp
	severalApps
)

func appsIn(p *plan.InputProgress) writingApps {
	if p.MayBeShared {
		return severalApps
	}
	return oneApp
}

// latestApps returns what the latest snapshot says about the partition's topic.
func (e *externalPartition) latestApps() writingApps {
	if e.host.snapshots.count == 0 {
		return unknownApps
	}
	inputs := e.host.cfg.Progress().Inputs
	if len(inputs) == 0 {
		return unknownApps
	}
	return appsIn(&inputs[e.index])
}

// overtaken is the origin of such a record until it leaves its input, see [unsortedClock.forOperators].
const overtaken = plan.Exempt + 1

// excuseOvertaken reports whether a record was overtaken, and withdraws the report of its disorder. A record behind the firm watermark of
// the only writer has no excuse: that app was reset, and repeats its output.
func (c *unsortedClock) excuseOvertaken(reading *watermark.Reading) bool {
	if reading.Disorder.Kind != plan.BehindPromise {
		return false
	}
	if reading.Disorder.Time >= c.time.Firm || c.apps == severalApps {
		reading.Disorder = plan.DisorderError{}
		return true
	}
	return c.apps == unknownApps
}

// forOperators converts the stamp by which a record was sorted.
func (c *unsortedClock) forOperators(sorted plan.Stamp, r *plan.Record) plan.Stamp {
	if sorted.Origin != overtaken {
		return sorted
	}
	h, _ := plan.HandoverOf(r) // only a record with a handover can be overtaken
	stamp := c.stampAt(min(sorted.Time, watermark.HandedOverTime(r.Timestamp, h.Time, c.disorderMS)), r)
	if h.Exempt {
		stamp.Origin = plan.Exempt
	}
	return stamp
}

// turnInModel makes an overtaken record count as out of order.
func (in *sortingInput) turnInModel() (plan.Turn, bool) {
	if !in.hasHead() {
		return plan.Turn{}, false
	}
	return in.forOperators(in.headStamp(), &in.head(1)[0]).Turn, true
}
