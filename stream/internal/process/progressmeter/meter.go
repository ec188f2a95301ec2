// Package progressmeter measures the app's progress, for the tasks' watermarks and for the lag metric.
//
// The measurements come from the cluster, because a task can't see why it receives no records: they may be waiting
// upstream of a repartition topic, in another process. A task also can't report anything while it is restoring stores
// or blocked in a user function, which is when the lag matters most.
//
// The process that owns the first task measures for everyone, and sends the others a [progress.Report] (see
// reports.go). Correctness doesn't depend on there being exactly one such process. A process that receives no reports
// queries the cluster itself until they resume. That also handles missing permissions, and deploys in which two
// programs run at once.
package progressmeter

import (
	"sync/atomic"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/engine/assign"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
	"github.com/leatlog/leat/stream/internal/engine/progress"
	"github.com/leatlog/leat/stream/internal/process/wiring"
)

// Meter connects the tasks to the goroutine that measures progress. It is safe for concurrent use. Only [Meter.Run]
// asks the cluster and updates the progress, so the other methods never wait for a request.
type Meter struct {
	// Fed returns a new map with the time up to which each source has committed its input. Set it before calling Run.
	Fed func() map[string]int64
	// AddChecked raises a report's [progress.Report.Joined] to the offsets that this process has checked. Set it before calling Run.
	AddChecked func(joined plan.Offsets)
	// UpstreamPatience is how long tasks wait for an upstream app that makes no progress. Change it before calling Run.
	UpstreamPatience time.Duration

	cfg        wiring.Base
	progress   []atomic.Value // a *plan.Progress for each sub-topology
	joined     atomic.Value   // the last report's plan.Offsets, see Joined
	isOwn      atomic.Bool    // set if the last report was this process's own
	signs      signs
	announced  *announcements
	ending     atomic.Int32 // number of EndInput calls whose resume hasn't been called yet
	drainBegun atomic.Bool  // set by BeginDrain
	// drainsEnded counts the calls of EndDrain, and drainsForgotten those for which Run has discarded its measurements.
	drainsEnded, drainsForgotten atomic.Int64
}

// New returns a Meter. It does not ask the cluster yet.
func New(cfg wiring.Base) *Meter {
	return &Meter{
		Fed:        func() map[string]int64 { return nil },
		AddChecked: func(plan.Offsets) {},
		cfg:        cfg,
		progress:   make([]atomic.Value, len(cfg.Topics.Plan().SubTopologies)),
		signs:      signs{given: make(chan struct{}, 1)},
		announced:  newAnnouncements(),

		UpstreamPatience: progress.UpstreamPatience,
	}
}

// TopicsChanged requests an early report, which will carry the new [topicwatch.Watcher.Sum] to the other processes.
func (m *Meter) TopicsChanged() { m.signs.give(&m.signs.committed) }

// Progress returns the last measured progress of a sub-topology.
func (m *Meter) Progress(sub int) plan.Progress {
	if m.drainsForgotten.Load() != m.drainsEnded.Load() {
		return plan.Progress{}
	}
	if p, measured := m.progress[sub].Load().(*plan.Progress); measured {
		return *p
	}
	return plan.Progress{}
}

// TakesSnapshots reports whether the latest progress comes from this process's own snapshot.
func (m *Meter) TakesSnapshots() bool { return m.isOwn.Load() }

// Joined returns the latest [progress.Report.Joined], or nil.
func (m *Meter) Joined() plan.Offsets {
	offsets, _ := m.joined.Load().(plan.Offsets)
	return offsets
}

// Announce records a commit by one of this process's tasks. It requests an early snapshot.
func (m *Meter) Announce(p client.Partition, commit checkpoint.Commit) {
	if hasManyTasks(m.cfg.Topics.Layout()) {
		m.announced.committed(p, commit)
	}
	m.signs.give(&m.signs.committed)
}

// hasManyTasks reports whether the app is large enough for incremental snapshots to pay off. They need fetch sessions
// on the brokers.
func hasManyTasks(layout *assign.Layout) bool { return len(layout.Tasks) >= manyTasks }

// Hurry requests an early snapshot.
func (m *Meter) Hurry() { m.signs.give(&m.signs.hurried) }

// EndInput makes partitions idle as soon as they have no unread records, until resume is called.
func (m *Meter) EndInput() (resume func()) {
	m.ending.Add(1)
	m.Hurry()
	return func() { m.ending.Add(-1) }
}

// HasEnded reports whether [Meter.EndInput] is in effect.
func (m *Meter) HasEnded() bool { return m.ending.Load() > 0 }

// BeginDrain makes [Meter.Run] continue as if Config.Drain were set. This process's tasks must already be draining.
func (m *Meter) BeginDrain() {
	m.drainBegun.Store(true)
	m.Hurry()
}

// EndDrain undoes [Meter.BeginDrain]. A drain's measurements ignore the postponed input, so [Meter.Progress] won't return
// any of them again.
func (m *Meter) EndDrain() {
	m.drainBegun.Store(false)
	m.drainsEnded.Add(1)
	m.Hurry()
}

func (m *Meter) isDraining() bool { return m.cfg.OnlyDrains || m.drainBegun.Load() }
