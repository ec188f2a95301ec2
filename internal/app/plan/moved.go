package plan

import (
	"fmt"
	"maps"
	"slices"

	"github.com/leatlog/leat/internal/app/prop"
)

// A record that waits in a repartition topic has passed the operators in front of it, and has yet to pass those behind it. Suppose that a
// deploy moves an output from in front of the topic to behind it. The waiting records are then written a second time. If it moves the
// output the other way, they are never written. The same is true of a filter, an aggregation, and a store in which records wait.
//
// So a place must be empty if an operator changes sides. Adding or removing an operator needs no such care: that applies to the
// records which have not passed it yet.

// movedOperators finds the places of both plans across which an operator has moved.
func (c *comparison) movedOperators() {
	for _, p := range c.old.Places() {
		was, now := c.old.operatorAt(p), c.new.operatorAt(p)
		if was == nil || now == nil {
			continue
		}
		before, after := c.old.sidesOf(was), c.new.sidesOf(now)
		for _, what := range slices.Sorted(maps.Keys(after)) {
			a, b, outcome := before[what], after[what], "miss its records"
			if b.behind > a.behind && b.elsewhere < a.elsewhere {
				outcome = "get its records twice"
			} else if b.behind >= a.behind || b.elsewhere <= a.elsewhere {
				continue
			}
			c.needsEmpty(p, now.Name, fmt.Sprintf("%s has moved and would %s", what, outcome), "keep the order of the operators")
			break
		}
	}
}

// needsEmpty adds a difference that is safe only if no record waits in a place. instead is the way out without a drain.
func (c *comparison) needsEmpty(p Place, operator, why, instead string) {
	c.found = append(c.found, Difference{
		Class: Safe, Operator: operator, Topics: []string{p.Topic}, forgetsWaiting: true, instead: instead,
		What: fmt.Sprintf("%v must be empty, because %s", p, why), Do: "the app starts only if it was stopped and no record waits there",
	})
}

// operatorAt returns the operator that passes on the records of a place, or nil. The place can be from another plan.
func (m *Manifest) operatorAt(p Place) *ManifestOperator {
	for i := range m.Operators {
		if o := &m.Operators[i]; p.Store != nil && o.Store == p.Store.Name || p.Store == nil && o.Role == prop.Repartition && m.topicOf(*o) == p.Topic {
			return o
		}
	}
	return nil
}

// sides counts how often something gets the records of a place after they have waited there, and how often without that.
type sides struct{ behind, elsewhere int }

// sidesOf returns the sides of everything that gets the same input as the operator of a place, by a description that lasts from plan to plan.
func (m *Manifest) sidesOf(waiting *ManifestOperator) map[string]sides {
	found := map[string]sides{}
	count := func(what string, s sides) {
		found[what] = sides{found[what].behind + s.behind, found[what].elsewhere + s.elsewhere}
	}
	paths := m.pathsAround(waiting)
	for i := range m.Operators {
		if o := &m.Operators[i]; o != waiting && m.durablePlace(o) != "" {
			count(m.durablePlace(o), paths(o))
		}
	}
	if waiting.Store != "" && waiting.State != prop.Queue {
		return found // it emits other records than it gets, so no function can move across it
	}
	// An operator without a store often has no name of its own, and gets another one when it moves. So its kind counts too.
	endsStream := func(o *ManifestOperator) bool { return o.Store != "" && o.State != prop.Queue }
	inFront := m.walk([]string{waiting.Name}, func(o *ManifestOperator) []string {
		if endsStream(o) {
			return nil
		}
		return o.senders()
	})
	for side, operators := range map[sides][]*ManifestOperator{{behind: 1}: m.reached(waiting.Name, endsStream), {elsewhere: 1}: inFront} {
		for _, o := range operators {
			if m.durablePlace(o) == "" && (o.Role == prop.Step || o.Role == prop.Grouping) {
				count(fmt.Sprintf("operator %q", o.Name), side)
				count("some operator of the kind "+o.KindLabel, side)
			}
		}
	}
	return found
}

// durablePlace is [Manifest.place], but also names repartition topics.
func (m *Manifest) durablePlace(o *ManifestOperator) string {
	if o.Role == prop.Repartition {
		return "topic " + m.topicOf(*o)
	}
	return m.place(o)
}

// pathsAround returns a function that counts the paths from the input topics of one operator to another: those through the first one,
// and the others. A branch that is only added to an output, or only removed, changes one of the two numbers. A move changes both.
func (m *Manifest) pathsAround(waiting *ManifestOperator) func(*ManifestOperator) sides {
	topics, known := m.feedOf(waiting.Name).topics, map[string]sides{}
	var paths func(o *ManifestOperator) sides
	paths = func(o *ManifestOperator) sides {
		s, ok := known[o.Name]
		if ok {
			return s
		}
		known[o.Name] = s // a manifest from a file could have a cycle
		if o.Role == prop.Source && slices.Contains(topics, o.Topic) {
			s.elsewhere = 1
		}
		for _, name := range slices.Concat(m.writersOf(o)...) {
			if sender := find(m.Operators, name); sender != nil {
				from := paths(sender)
				s = sides{s.behind + from.behind, s.elsewhere + from.elsewhere}
			}
		}
		if o == waiting {
			s = sides{behind: s.behind + s.elsewhere}
		}
		known[o.Name] = s
		return s
	}
	return paths
}

// placesBehind returns a line for each place and each store or topic behind it, for [Manifest.Structure].
func (m *Manifest) placesBehind() (lines []string) {
	for _, p := range m.Places() {
		if waiting := m.operatorAt(p); waiting != nil {
			for _, o := range m.behind(waiting.Name) {
				if later := m.durablePlace(o); later != "" {
					lines = append(lines, fmt.Sprint(p, " before ", later))
				}
			}
		}
	}
	return lines
}

// newCopies finds the places in front of a lookup whose table is a new copy of an old one. The copy begins with the rows that the
// table has now. Records that have waited on their way to the lookup are older, and would get rows from their future.
func (c *comparison) newCopies() {
	for i := range c.new.Operators {
		table := &c.new.Operators[i]
		if table.CopyOf == "" || !c.new.isAdded(table, c.old) || find(c.old.Stores, table.CopyOf) == nil {
			continue
		}
		var senders []string
		for _, rows := range c.new.behind(table.Name) {
			for _, o := range c.new.Operators {
				if slices.Contains(o.Inputs[len(o.senders()):], rows.Name) {
					senders = append(senders, o.senders()...)
				}
			}
		}
		inFront := c.new.walk(senders, (*ManifestOperator).senders)
		for _, p := range c.old.Places() {
			if p.Drains() && slices.Contains(inFront, c.new.operatorAt(p)) {
				c.needsEmpty(p, table.Name, fmt.Sprintf("a new lookup would give its records the rows that store %q has now", table.CopyOf),
					"set Config.AcceptIncompatiblePlan if these rows will do")
			}
		}
	}
}
