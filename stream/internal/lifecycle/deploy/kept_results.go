package deploy

import (
	"slices"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/manifest"
)

// Suppose that a tax rate changes with FromNow, and a later deploy adds a column. Filling that column would also apply the new rate
// to the older orders. The same goes for rows that include a removed input. So the ledger remembers such outputs, and
// collecting their results needs consent until retention has deleted the older records.

// keptResults returns [manifest.Ledger.KeptResults] as it is after the deploy.
func (s *Succession) keptResults() (kept map[manifest.Place]manifest.Cut) {
	for _, sink := range s.new.Sinks() {
		place := s.new.PlaceOf(sink)
		until := s.old.KeptResults[place]
		if s.existedBefore(sink) && (s.choosesFor(sink, plan.FromNow) || s.losesInput(sink)) {
			until = s.commits.cut(s.new.InputsFeeding(sink)...)
		}
		if len(until) > 0 && !s.collects(sink) {
			kept = merged(kept, map[manifest.Place]manifest.Cut{place: until})
		}
	}
	return kept
}

// losesInput reports whether the deploy removes an input that has fed an output.
func (c *Change) losesInput(sink *manifest.Operator) bool {
	return slices.ContainsFunc(c.old.SinksOf(c.new.PlaceOf(sink)), func(was *manifest.Operator) bool {
		return lacks(c.new.InputsFeeding(sink), c.old.InputsFeeding(was))
	})
}

// checkKeptResults checks that no retained record has a result in an output that today's program can't reproduce.
func (c *comparison) checkKeptResults(sink *manifest.Operator) obstacle {
	if c.losesInput(sink) {
		return because("its rows include an input that was removed")
	}
	if c.retainsRecordsBefore(c.old.KeptResults[c.new.PlaceOf(sink)]) {
		return because("an earlier deploy has kept its older rows, with FromNow or by removing an input")
	}
	return obstacle{}
}

// retainsRecordsBefore reports whether any partition still has records from before a cut.
func (c *comparison) retainsRecordsBefore(cut manifest.Cut) bool {
	return plan.Offsets(cut).Exceeds(c.history.Starts)
}
