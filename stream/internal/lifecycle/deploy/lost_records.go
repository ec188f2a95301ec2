package deploy

import (
	"cmp"
	"maps"
	"math"
	"slices"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
)

// Failures describes the records that never reached a store because of an error. Undecodable records are listed under their
// topic, and all others under inOperators.
type Failures map[string]checkpoint.Failures

const inOperators = ""

// beyond returns how many of the failures are certainly not among the known ones.
func (f Failures) beyond(known Failures) (unknown int64) {
	for _, spans := range f.without(known) {
		unknown += spans.Total()
	}
	return unknown
}

// without returns the failures that the others can't account for.
func (f Failures) without(others Failures) Failures {
	rest := Failures{}
	for origin, spans := range f {
		if unaccounted := spans.Beyond(others[origin]); len(unaccounted) > 0 {
			rest[origin] = unaccounted
		}
	}
	return rest
}

// lastBeyond returns the latest time at which a failure may not be among the known ones.
func (f Failures) lastBeyond(known Failures) (last int64) {
	for _, spans := range f.without(known) {
		for _, span := range spans {
			last = max(last, span.Last)
		}
	}
	return last
}

// total returns the number of failures.
func (f Failures) total() int64 { return f.beyond(nil) }

// add includes further failures. It merges their spans, to keep the ledger small.
func (f Failures) add(further Failures) {
	for origin, spans := range further {
		f[origin] = f[origin].With(spans...)
	}
}

// where returns the failures that match.
func (f Failures) where(matches func(origin string, span checkpoint.FailureSpan) bool) Failures {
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

// failuresBefore returns the failures in some commits, except for those in operators that o doesn't depend on.
func (d *Description) failuresBefore(o *ManifestOperator, commits Commits) Failures {
	return d.failuresIn(d.upstream(o), commits)
}

// failuresIn returns the failures in some commits, except for those in operators that aren't listed in upstream.
func (d *Description) failuresIn(upstream []*ManifestOperator, commits Commits) Failures {
	isUnrelated := map[checkpoint.NameSum]bool{}
	for i := range d.Operators {
		isUnrelated[checkpoint.SumOf(d.Operators[i].Name)] = !slices.Contains(upstream, &d.Operators[i])
	}
	inputs := sourceTopics(upstream)
	failures := Failures{}
	for _, topic := range slices.Sorted(maps.Keys(commits)) {
		for _, commit := range commits[topic] {
			for _, span := range commit.Checkpoint.Input.Failures {
				if span.Operator != checkpoint.AtSource && !isUnrelated[span.Operator] {
					failures[inOperators] = append(failures[inOperators], span)
				} else if span.Operator == checkpoint.AtSource && slices.Contains(inputs, topic) {
					failures[topic] = append(failures[topic], span)
				}
			}
		}
	}
	return failures
}

// knownFailures returns the failures whose records an existing store lacks, given its operator and its entry. If the store
// was rebuilt, that rebuild's failures take the place of the app's earlier ones.
func (d *Description) knownFailures(o *ManifestOperator, e Entry, commits Commits) Failures {
	known := d.failuresBefore(o, commits)
	if e.Verified == nil {
		return known
	}
	known = known.where(func(_ string, span checkpoint.FailureSpan) bool { return span.Generation >= e.Generation })
	for origin, spans := range e.Verified.Failed {
		known[origin] = append(known[origin], spans...)
	}
	return known
}

// findLostRecords compares the failures in a store's rebuild with the app's. The result has no rows yet.
func (c *comparison) findLostRecords(o *ManifestOperator, rebuilt Commits) *Finding {
	// A refill begins at its tables. If the rebuild also replays their input, it does so only for other stores.
	failed := c.new.failuresIn(c.rebuiltOperators([]string{o.Name}), rebuilt)
	if c.isCaughtUp(o.Store) {
		return c.findLostInCatchUp(o, failed)
	}
	f := &Finding{Failed: Failures{}, MissedUntil: plan.NoTime}
	f.Failed.add(failed)
	was := find(c.old.Stores, o.Store)
	previous := o
	known := c.new.failuresBefore(o, c.history.Commits)
	if was != nil {
		previous = cmp.Or(find(c.old.Operators, was.Operator), o)
		known = c.old.knownFailures(previous, c.old.entry(storePlace(was.Name)), c.history.Commits)
	}
	if c.decisions[o.Store].Action == Refill { // its tables still lack the records that have failed upstream
		f.Failed.add(known)
	}
	if was == nil {
		f.Lost = failed.beyond(known)
		return f
	}
	wouldHaveFailed := checkpoint.FailureSpan{Last: math.MaxInt64, Count: c.recordsLeft} // the store lacks the records in flight anyway
	known[inOperators] = append(known[inOperators], wouldHaveFailed)
	inputs := c.old.inputsOf(previous)
	failed = failed.where(func(origin string, _ checkpoint.FailureSpan) bool {
		return origin == inOperators || slices.Contains(inputs, origin) // the store has never had an added input's records
	})
	if failed.beyond(known) == 0 {
		return f
	}
	// Records that only old windows need are as good as deleted by retention: those windows keep their results.
	lastLost := failed.lastBeyond(known)
	consents := c.acceptsLoss(o, c.storesWith(Replay))
	needed := failed.where(func(origin string, span checkpoint.FailureSpan) bool {
		if consents && c.raisesVersionOf(span.Operator) { // the user means these records to fail, in old windows too
			return true
		}
		missed, isHarmless := c.asTruncation(o, origin, span.Last)
		if isHarmless && span.First <= lastLost {
			f.MissedUntil = max(f.MissedUntil, missed)
		}
		return !isHarmless
	})
	f.Lost = needed.beyond(known)
	// The old results still include those records, so the next rebuild must find them missing again.
	f.Failed = f.Failed.without(failed.without(needed).without(known))
	return f
}

// raisesVersionOf reports whether the deploy raises the Version of the operator with some name.
func (c *Change) raisesVersionOf(name checkpoint.NameSum) bool {
	return slices.ContainsFunc(c.new.Operators, func(o ManifestOperator) bool {
		was := cmp.Or(find(c.old.Operators, o.Name), &ManifestOperator{})
		return checkpoint.SumOf(o.Name) == name && o.Version > was.Version
	})
}

// asTruncation reports whether an existing store could be rebuilt if some failures' origin had lost all records up to a time.
// missed is the latest event time at which the store would then miss a record.
func (c *comparison) asTruncation(o *ManifestOperator, origin string, until int64) (missed int64, isHarmless bool) {
	topics := []string{origin}
	if origin == inOperators {
		topics = c.new.inputsOf(o)
	}
	truncated := *c
	truncated.history = &History{Commits: c.history.Commits, Losses: map[string]Loss{}, Truncations: lostUntil(until, topics)}
	for _, topic := range topics {
		truncated.history.Losses[topic] = Loss{Beginning: true}
	}
	missed = truncated.missingUntil(o)
	return missed, missed != plan.NoTime && truncated.checkComplete(o).why == ""
}
