package deploy

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/stream/internal/manifest"
)

// This file decides what happens to the records in flight if the previous program can't drain, because it was killed or
// is stuck on one of them.
//
// Suppose that an order waits in a repartition topic, on its way to a count and a sum. Its input offset is committed, so
// every rebuild includes it. There are three outcomes:
//
//   - The new program processes the order. If the deploy rebuilds the sum, the order goes only to the count.
//   - The order is superseded, because both stores are rebuilt or removed. Tasks skip it, so its format doesn't matter.
//   - The order blocks the deploy. For example, the count is kept but the order's format has changed, or the sum is
//     rebuilt but an output needs each of its updates.
//
// in_flight_offsets.go records the outcome for the tasks.

// recordsInFlight decides the outcome for each repartition topic and queue of calls. Programs with the same structure run
// side by side, so they always process each other's records. A sink's topic has no operators downstream, so only its
// format matters.
func (c *comparison) recordsInFlight() {
	if Structure(c.old) == Structure(c.new) {
		return
	}
	for _, p := range placesInFlight(c.old) {
		route := c.routeOf(p)
		if route.now.operators == nil {
			route.judgeRemoved()
		} else {
			route.judgeKept()
		}
	}
	for _, t := range c.old.RetiredRepartitions {
		if route := c.routeOf(manifest.WaitingPlace{Operator: t.Operator, Topic: t.Topic}); route.now.operators != nil {
			route.judgeReAdded()
		}
	}
}

// route describes where the records in one place would go, in the previous program and in the new one.
type route struct {
	*comparison
	place    manifest.WaitingPlace
	was, now passage
}

func (c *comparison) routeOf(p manifest.WaitingPlace) route {
	return route{comparison: c, place: p, was: passageOf(c.old, p), now: passageOf(c.new, p)}
}

// judgeRemoved handles a place that the new program lacks. An earlier difference already abandons its records.
func (r route) judgeRemoved() {
	readers := slices.DeleteFunc(r.keptReaders(r.was), r.isOverwritten)
	isNeeded := len(readers) > 0 || r.was.hasDirectEffects()
	if !isNeeded && r.checkRebuild().why == "" {
		r.supersede()
	}
}

// isOverwritten reports whether one of the previous program's operators writes an output that switches to other tables, as
// when a rollback removes a JoinForeign. The output will receive all rows of those tables, so it needs no earlier updates.
func (c *Change) isOverwritten(was *manifest.Operator) bool {
	return slices.ContainsFunc(c.new.SinksOf(c.old.PlaceOf(was)), func(sink *manifest.Operator) bool {
		return c.switches(sink) && !needsEveryUpdate(c.new, sink)
	})
}

// judgeKept handles a place that both programs have.
func (r route) judgeKept() {
	isNeeded := r.isNeeded()
	found := r.checkRebuild()
	if isNeeded {
		found = cmp.Or(found, r.checkReaders(), r.checkFunctions(), r.checkSkippable(), r.checkPartials(), r.checkUnconverted(), r.checkQueueStays())
	}
	r.settle(found, isNeeded)
}

// settle applies the outcome for the place's waiting records.
func (r route) settle(found obstacle, isNeeded bool) {
	switch {
	case found.why != "":
		r.requireEmpty(found)
	case isNeeded:
		r.process()
	default:
		r.supersede()
	}
}

// judgeReAdded handles the records that were left in a topic when a deploy removed it. They stay superseded, unless a store
// that was removed along with the topic continues where it stopped.
func (r route) judgeReAdded() {
	resumes := func(store *manifest.Operator) bool {
		return r.old.RetiredStore(store.Store) != nil && !r.discardsRows(store.Store)
	}
	if !slices.ContainsFunc(r.now.WithStores(r.now.downstream()), resumes) {
		r.supersede()
		return
	}
	r.settle(cmp.Or(r.checkRebuild(), r.checkReaders(), r.checkSkippable(), r.checkPartials()), true)
}

// requireEmpty adds a difference that refuses the deploy if records wait in the place.
func (r route) requireEmpty(o obstacle) {
	r.found = append(r.found, Difference{
		Class: Safe, Operator: r.place.Operator, Topics: []string{r.place.Topic}, forgetsWaiting: true, isRoutine: true,
		What: fmt.Sprintf("%v must be drained, because %s", r.place, o.why), instead: o.choices(),
	})
}

func (r route) sharesInputWithRebuild() bool {
	return r.rebuild != nil && overlaps(r.was.inputs(), r.rebuild.Inputs)
}

// supersede lets the deploy give up the waiting records, whatever has happened to their topic or their format.
func (r route) supersede() {
	for i := range r.found {
		if d := &r.found[i]; d.Abandons(r.place) && d.Class != Incompatible {
			d.supersedesWaiting = true
			if d.forgetsWaiting {
				d.Do = "" // nothing has to finish them
			}
		}
	}
	r.inFlight[r.place.Topic] = plan.InFlight{Superseded: true}
}

// process lets the new program process the waiting records. If tasks must distinguish those records from later ones,
// process adds the topic to r.inFlight.
func (r route) process() {
	if r.place.Store != nil {
		return
	}
	var treatment plan.InFlight
	was := r.old.AnyRepartition(r.place.Topic)
	now := r.new.Repartition(r.place.Topic)
	if stillCombines := now.Combined && now.Partials == was.Partials; !stillCombines {
		treatment.PartialsOf = combinedStore(was)
	}
	// Even if the records only fill a table that the rebuild has looked up, they must not count as having missed the rebuild.
	isReplayed := r.rebuild != nil && slices.Contains(r.rebuild.Operators, r.now.operators[0].Name)
	if treatment.PartialsOf != "" || isReplayed {
		r.inFlight[r.place.Topic] = treatment
	}
}

// reachedUntil returns the passage's operators and those downstream, but doesn't continue past one for which isLast is true.
func (p passage) reachedUntil(isLast func(*manifest.Operator) bool) (operators []*manifest.Operator) {
	for _, first := range p.operators {
		operators = append(operators, p.Reached(first.Name, isLast)...)
	}
	return operators
}

func (p passage) downstream() []*manifest.Operator {
	return p.reachedUntil(func(*manifest.Operator) bool { return false })
}

// writesAny returns a function that reports whether an operator writes to a matching store.
func writesAny(m *manifest.Manifest, matches func(store string) bool) func(*manifest.Operator) bool {
	return func(o *manifest.Operator) bool {
		return slices.ContainsFunc(m.WithStores([]*manifest.Operator{o}), func(s *manifest.Operator) bool { return matches(s.Store) })
	}
}

// hasDirectEffects reports whether the records have effects that a rebuild can't recompute: they are written to an
// output, lead to a call, or change a Permanent store.
func (p passage) hasDirectEffects() bool {
	isPermanent := func(store string) bool {
		s := p.Store(store)
		return s != nil && s.Permanent
	}
	isEffect := func(o *manifest.Operator) bool {
		return o.Role == prop.Sink || o.Calls == prop.ForEffects || o.Calls == prop.ForAnswers
	}
	return slices.ContainsFunc(p.reachedUntil((*manifest.Operator).HasState), isEffect) ||
		slices.ContainsFunc(p.downstream(), writesAny(p.Manifest, isPermanent))
}

// recipients returns the operators that would see the waiting records or their results, given that rebuilt stores skip them.
func (r route) recipients(p passage) []*manifest.Operator {
	skips := writesAny(p.Manifest, r.isRebuilt)
	return slices.DeleteFunc(p.WithStores(p.reachedUntil(skips)), skips)
}

// keptReaders returns the stores and outputs among the recipients that continue with their present contents.
func (r route) keptReaders(p passage) []*manifest.Operator {
	return slices.DeleteFunc(r.recipients(p), func(o *manifest.Operator) bool { return !r.isKept(p.PlaceOf(o)) })
}

// isKept reports whether both programs have a store or an output, and the deploy doesn't replace its contents.
func (c *Change) isKept(place manifest.Place) bool {
	if place == manifest.NoPlace || !c.old.HasPlace(place) || !c.new.HasPlace(place) {
		return false
	}
	if store, isStore := place.Store(); isStore {
		return !c.discardsRows(store)
	}
	takesRecords := func(o manifest.Operator) bool { return c.new.PlaceOf(&o) == place && needsEveryUpdate(c.new, &o) }
	isCorrected := c.previousTable(place) != nil && c.discardsRows(c.new.SoleTable(place))
	return !isCorrected || slices.ContainsFunc(c.new.Operators, takesRecords)
}

// isNeeded reports whether something would be missing if the new program skipped the waiting records.
func (r route) isNeeded() bool {
	if len(r.keptReaders(r.was)) > 0 || r.place.Store != nil {
		return true
	}
	hasEffects := func(o *manifest.Operator) bool { return o.Role != prop.Sink && o.Calls == prop.ForEffects }
	// If one output replaces another, each record must appear in one of them.
	replacesOutput := r.was.hasDirectEffects() && r.now.hasDirectEffects() && !r.startsOver()
	return replacesOutput || slices.ContainsFunc(r.recipients(r.now), hasEffects)
}

// startsOver reports whether the place will carry a table from its beginning, so that its earlier updates are obsolete.
func (r route) startsOver() bool {
	first := r.now.operators[0]
	return r.backfilledFrom(first.Name) != nil || slices.ContainsFunc(r.addedBefore(first), (*manifest.Operator).KeepsRows)
}

// checkRebuild checks that the rebuild recomputes everything that the waiting records would have caused downstream of the
// rebuilt stores. The stores include the records, but never emit their results.
func (r route) checkRebuild() obstacle {
	if r.rebuild == nil {
		return obstacle{}
	}
	for _, o := range r.new.Named(r.rebuild.Operators) {
		if r.sharesInputWithRebuild() && r.ordersPinnedResults(o) {
			return because("the rebuild could pass the results of store %q on in the wrong order", o.Store)
		}
	}
	affected := r.affected()
	for _, o := range affected {
		if slices.Contains(r.rebuild.Operators, o.Name) && r.closesByRecord(o) {
			return because("its records could close windows in the rebuild of store %q", o.Store)
		}
		if r.rebuild.Expiring[o.Name].MustMatch {
			return because("its records could make rows expire in the rebuild of store %q", o.Store)
		}
		isAhead := func(from *manifest.Operator) bool {
			return r.isRebuilt(from.Store) && slices.Contains(affected, from)
		}
		if slices.ContainsFunc(r.new.Upstream(o), isAhead) && r.needsEveryResult(o) {
			return because("operator %q needs the results of its records, which a rebuild doesn't emit", o.Name)
		}
	}
	return obstacle{}
}

// affected returns the new program's operators that depend on the place, or on a store that the place used to feed.
func (r route) affected() []*manifest.Operator {
	var stores []string
	for _, o := range r.old.WithStores(r.was.downstream()) {
		if o.Role == prop.Sink {
			stores = append(stores, r.new.SoleTable(r.old.PlaceOf(o))) // the output's table may have been renamed
		} else {
			stores = append(stores, o.Store)
		}
	}
	isFed := func(o *manifest.Operator) bool {
		return slices.Contains(r.now.operators, o) || (o.Store != "" && slices.Contains(stores, o.Store))
	}
	return r.new.Where(func(o *manifest.Operator) bool { return slices.ContainsFunc(r.new.Upstream(o), isFed) })
}

// ordersPinnedResults reports whether the rebuild sorts the final results of a store whose windows follow the previous
// program's. Without a drain, that program may have closed a window in only some partitions. The same goes for expiring rows.
func (c *comparison) ordersPinnedResults(o *manifest.Operator) bool {
	_, pinsExpiry := c.rebuild.Expiring[o.Name]
	pinsWindows := o.Final() && PinnedStore(c.old, c.new, o.Store) != nil
	if !pinsExpiry && !pinsWindows {
		return false
	}
	return slices.ContainsFunc(c.rebuild.Operators, func(name string) bool {
		later := c.new.Operator(name)
		return later != o && later.Order == prop.TimeOrder && slices.Contains(c.new.Walk([]string{name}, c.new.Dependencies), o)
	})
}

// checkReaders checks that the waiting records reach the kept stores and outputs as often as they would have.
func (r route) checkReaders() obstacle {
	before := r.old.PlacesOf(r.keptReaders(r.was))
	after := r.new.PlacesOf(r.keptReaders(r.now))
	for _, place := range slices.Concat(before, after) {
		if !slices.Contains(before, place) || !slices.Contains(after, place) {
			return because("%s is downstream of it in only one of the two programs", place)
		}
	}
	if r.was.operators == nil {
		return obstacle{}
	}
	isKeptOrRepartition := func(place manifest.Place) bool { return slices.Contains(after, place) || !r.new.HasPlace(place) }
	if found := r.now.checkRoutes(r.was, isKeptOrRepartition); found.why != "" {
		return found
	}
	if r.startsOver() && slices.ContainsFunc(r.recipients(r.now), r.isAdded) {
		return because("its records are updates of a table that the operators downstream will receive anew")
	}
	return obstacle{}
}

// checkQueueStays checks that a key's new records will join the same queue of calls as its waiting ones. If a Repartition is
// added or removed upstream, they may go to another task, and overtake the waiting ones.
//
// An input that has gained partitions is exempt. Its producers have moved the keys anyway, and the previous program can't run.
func (r route) checkQueueStays() obstacle {
	if r.place.Store == nil {
		return obstacle{}
	}
	for _, input := range r.new.Topics {
		was := r.old.SameTopic(input)
		if was == nil || was.Partitions != input.Partitions {
			continue
		}
		if readsDirectly(r.old, r.place.Operator, input.Topic) != readsDirectly(r.new, r.now.operators[0].Name, input.Topic) {
			return because("a repartition of topic %s was added or removed, so new records could overtake the waiting ones", input.Topic)
		}
	}
	return obstacle{}
}

// checkFunctions checks the stateless operators on the way to the kept stores and outputs. Adding or removing some is fine,
// so you can filter out a record on which the app is stuck.
func (r route) checkFunctions() obstacle {
	before, lookupsBefore := r.functionsOnTheWay(r.was)
	after, lookups := r.functionsOnTheWay(r.now)
	found := checkSides(before, after)
	if found.why == "" && lacks(lookupsBefore, lookups) {
		return because("a new lookup would join its records against rows from their future")
	}
	return found
}

// functionsOnTheWay describes the operators through which the waiting records reach the kept stores and outputs. If there are
// none, an output is being replaced, and all operators count. It also returns the tables that are looked up downstream.
func (r route) functionsOnTheWay(p passage) (_ sides, lookups []string) {
	ends := r.keptReaders(p)
	if len(ends) == 0 {
		ends = r.recipients(p)
	}
	way := p.Reaching(ends...)
	isElsewhere := func(o *manifest.Operator) bool { return !slices.Contains(way, o) }
	return p.sidesOf(way), lookedUpBy(p.Manifest, slices.DeleteFunc(p.downstream(), isElsewhere)...)
}

// checkSkippable checks that everything that the rebuild has written can skip the waiting records.
func (r route) checkSkippable() obstacle {
	for _, o := range r.recipients(r.now) {
		if slices.Contains(r.republished, o) {
			return because("topic %s would receive its records twice", o.Topic).unless("add the output with WithHistory in a later deploy")
		}
	}
	// If tables are refilled from a store's rows, they lack the records too, and will receive that store's updates.
	isLast := func(o *manifest.Operator) bool { return r.rebuild.readsRowsOf(o) || writesAny(r.new, r.isRebuilt)(o) }
	for _, o := range slices.DeleteFunc(r.new.WithStores(r.now.reachedUntil(isLast)), isLast) {
		isFed := func(store *manifest.Operator) bool {
			return r.isRebuilt(store.Store) && slices.Contains(r.new.Walk([]string{store.Name}, r.new.Feeders), o)
		}
		if mixesRecords(o) && slices.ContainsFunc(r.new.StoreOperators(), isFed) {
			return because("store %q needs its records, and would pass them on to a rebuilt store that already includes them", o.Store).
				or(r.rebuildToo(o))
		}
	}
	return obstacle{}
}

// checkPartials checks that the partial aggregates among the waiting records can be merged or skipped.
func (r route) checkPartials() obstacle {
	if r.place.Store != nil {
		return obstacle{}
	}
	was := r.old.AnyRepartition(r.place.Topic)
	now := r.new.Repartition(r.place.Topic)
	stores := []string{combinedStore(was)}
	for _, earlier := range was.InFlight {
		stores = append(stores, earlier.PartialsOf)
	}
	for _, store := range stores {
		accepts := func(o *manifest.Operator) bool {
			isMergeable := o.Mergeable || (now != nil && mergingStore(now) == store) // a manifest from a file lacks Mergeable
			canMerge := isMergeable && !r.isAdded(o)
			return o.Store == store && (canMerge || r.isRebuilt(store))
		}
		if store != "" && !slices.ContainsFunc(r.new.Receivers(r.now.operators[0].Name), accepts) {
			return because("the program can't merge the partial aggregates of store %q", store)
		}
	}
	return obstacle{}
}

// combinedStore returns the store whose partial aggregates the program writes to the topic, or "".
func combinedStore(t *manifest.Topic) string {
	if !t.Combined {
		return ""
	}
	return mergingStore(t)
}

// mergingStore returns the store that would merge the topic's partial aggregates, or "".
func mergingStore(t *manifest.Topic) string {
	store, _, _ := strings.Cut(t.Partials, " ") // the windows follow
	return store
}
