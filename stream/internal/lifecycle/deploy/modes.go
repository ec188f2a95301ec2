package deploy

import "github.com/leatlog/leat/internal/plan"

// Most deploys run the passes in decide.go once. But if the new program is the one that the last deploy has replaced, its retired
// stores still exist, and there are several ways to use them. We call such a way a mode.
//
// Whether a mode works depends on all stores together, so we find out by running the passes in that mode. If the outcome falls
// short, we run them again in the next mode. The passes change nothing but their own comparison, so the attempts are independent.

// decideStores returns a comparison that has a decision for each store. If several modes give equally good outcomes, the
// preferred one wins.
func decideStores(change *Change, history *History) *comparison {
	preferred, fallbacks := change.returnModes()
	best := change.inMode(preferred, history)
	best.decide()
	for _, mode := range fallbacks {
		if !best.shortfall().justifies(mode) {
			break
		}
		attempt := change.inMode(mode, history)
		attempt.decide()
		isConsistent := mode != catchUpAndRefill || attempt.derivedTablesAgree()
		if isConsistent && attempt.shortfall() < best.shortfall() {
			best = attempt
		}
	}
	return best
}

// inMode returns a comparison that has no decisions yet.
func (c *Change) inMode(mode returnMode, history *History) *comparison {
	return &comparison{Change: c, history: history, mode: mode, inFlight: map[string]plan.InFlight{}}
}

// returnModes returns the mode to try first, and the modes to fall back on, in order.
func (c *Change) returnModes() (preferred returnMode, fallbacks []returnMode) {
	if !c.ranBefore() {
		return asNewProgram, nil
	}
	if c.isRollback() {
		return catchUpAll, []returnMode{recomputeAll, catchUpAndRefill}
	}
	// This version was itself rolled back, and is now deployed again. It prefers to start afresh, because somebody may have fixed
	// its functions in the meantime. But it shouldn't migrate rows that are known to lack records which it had processed.
	if len(c.incompleteMigrations()) > 0 {
		return asNewProgram, []returnMode{catchUpIncomplete, catchUpAll}
	}
	return asNewProgram, []returnMode{catchUpAll}
}

// returnMode says what a comparison does with the stores that the last deploy has retired.
type returnMode int

const (
	// asNewProgram ignores the retired stores.
	asNewProgram returnMode = iota
	// recomputeAll lets no store catch up. It helps if a store that can't catch up needs the past results of one that could.
	recomputeAll
	// catchUpIncomplete lets only the stores catch up that [Change.incompleteMigrations] returns.
	catchUpIncomplete
	// catchUpAll lets as many stores as possible catch up.
	catchUpAll
	// catchUpAndRefill is like catchUpAll, but the derived tables are refilled from the tables that catch up. Suppose that a
	// retired total feeds a JoinForeign with a kept table. The join can't catch up, because the kept table's past is unknown. In this
	// mode, only the total catches up, and the join is refilled from both tables' rows.
	catchUpAndRefill
)

// returns reports whether the program continues as the app's previous one. Its options, such as FromNow, were then meant for
// an earlier deploy, and express no new wishes.
func (m returnMode) returns() bool { return m != asNewProgram }

// catchesUp reports whether any store may continue from its retired rows.
func (m returnMode) catchesUp() bool { return m != asNewProgram && m != recomputeAll }

// shortfall rates the outcome of one mode by its worst decision.
type shortfall int

// The shortfalls, from best to worst.
const (
	noShortfall shortfall = iota
	// lacksHistory means that the deploy is accepted, but a store will lack records that the app has processed.
	lacksHistory
	refusesStore
)

// justifies reports whether a shortfall is bad enough to try another mode. catchUpAndRefill is the last resort against a refusal.
func (s shortfall) justifies(fallback returnMode) bool {
	if fallback == catchUpAndRefill {
		return s == refusesStore
	}
	return s != noShortfall
}

func (c *comparison) shortfall() (worst shortfall) {
	for _, o := range c.new.StoreOperators() {
		switch d := c.decisions[o.Store]; {
		case d.Action == Refuse:
			return refusesStore
		case d.Action == StartEmpty && d.obstacle.why != "": // it should have been rebuilt
			worst = lacksHistory
		case d.Action == Migrate && storeLacksAcceptedRecords(c.old, o.Store):
			worst = lacksHistory
		}
	}
	return worst
}
