package task

import "github.com/leatlog/leat/internal/plan"

// A source normally has no read limit. In a drain, its limit lies after its target offset and after the horizon. In a
// rebuild, its limit is the serving program's commit. The merge sees only the methods in this file, so it doesn't know
// where a limit comes from.

// reach says where a head lies relative to its source's read limit.
type reach uint8

const (
	withinLimit reach = iota
	// A head that is beyondLimit must wait. The limit may still move, so no ordered head may overtake it.
	beyondLimit
	// A head that is beyondFinalLimit won't run, so other heads must not wait for it.
	beyondFinalLimit
)

// hasLimit reports whether some of the fetched records may be beyond the read limit.
func (s *source) hasLimit() bool { return s.drain.active || s.cut.isSorted() }

// checkLimit compares the head, which has the given turn, with the read limit. If other tasks have to know the result,
// it asks for a commit.
func (s *source) checkLimit(turn plan.Turn) reach {
	switch isBeyondCut := s.isBeyondCut(turn); {
	case isBeyondCut && s.cut.hasEnd: // the serving program may have processed later records from other sources
		return beyondFinalLimit
	case isBeyondCut:
		return beyondLimit
	case s.drain.active:
		return s.checkDrainLimit(turn.Time)
	}
	return withinLimit
}

// hasExaminedAll reports whether an ordered source has a final read limit, and has examined every record before it.
func (s *source) hasExaminedAll() bool {
	examined, ok := s.orderedInput().examinedUntil()
	return ok && s.cut.hasEnd && examined >= s.cut.end
}
