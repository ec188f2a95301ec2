package deploy

import (
	"cmp"
	"maps"
	"math"
	"slices"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
	"github.com/leatlog/leat/stream/internal/manifest"
)

const inOperators = ""

// lastFailureBeyond returns the latest time at which a failure may not be among the known ones.
func lastFailureBeyond(f manifest.Failures, known manifest.Failures) (last int64) {
	for _, spans := range f.Without(known) {
		for _, span := range spans {
			last = max(last, span.Last)
		}
	}
	return last
}

// failuresBefore returns the failures in some commits, except for those in operators that o doesn't depend on.
func failuresBefore(m *manifest.Manifest, o *manifest.Operator, commits Commits) manifest.Failures {
	return failuresIn(m, m.Upstream(o), commits)
}

// failuresIn returns the failures in some commits, except for those in operators that aren't listed in upstream.
func failuresIn(m *manifest.Manifest, upstream []*manifest.Operator, commits Commits) manifest.Failures {
	isUnrelated := map[checkpoint.NameSum]bool{}
	for i := range m.Operators {
		isUnrelated[checkpoint.SumOf(m.Operators[i].Name)] = !slices.Contains(upstream, &m.Operators[i])
	}
	inputs := manifest.SourceTopics(upstream)
	failures := manifest.Failures{}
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
func knownFailures(m *manifest.Manifest, o *manifest.Operator, e manifest.Entry, commits Commits) manifest.Failures {
	known := failuresBefore(m, o, commits)
	if e.Verified == nil {
		return known
	}
	known = known.Where(func(_ string, span checkpoint.FailureSpan) bool { return span.Generation >= e.Generation })
	for origin, spans := range e.Verified.Failed {
		known[origin] = append(known[origin], spans...)
	}
	return known
}

// findLostRecords compares the failures in a store's rebuild with the app's. The result has no rows yet.
func (c *comparison) findLostRecords(o *manifest.Operator, rebuilt Commits) *manifest.Finding {
	// A refill begins at its tables. If the rebuild also replays their input, it does so only for other stores.
	failed := failuresIn(c.new, c.rebuiltOperators([]string{o.Name}), rebuilt)
	if c.isCaughtUp(o.Store) {
		return c.findLostInCatchUp(o, failed)
	}
	f := &manifest.Finding{Failed: manifest.Failures{}, MissedUntil: plan.NoTime}
	f.Failed.Add(failed)
	was := c.old.Store(o.Store)
	previous := o
	known := failuresBefore(c.new, o, c.history.Commits)
	if was != nil {
		previous = cmp.Or(c.old.Operator(was.Operator), o)
		known = knownFailures(c.old, previous, c.old.Entry(manifest.StorePlace(was.Name)), c.history.Commits)
	}
	if c.decisions[o.Store].Action == Refill { // its tables still lack the records that have failed upstream
		f.Failed.Add(known)
	}
	if was == nil {
		f.Lost = failed.Beyond(known)
		return f
	}
	wouldHaveFailed := checkpoint.FailureSpan{Last: math.MaxInt64, Count: c.recordsLeft} // the store lacks the records in flight anyway
	known[inOperators] = append(known[inOperators], wouldHaveFailed)
	inputs := c.old.InputsOf(previous)
	failed = failed.Where(func(origin string, _ checkpoint.FailureSpan) bool {
		return origin == inOperators || slices.Contains(inputs, origin) // the store has never had an added input's records
	})
	if failed.Beyond(known) == 0 {
		return f
	}
	// Records that only old windows need are as good as deleted by retention: those windows keep their results.
	lastLost := lastFailureBeyond(failed, known)
	consents := c.acceptsLoss(o, c.storesWith(Replay))
	needed := failed.Where(func(origin string, span checkpoint.FailureSpan) bool {
		if consents && c.raisesVersionOf(span.Operator) { // the user means these records to fail, in old windows too
			return true
		}
		missed, isHarmless := c.asTruncation(o, origin, span.Last)
		if isHarmless && span.First <= lastLost {
			f.MissedUntil = max(f.MissedUntil, missed)
		}
		return !isHarmless
	})
	f.Lost = needed.Beyond(known)
	// The old results still include those records, so the next rebuild must find them missing again.
	f.Failed = f.Failed.Without(failed.Without(needed).Without(known))
	return f
}

// raisesVersionOf reports whether the deploy raises the Version of the operator with some name.
func (c *Change) raisesVersionOf(name checkpoint.NameSum) bool {
	return slices.ContainsFunc(c.new.Operators, func(o manifest.Operator) bool {
		was := cmp.Or(c.old.Operator(o.Name), &manifest.Operator{})
		return checkpoint.SumOf(o.Name) == name && o.Version > was.Version
	})
}

// asTruncation reports whether an existing store could be rebuilt if some failures' origin had lost all records up to a time.
// missed is the latest event time at which the store would then miss a record.
func (c *comparison) asTruncation(o *manifest.Operator, origin string, until int64) (missed int64, isHarmless bool) {
	topics := []string{origin}
	if origin == inOperators {
		topics = c.new.InputsOf(o)
	}
	truncated := *c
	truncated.history = &History{Commits: c.history.Commits, Losses: map[string]Loss{}, Truncations: lostUntil(until, topics)}
	for _, topic := range topics {
		truncated.history.Losses[topic] = Loss{Beginning: true}
	}
	missed = truncated.missingUntil(o)
	return missed, missed != plan.NoTime && truncated.checkComplete(o).why == ""
}
