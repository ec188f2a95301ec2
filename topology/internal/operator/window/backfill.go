package window

import (
	"bytes"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/statekey"
	"github.com/leatlog/leat/topology/internal/graph"
	"github.com/leatlog/leat/topology/internal/operator/aggregate"
	"github.com/leatlog/leat/topology/internal/run"
	"github.com/leatlog/leat/topology/internal/run/stores"
)

// storedWindows is the [run.RowSource] for a windowed aggregation. It yields the windows that the
// store still retains. It bypasses the caches. That is safe because an update is stored and emitted in one step, so a
// stored row is never older than the output's.
type storedWindows struct {
	stores.Rows
	windows aggregate.Windows
	node    *graph.Node
	clock   *stores.EventClock
	// emit leaves out incomplete windows, and emitAny doesn't.
	emit, emitAny stores.Emitter
}

func registerStoredWindows(i *run.Instance, n *graph.Node, w aggregate.Windows, cells *stores.CellType, clock *stores.EventClock, emit stores.Emitter) {
	i.AddRowSource(n, &storedWindows{stores.NewRows(i, n, cells, 0), w, n, clock, stores.WithoutPartial(i, n, emit), emit})
}

// EmitRows implements [run.RowSource].
func (s *storedWindows) EmitRows(from []byte, stop func(key []byte) bool) error {
	if s.node.KeepsClosed && !s.I.Correcting { // the input is waiting, and the receivers may append
		clock, err := s.clockOf(s.Store)
		if err != nil {
			return err
		}
		from = s.skipExpired(from, clock.Actual-s.windows.Retention)
	}
	return s.EachPair(nil, from, stop, s.DifferenceEmitter(s.windows.SplitKey, s.emit))
}

// EmitDifferences implements [run.RowSource]. It skips windows that have expired from either store. They would
// otherwise look like differences, and could be deleted from the outputs.
func (s *storedWindows) EmitDifferences(previous run.Previous, from []byte, stop func(key []byte) bool) error {
	before, err := s.clockOf(previous)
	if err != nil {
		return err
	}
	after, err := s.clockOf(s.Store)
	if err != nil {
		return err
	}
	from = s.skipExpired(from, max(before.Cutoff, after.Cutoff))
	if s.node.KeepsClosed { // the older windows are only for keyed outputs
		from = s.skipExpired(from, before.Actual-s.windows.Retention)
	}
	return s.EachPair(previous, from, stop, s.DifferenceEmitter(s.windows.SplitKey, s.emit))
}

// clockOf reads the clock row of the operator's store, or of its predecessor.
func (s *storedWindows) clockOf(store plan.Store) (statekey.ClockRow, error) {
	clock, _, err := stores.ReadClockRow(store, s.clock.Key)
	return clock, s.Broken(err)
}

// skipExpired moves the start of a scan past the windows that have expired at a cutoff.
func (s *storedWindows) skipExpired(from []byte, cutoff int64) []byte {
	if firstKept := statekey.WindowKey(nil, s.firstKept(cutoff), nil); bytes.Compare(from, firstKept) < 0 {
		return firstKept
	}
	return from
}

// firstKept returns the smallest time prefix that an unexpired store key can have at the given cutoff.
func (s *storedWindows) firstKept(cutoff int64) int64 {
	if s.hasSpans() {
		return max(0, cutoff)
	}
	return max(0, cutoff+1)
}
