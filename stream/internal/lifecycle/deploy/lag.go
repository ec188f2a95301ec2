package deploy

import (
	"slices"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/stream/internal/manifest"
)

// Windows close by how far the results of the operators upstream can lag. If a deploy lowers that lag, results are still on their
// way under the former one. If it raises the lag, the windows have already closed for some of the results to come.

// continueLag sets [manifest.Entry.Lag] from an operator's lag before and after the deploy, whatever the deploy does with its store.
func (s *Succession) continueLag(o *manifest.Operator, e *manifest.Entry) {
	was, now := s.old.AnyStore(o.Store), s.new.Store(o.Store)
	if was == nil || now == nil {
		return
	}
	haveWindows := was.Windows != nil && now.Windows != nil
	haveWaits := hasWait(was) && hasWait(now)
	if !haveWindows && !haveWaits {
		return
	}
	keepsWindows := s.keepsWindowsBehind(was)
	if keepsWindows || !s.isReplaced(o.Store) { // otherwise the store and those windows begin together
		e.Lag = s.old.Entry(e.Place).Lag
	}
	if haveWaits {
		s.continueWait(o, was, &e.Lag)
		return
	}
	at := s.commits.reached(s.new.TopicsBefore(o))
	lag := was.Windows.LagMS(was.Layout)
	if now.Windows.LagMS(now.Layout) < lag {
		e.Lag.MS = max(e.Lag.MS, lag)
		e.Lag.Until = at
	}
	if grace := was.Windows.GraceMS; keepsWindows && grace < now.Windows.GraceMS && at-grace > e.Lag.Closed {
		e.Lag.GraceMS = grace
		e.Lag.Closed = at - grace
	}
	first, second := joinTerms(now).AddsUnmatched(joinTerms(was))
	if keepsWindows && first {
		e.Lag.FirstUnmatched = at - lag
	}
	if keepsWindows && second {
		e.Lag.SecondUnmatched = at - lag
	}
}

// hasWait reports whether a store's operator has a setting for [manifest.Store.WaitMS].
func hasWait(s *manifest.Store) bool {
	return s.Holds == prop.HoldsUnmatched || s.Holds == prop.HoldsUpdates
}

// continueWait is [Succession.continueLag] for an operator that holds records for a fixed time instead of in windows.
func (s *Succession) continueWait(o *manifest.Operator, was *manifest.Store, lag *plan.FormerLag) {
	if s.new.Store(o.Store).WaitMS >= was.WaitMS {
		return
	}
	until := s.commits.reached(s.new.TopicsBefore(o))
	if was.Holds == prop.HoldsUpdates { // a suppressed update keeps the due time that it was given
		until += was.WaitMS
	}
	lag.MS = max(lag.MS, was.WaitMS)
	lag.Until = max(lag.Until, until)
}

// keepsWindowsBehind reports whether the previous program has windows downstream of a store that the deploy doesn't rebuild.
func (s *Succession) keepsWindowsBehind(was *manifest.Store) bool {
	return slices.ContainsFunc(s.old.Behind(was.Operator), func(later *manifest.Operator) bool {
		return later.Name != was.Operator && later.Past == prop.InWindows && !s.isRebuilt(later.Store)
	})
}
