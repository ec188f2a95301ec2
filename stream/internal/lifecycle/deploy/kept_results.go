package deploy

import (
	"slices"

	"github.com/leatlog/leat/internal/plan"
)

// Suppose that a tax rate changes with FromNow, and a later deploy adds a column. Filling that column would also apply the new rate
// to the older orders. The same goes for rows that include a removed input. So the ledger remembers such outputs, and
// collecting their results needs consent until retention has deleted the older records.

// keptResults returns [Ledger.KeptResults] as it is after the deploy.
func (s *Succession) keptResults() (kept map[string]Cut) {
	for _, sink := range s.new.sinks() {
		place := s.new.place(sink)
		until := s.old.KeptResults[place]
		if s.existedBefore(sink) && (s.choosesFor(sink, plan.FromNow) || s.losesInput(sink)) {
			until = s.commits.cut(s.new.inputsFeeding(sink)...)
		}
		if len(until) > 0 && !s.collects(sink) {
			kept = merged(kept, map[string]Cut{place: until})
		}
	}
	return kept
}

// losesInput reports whether the deploy removes an input that has fed an output.
func (c *Change) losesInput(sink *ManifestOperator) bool {
	return slices.ContainsFunc(c.old.sinksOf(c.new.place(sink)), func(was *ManifestOperator) bool {
		return lacks(c.new.inputsFeeding(sink), c.old.inputsFeeding(was))
	})
}

// checkKeptResults checks that no retained record has a result in an output that today's program can't reproduce.
func (c *comparison) checkKeptResults(sink *ManifestOperator) obstacle {
	if c.losesInput(sink) {
		return because("its rows include an input that was removed")
	}
	if c.retainsRecordsBefore(c.old.KeptResults[c.new.place(sink)]) {
		return because("an earlier deploy has kept its older rows, with FromNow or by removing an input")
	}
	return obstacle{}
}

// retainsRecordsBefore reports whether any partition still has records from before a cut.
func (c *comparison) retainsRecordsBefore(cut Cut) bool {
	return plan.Offsets(cut).Exceeds(c.history.Starts)
}
