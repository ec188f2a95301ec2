package deploy

import (
	"cmp"
	"fmt"
	"maps"
	"reflect"
	"slices"

	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/stream/internal/manifest"
)

// A record waiting in a store, such as a Delay's, has passed the upstream operators but not the downstream ones. If a
// deploy moves an output from before the Delay to after it, the waiting records are written twice. If it moves the
// output the other way, they are never written.
//
// A drain doesn't empty such a store, so this file detects operators that change sides. Adding or removing an
// operator is safe: the change simply applies to the records that haven't reached that point yet.

// passage is a [manifest.WaitingPlace] as one plan sees it, represented by the operators that release its waiting records. There can
// be several only if processors share a store of timers.
type passage struct {
	*manifest.Manifest
	operators []*manifest.Operator
}

// passageOf looks up a place, which may come from another program. If m lacks it, the result has no
// operators.
func passageOf(m *manifest.Manifest, p manifest.WaitingPlace) passage {
	found := passage{Manifest: m}
	found.operators = m.Where(func(o *manifest.Operator) bool {
		if p.Store == nil {
			return o.Role == prop.Repartition && m.TopicOf(*o) == p.Topic
		}
		return o.Store == p.Store.Name
	})
	if len(found.operators) > 0 && found.operators[0].Role == prop.Store {
		found.operators = m.Users(found.operators[0].Name)
	}
	return found
}

// inputs returns the input topics whose records can wait in the place.
func (p passage) inputs() []string {
	return feedOf(p.Manifest, manifest.NamesOf(p.operators)...).topics
}

// aggregates reports whether the place holds aggregates rather than the original records.
func (p passage) aggregates() bool {
	return (p.operators[0].Final() && p.operators[0].Emits == prop.Rows) || p.operators[0].Holds == prop.HoldsSamples
}

// movedOperators detects changes that would make waiting records skip an operator, pass it twice, or reach the wrong
// one.
func (c *comparison) movedOperators() {
	if reflect.DeepEqual(c.old.Operators, c.new.Operators) {
		return
	}
	for _, p := range c.old.WaitingPlaces() {
		isDrained := p.Drains() && !p.IsPermanent() // recordsInFlight checks the places that a drain empties
		if isDrained || c.discardsRows(p.Store.Name) {
			continue
		}
		was, now := passageOf(c.old, p), passageOf(c.new, p)
		if was.operators == nil || now.operators == nil {
			continue
		}
		c.addedLookups(p, was, now)
		found := cmp.Or(now.checkRoutes(was, func(manifest.Place) bool { return true }), checkSides(was.nearestFunctions(c.new), now.nearestFunctions(c.old)))
		if found.why != "" {
			c.needsEmpty(p, now.operators[0].Name, found)
		}
	}
}

// addedLookups warns if the deploy adds a table lookup downstream of waiting records. Suppose that a record from
// 12:00 waits in a Delay, and the deploy happens at 12:40. The table no longer has the row from 12:00, so the record
// joins against a newer row. The deploy is still allowed, because only records that are already waiting are affected,
// and some stores never become empty.
func (c *comparison) addedLookups(p manifest.WaitingPlace, was, now passage) {
	previous := was.tablesLookedUp()
	for _, table := range now.tablesLookedUp() {
		kept := c.old.Store(table)
		if kept != nil && !kept.IsVersioned() && !slices.Contains(previous, table) {
			what := fmt.Sprintf("records that are already waiting in %v may join against newer rows of store %q, because that lookup is new", p, table)
			c.add(New, now.operators[0].Name, "", what, "")
		}
	}
}

// tablesLookedUp returns the stores that are looked up downstream of the passage. A copy counts as its original.
func (p passage) tablesLookedUp() (tables []string) {
	for _, store := range lookedUpBy(p.Manifest, p.downstream()...) {
		table := findFunc(p.Operators, func(o manifest.Operator) bool { return o.Store == store })
		tables = append(tables, cmp.Or(table.CopyOf, store))
	}
	slices.Sort(tables)
	return slices.Compact(tables)
}

// lookedUpBy returns the stores that some operators look up.
func lookedUpBy(m *manifest.Manifest, operators ...*manifest.Operator) (tables []string) {
	for _, o := range operators {
		tables = append(tables, feedOf(m, o.Inputs[len(o.Senders()):]...).tables...)
	}
	return tables
}

// needsEmpty adds a difference that is safe only if no records are waiting in p.
func (c *comparison) needsEmpty(p manifest.WaitingPlace, operator string, o obstacle) {
	c.found = append(c.found, Difference{
		Class: Safe, Reason: MovedOperator, Operator: operator, Topics: []string{p.Topic}, forgetsWaiting: true, instead: o.choices(),
		What: fmt.Sprintf("%v must be empty, because %s", p, o.why), Do: mustFinishWaiting,
	})
}

// checkRoutes checks that the records which wait in a passage reach the same stores, outputs and repartitions as they would
// have in the previous program. matters selects the places whose side must not change.
//
// It counts the paths through the passage and the paths around it. Adding or removing a branch changes only one count, while
// a move changes both.
func (p passage) checkRoutes(was passage, matters func(place manifest.Place) bool) obstacle {
	for _, topic := range was.inputs() {
		if !p.aggregates() && !slices.Contains(p.inputs(), topic) && lacks(placesFedBy(was.Manifest, topic), placesFedBy(p.Manifest, topic)) {
			return because("the records of topic %s now take a different route, which the waiting records would miss", topic).
				unless("keep the previous route until the waiting records have been processed")
		}
	}
	const keepOrder = "keep the order of the operators"
	before, after := was.paths(was.inputs()), p.paths(was.inputs())
	for _, place := range slices.Sorted(maps.Keys(after)) {
		switch a, b := before[place], after[place]; {
		case !matters(place):
		case b.through > a.through && b.around < a.around:
			return because("%s has moved and would see the waiting records twice", place).unless(keepOrder)
		case b.through < a.through && b.around > a.around:
			return because("%s has moved and would miss the waiting records", place).unless(keepOrder)
		}
	}
	return obstacle{}
}

// placesFedBy returns the stores and topics that the records of an input topic reach.
func placesFedBy(m *manifest.Manifest, topic string) (places []manifest.Place) {
	for _, source := range m.SourcesOf(topic) {
		places = append(places, placesBehind(m, source.Name)...)
	}
	return places
}

// placesBehind returns the stores and topics that belong to an operator or to any operator downstream of it.
func placesBehind(m *manifest.Manifest, operator string) (places []manifest.Place) {
	for _, o := range m.WithStores(m.Behind(operator)) {
		if place := durablePlace(m, o); place != manifest.NoPlace {
			places = append(places, place)
		}
	}
	return places
}

// durablePlace identifies an operator's store, output or repartition topic, or returns [manifest.NoPlace].
func durablePlace(m *manifest.Manifest, o *manifest.Operator) manifest.Place {
	if o.Role == prop.Repartition {
		return manifest.TopicPlace(m.TopicOf(*o))
	}
	return m.PlaceOf(o)
}

// pathCount counts the paths to an operator that lead through a passage, and those that bypass it.
type pathCount struct{ through, around int }

func (a pathCount) plus(b pathCount) pathCount {
	return pathCount{a.through + b.through, a.around + b.around}
}

// paths counts the paths from the given input topics to every store and topic outside the passage.
func (p passage) paths(topics []string) map[manifest.Place]pathCount {
	known := map[string]pathCount{}
	var pathsTo func(o *manifest.Operator) pathCount
	pathsTo = func(o *manifest.Operator) pathCount {
		n, ok := known[o.Name]
		if ok {
			return n
		}
		known[o.Name] = n // mark as visited, in case a manifest read from a file has a cycle
		if o.Role == prop.Source && slices.Contains(topics, o.Topic) {
			n.around = 1
		}
		for _, name := range slices.Concat(p.WritersOf(o)...) {
			if sender := p.Operator(name); sender != nil {
				n = n.plus(pathsTo(sender))
			}
		}
		if slices.Contains(p.operators, o) {
			n = pathCount{through: n.through + n.around}
		}
		known[o.Name] = n
		return n
	}
	byPlace := map[manifest.Place]pathCount{}
	for i := range p.Operators {
		if o := &p.Operators[i]; durablePlace(p.Manifest, o) != manifest.NoPlace && !slices.Contains(p.operators, o) {
			byPlace[durablePlace(p.Manifest, o)] = byPlace[durablePlace(p.Manifest, o)].plus(pathsTo(o))
		}
	}
	return byPlace
}

// sides lists the stateless operators on both sides of something that keeps records: a topic, a queue or a table.
type sides struct {
	upstream, downstream []function
	// areUnlike is set for an aggregation, whose two sides carry different records.
	areUnlike bool
}

// function describes a stateless operator. name is "" unless the user has chosen it, because a default name changes with the
// operator's position.
type function struct{ name, KindLabel, lookups string }

// sidesOf sorts the functions among some operators by their side of the passage.
func (p passage) sidesOf(operators []*manifest.Operator) (s sides) {
	s.areUnlike = p.aggregates()
	downstream := p.downstream()
	for _, o := range operators {
		f := function{name: chosenName(o), KindLabel: o.KindLabel, lookups: fmt.Sprint(lookedUpBy(p.Manifest, o))}
		switch {
		case !o.IsFunction() || slices.Contains(p.operators, o):
		case slices.Contains(downstream, o):
			s.downstream = append(s.downstream, f)
		default:
			s.upstream = append(s.upstream, f)
		}
	}
	return s
}

// checkSides checks that no function can have changed sides. If a conversion to cents moved from before a Delay or a table to
// after it, the stored records would be converted twice. If it moved the other way, they wouldn't be converted at all.
//
// Leat can't see inside functions. So if one side has lost a function and the other has gained one, it assumes the worst.
func checkSides(was, now sides) obstacle {
	if mayHaveMovedDownstream(was, now) || mayHaveMovedDownstream(now, was) {
		return because("a function may have moved to its other side").
			or(Manual("deploy these changes one after the other").If("you removed one function and added an unrelated one"))
	}
	return obstacle{}
}

// mayHaveMovedDownstream reports whether a named function is upstream in one program and downstream in the other, or whether
// the upstream side has lost any function while the downstream side has gained one.
func mayHaveMovedDownstream(from, to sides) bool {
	hasMoved := func(f function) bool { return f.name != "" && slices.Contains(to.downstream, f) }
	isSuspected := !to.areUnlike && hasMore(from.upstream, to.upstream) && hasMore(to.downstream, from.downstream)
	return isSuspected || slices.ContainsFunc(from.upstream, hasMoved)
}

// hasMore reports whether some kind of function occurs more often in list than in other.
func hasMore(list, other []function) bool {
	available := map[function]int{}
	for _, f := range other {
		f.name = ""
		available[f]++
	}
	return slices.ContainsFunc(list, func(f function) bool {
		f.name = ""
		available[f]--
		return available[f] < 0
	})
}

// nearestFunctions returns the functions around the passage, as far as the nearest table, aggregation or stream join. It
// omits those that feed no store or topic common to both plans.
func (p passage) nearestFunctions(other *manifest.Manifest) sides {
	computes := func(o *manifest.Operator) bool { return o.HasState() && !slices.Contains(p.operators, o) }
	upstream := p.SendersUntil(manifest.NamesOf(p.operators), computes)
	leading := leadingTo(p.Manifest, other)
	isUnused := func(o *manifest.Operator) bool { return !slices.Contains(leading, o) }
	return p.sidesOf(slices.DeleteFunc(append(upstream, p.reachedUntil(computes)...), isUnused))
}

// leadingTo returns the operators that feed a store or topic common to m and other.
func leadingTo(m, other *manifest.Manifest) []*manifest.Operator {
	shared := map[manifest.Place]bool{}
	for i := range other.Operators {
		shared[durablePlace(other, &other.Operators[i])] = true
	}
	return m.Reaching(m.Where(func(o *manifest.Operator) bool {
		return durablePlace(m, o) != manifest.NoPlace && shared[durablePlace(m, o)]
	})...)
}

// makesWait reports whether the operator is a repartition or a queue.
func makesWait(o *manifest.Operator) bool { return o.Role == prop.Repartition || o.OnlyHolds() }
