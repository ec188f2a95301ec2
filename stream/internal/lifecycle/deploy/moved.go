package deploy

import (
	"fmt"
	"maps"
	"reflect"
	"slices"

	"github.com/leatlog/leat/internal/plan/prop"
)

// A record waiting in a store, such as a Delay's, has passed the upstream operators but not the downstream ones. If a
// deploy moves an output from before the Delay to after it, the waiting records are written twice. If it moves the
// output the other way, they are never written.
//
// A drain doesn't empty such a store, so this file detects operators that change sides. Adding or removing an
// operator is safe: the change simply applies to the records that haven't reached that point yet.

// passage is a [Place] as one plan sees it, represented by the operators that release its waiting records. There can
// be several only if processors share a store of timers.
type passage struct {
	*Manifest
	operators []*ManifestOperator
}

// passageOf looks up a place in m. The place may come from another manifest. If m lacks it, the result has no
// operators.
func (m *Manifest) passageOf(p Place) passage {
	found := passage{Manifest: m}
	for i := range m.Operators {
		switch o := &m.Operators[i]; {
		case p.Store == nil && o.Role == prop.Repartition && m.topicOf(*o) == p.Topic, p.Store != nil && o.Store == p.Store.Name && o.Role != prop.Store:
			found.operators = append(found.operators, o)
		case p.Store != nil && o.Store == p.Store.Name:
			for j := range m.Operators {
				if processor := &m.Operators[j]; slices.Contains(processor.Inputs, o.Name) {
					found.operators = append(found.operators, processor)
				}
			}
		}
	}
	return found
}

// namesOf returns the names of some operators.
func namesOf(operators []*ManifestOperator) (names []string) {
	for _, o := range operators {
		names = append(names, o.Name)
	}
	return names
}

// inputs returns the input topics whose records can wait in the place.
func (p passage) inputs() []string { return p.feedOf(namesOf(p.operators)...).topics }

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
	for _, p := range c.old.Places() {
		isDrained := p.Drains() && !p.isPermanent() // recordsInFlight checks the places that a drain empties
		if isDrained || c.new.discardsRows(p.Store.Name) {
			continue
		}
		was, now := c.old.passageOf(p), c.new.passageOf(p)
		if was.operators == nil || now.operators == nil {
			continue
		}
		c.addedLookups(p, was, now)
		for _, check := range []func(was, now passage) (why, instead string){divertedInput, movedPlace, movedFunction} {
			if why, instead := check(was, now); why != "" {
				c.needsEmpty(p, now.operators[0].Name, why, instead)
				break
			}
		}
	}
}

// addedLookups warns if the deploy adds a table lookup downstream of waiting records. Suppose that a record from
// 12:00 waits in a Delay, and the deploy happens at 12:40. The table no longer has the row from 12:00, so the record
// joins against a newer row. The deploy is still allowed, because only records that are already waiting are affected,
// and some stores never become empty.
func (c *comparison) addedLookups(p Place, was, now passage) {
	previous := was.tablesLookedUp()
	for _, table := range now.tablesLookedUp() {
		kept := find(c.old.Stores, table)
		if kept != nil && !kept.isVersioned() && !slices.Contains(previous, table) {
			what := fmt.Sprintf("records that are already waiting in %v may join against newer rows of store %q, because that lookup is new", p, table)
			c.add(New, now.operators[0].Name, "", what, "")
		}
	}
}

// tablesLookedUp returns the stores that are looked up downstream of the passage. A copy counts as its original.
func (p passage) tablesLookedUp() (tables []string) {
	for _, first := range p.operators {
		for _, o := range p.behind(first.Name) {
			tables = append(tables, p.feedOf(o.Inputs[len(o.senders()):]...).tables...)
		}
	}
	for _, o := range p.Operators {
		for i := range tables {
			if o.CopyOf != "" && o.Store == tables[i] {
				tables[i] = o.CopyOf
			}
		}
	}
	slices.Sort(tables)
	return slices.Compact(tables)
}

// needsEmpty adds a difference that is safe only if no records are waiting in p. instead suggests an alternative to
// emptying p.
func (c *comparison) needsEmpty(p Place, operator, why, instead string) {
	c.found = append(c.found, Difference{
		Class: Safe, Operator: operator, Topics: []string{p.Topic}, forgetsWaiting: true, instead: obstacle{}.unless(instead).choices(),
		What: fmt.Sprintf("%v must be empty, because %s", p, why), Do: mustFinishWaiting,
	})
}

// divertedInput detects an input topic that used to feed the place, and is now routed elsewhere.
func divertedInput(was, now passage) (why, instead string) {
	for _, topic := range was.inputs() {
		if !now.aggregates() && !slices.Contains(now.inputs(), topic) && lacks(was.placesFedBy(topic), now.placesFedBy(topic)) {
			return fmt.Sprintf("the records of topic %s now take a different route, which the waiting records would miss", topic),
				"keep the previous route until the waiting records have been processed"
		}
	}
	return "", ""
}

const keepOrder = "keep the order of the operators"

// placesFedBy returns the stores and topics that the records of an input topic reach.
func (m *Manifest) placesFedBy(topic string) (places []string) {
	for _, source := range m.Operators {
		if source.Role == prop.Source && source.Topic == topic {
			places = append(places, m.placesBehind(source.Name)...)
		}
	}
	return places
}

// placesBehind returns the stores and topics that belong to an operator or to any operator downstream of it.
func (m *Manifest) placesBehind(operator string) (places []string) {
	for _, o := range m.behind(operator) {
		for _, name := range append([]string{o.Name}, o.Inputs...) { // a processor has its stores among its inputs
			own := find(m.Operators, name)
			belongsToOperator := own != nil && (own == o || own.Role == prop.Store)
			if belongsToOperator && m.durablePlace(own) != "" {
				places = append(places, m.durablePlace(own))
			}
		}
	}
	return places
}

// durablePlace identifies an operator's store, output or repartition topic, or returns "" if it has none.
func (m *Manifest) durablePlace(o *ManifestOperator) string {
	if o.Role == prop.Repartition {
		return "topic " + m.topicOf(*o)
	}
	return m.place(o)
}

// movedPlace detects a store, output or repartition that has moved to the other side of a passage. It counts the
// paths through the passage and the paths around it. Adding or removing a branch changes only one count, while a move
// changes both.
func movedPlace(was, now passage) (why, instead string) {
	return movedPlaceAmong(was, now, func(string) bool { return true })
}

func movedPlaceAmong(was, now passage, matters func(place string) bool) (why, instead string) {
	before, after := was.paths(was.inputs()), now.paths(was.inputs())
	for _, place := range slices.Sorted(maps.Keys(after)) {
		switch a, b := before[place], after[place]; {
		case !matters(place):
		case b.through > a.through && b.around < a.around:
			return place + " has moved and would see the waiting records twice", keepOrder
		case b.through < a.through && b.around > a.around:
			return place + " has moved and would miss the waiting records", keepOrder
		}
	}
	return "", ""
}

// pathCount counts the paths to an operator that lead through a passage, and those that bypass it.
type pathCount struct{ through, around int }

func (a pathCount) plus(b pathCount) pathCount {
	return pathCount{a.through + b.through, a.around + b.around}
}

// paths counts the paths from the given input topics to every store and topic outside the passage.
func (p passage) paths(topics []string) map[string]pathCount {
	known := map[string]pathCount{}
	var pathsTo func(o *ManifestOperator) pathCount
	pathsTo = func(o *ManifestOperator) pathCount {
		n, ok := known[o.Name]
		if ok {
			return n
		}
		known[o.Name] = n // mark as visited, in case a manifest read from a file has a cycle
		if o.Role == prop.Source && slices.Contains(topics, o.Topic) {
			n.around = 1
		}
		for _, name := range slices.Concat(p.writersOf(o)...) {
			if sender := find(p.Operators, name); sender != nil {
				n = n.plus(pathsTo(sender))
			}
		}
		if slices.Contains(p.operators, o) {
			n = pathCount{through: n.through + n.around}
		}
		known[o.Name] = n
		return n
	}
	byPlace := map[string]pathCount{}
	for i := range p.Operators {
		if o := &p.Operators[i]; p.durablePlace(o) != "" && !slices.Contains(p.operators, o) {
			byPlace[p.durablePlace(o)] = byPlace[p.durablePlace(o)].plus(pathsTo(o))
		}
	}
	return byPlace
}

// movedFunction detects a stateless operator that has moved to the other side of a passage.
//
// Names aren't enough to tell, because most such operators have default names that change when they move. So if one
// side loses an operator and the other gains one, that counts as a possible move. Aggregations are exempt, because
// their two sides carry different records.
func movedFunction(was, now passage) (why, instead string) {
	for _, move := range moves(was.functions(now.Manifest), now.functions(was.Manifest)) {
		for _, f := range move.from.was {
			if slices.Contains(move.to.now, f) && !slices.Contains(move.from.now, f) && !slices.Contains(move.to.was, f) {
				return fmt.Sprintf("operator %q has moved and would %s", f.name, move.outcome), keepOrder
			}
		}
		if move.isSuspected() && !now.aggregates() {
			return fmt.Sprintf("one side of it has lost a %s and the other has gained a %s, which would %s if it is the same operator",
				move.lost()[0].KindLabel, move.gained()[0].KindLabel, move.outcome), "if the two changes are unrelated, deploy them one after the other"
		}
	}
	return "", ""
}

// function is an operator without a store of its own.
type function struct {
	name, KindLabel string
	// identity tells apart functions of one kind, for example by the stores that they look up. It may be empty.
	identity string
}

// sides lists the functions on both sides of a place that keeps records, such as a topic, a queue or a table.
type sides struct{ upstream, downstream []function }

// side lists the functions on one side of such a place, before and after a deploy.
type side struct{ was, now []function }

// move is one direction in which a deploy can move a function across such a place.
type move struct {
	from, to side
	// outcome says what a function that has moved would do to the records that wait in the place.
	outcome string
}

// moves returns the move downstream and the move upstream.
func moves(was, now sides) []move {
	upstream := side{was.upstream, now.upstream}
	downstream := side{was.downstream, now.downstream}
	return []move{{upstream, downstream, "see the waiting records twice"}, {downstream, upstream, "miss the waiting records"}}
}

func (m move) lost() []function   { return without(m.from.was, m.from.now) }
func (m move) gained() []function { return without(m.to.now, m.to.was) }

// isSuspected reports whether one side has lost a function and the other has gained one. Leat can't see inside functions,
// so it has to assume that they are the same.
func (m move) isSuspected() bool { return len(m.lost()) > 0 && len(m.gained()) > 0 }

// without returns the functions in list that have no counterpart in other. It ignores names, because a default name
// can change when another operator is added.
func without(list, other []function) []function {
	list = slices.Clone(list)
	for _, f := range other {
		if i := slices.IndexFunc(list, func(g function) bool { return g.KindLabel == f.KindLabel && g.identity == f.identity }); i >= 0 {
			list = slices.Delete(list, i, i+1)
		}
	}
	return list
}

// functions returns the stateless operators upstream and downstream of the passage, as far as the nearest table,
// aggregation or stream join. It omits Peek, and operators that feed no store or topic common to both plans.
func (p passage) functions(other *Manifest) (s sides) {
	computes := func(o *ManifestOperator) bool {
		return o.Store != "" && !o.onlyHolds() && !slices.Contains(p.operators, o)
	}
	leading := p.leadingTo(other)
	describe := func(operators []*ManifestOperator) (list []function) {
		for _, o := range operators {
			if o.isFunction() && !slices.Contains(p.operators, o) && slices.Contains(leading, o) {
				tables := p.feedOf(o.Inputs[len(o.senders()):]...).tables
				list = append(list, function{name: o.Name, KindLabel: o.KindLabel, identity: fmt.Sprint(tables)})
			}
		}
		return list
	}
	for _, o := range p.operators {
		s.downstream = append(s.downstream, describe(p.reached(o.Name, computes))...)
	}
	s.upstream = describe(p.walk(namesOf(p.operators), func(o *ManifestOperator) []string {
		if computes(o) {
			return nil
		}
		return o.senders()
	}))
	return s
}

// leadingTo returns the operators that feed a store or topic common to m and other.
func (m *Manifest) leadingTo(other *Manifest) []*ManifestOperator {
	shared := map[string]bool{}
	for i := range other.Operators {
		shared[other.durablePlace(&other.Operators[i])] = true
	}
	var writers []string
	for i := range m.Operators {
		if o := &m.Operators[i]; m.durablePlace(o) != "" && shared[m.durablePlace(o)] {
			writers = append(writers, slices.Concat(m.writersOf(o)...)...)
		}
	}
	return m.walk(writers, (*ManifestOperator).senders)
}

// onlyHolds reports whether the operator's store merely buffers records or updates to be emitted later.
func (o *ManifestOperator) onlyHolds() bool {
	return o.State == prop.Queue || o.Holds == prop.HoldsUpdates
}
