package manifest

import (
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
	"github.com/leatlog/leat/stream/internal/lifecycle/rowdiff"
)

// Finding is the result of verifying one rebuilt store.
type Finding struct {
	// Failed has the records that failed in the rebuild, except for those whose old windows keep their results. Lost counts
	// those that the app had processed.
	Failed Failures `json:"failed,omitempty"`
	Lost   int64    `json:"lost,omitempty"`
	// Skipped counts the records that failed whenever the store caught up. SkippedAccepted is set if the undone version is known
	// to have accepted some of them. Failures are only counted, so it may have done so in other cases too.
	Skipped         int64 `json:"skipped,omitempty"`
	SkippedAccepted bool  `json:"skipped_accepted,omitempty"`
	// MissedRedrives is set if the undone version has processed redriven dead letters. Those from before its deploy are neither
	// in the retired rows nor in the input on which the store has caught up.
	MissedRedrives bool `json:"missed_redrives,omitempty"`
	// Rows is nil if there was no comparable store.
	Rows *rowdiff.Counts `json:"rows,omitempty"`
	// Withheld explains why an output doesn't receive the results that were collected in the store, or is "".
	Withheld string `json:"withheld,omitempty"`
	// MissedUntil is the latest event time at which an old window lacks a lost record, or plan.NoTime.
	MissedUntil int64 `json:"missed_until"`
}

// Failures describes the records that never reached a store because of an error. Undecodable records are listed under their
// topic, and all others under inOperators.
type Failures map[string]checkpoint.Failures

// Beyond returns how many of the failures are certainly not among the known ones.
func (f Failures) Beyond(known Failures) (unknown int64) {
	for _, spans := range f.Without(known) {
		unknown += spans.Total()
	}
	return unknown
}

// Without returns the failures that the others can't account for.
func (f Failures) Without(others Failures) Failures {
	rest := Failures{}
	for origin, spans := range f {
		if unaccounted := spans.Beyond(others[origin]); len(unaccounted) > 0 {
			rest[origin] = unaccounted
		}
	}
	return rest
}

// Total returns the number of failures.
func (f Failures) Total() int64 { return f.Beyond(nil) }

// Add includes further failures. It merges their spans, to keep the ledger small.
func (f Failures) Add(further Failures) {
	for origin, spans := range further {
		f[origin] = f[origin].With(spans...)
	}
}

// Where returns the failures that match.
func (f Failures) Where(matches func(origin string, span checkpoint.FailureSpan) bool) Failures {
	matching := Failures{}
	for origin, spans := range f {
		for _, span := range spans {
			if matches(origin, span) {
				matching[origin] = append(matching[origin], span)
			}
		}
	}
	return matching
}
