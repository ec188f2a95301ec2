package deploy

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/leatlog/leat/internal/engine/checkpoint"
	"github.com/leatlog/leat/internal/engine/prop"
)

// Some stores are derived from the rows of others. A count of customers by city, for example, has three: the table of customers, the city
// for which each customer has been counted, and the counts. They are right only together.
//
// If the table begins empty and the counts stay, these include customers that no longer exist. If the counts begin empty and the cities stay,
// the counts get only the moves, and become negative. So a store that starts over takes two kinds of others with it: those that are derived
// from it, and those in front of it that emit only changes. A plain table in front of it can stay, because a backfill passes its rows on again.

// keepsRows reports whether the store of an operator has something for each row of a table.
func (o *ManifestOperator) keepsRows() bool {
	return (o.hasRows() && !o.Final()) || o.Emits == prop.Changes
}

// derivedFrom returns the operators from whose stores that of one is derived directly, and the repartitions on the way from each.
func (m *Manifest) derivedFrom(o *ManifestOperator) (from map[*ManifestOperator][]string) {
	from = map[*ManifestOperator][]string{}
	var visit func(name string, topics []string)
	visit = func(name string, topics []string) {
		switch in := find(m.Operators, name); {
		case in == nil:
		case in.keepsRows():
			from[in] = append(from[in], topics...)
		case in.Role == prop.Repartition:
			topics = append(slices.Clip(topics), m.topicOf(*in))
			fallthrough
		case in.Role == prop.Grouping, in.passesRows() && in.Emits != prop.Updates:
			for _, sender := range in.senders() {
				visit(sender, topics)
			}
		}
	}
	for _, sender := range o.senders() {
		if o.keepsRows() {
			visit(sender, nil)
		}
	}
	return from
}

// beginTogether returns an operator and those whose stores must start over with its own, and the repartition topics between them.
func (m *Manifest) beginTogether(first *ManifestOperator) (together []*ManifestOperator, topics []string) {
	together = []*ManifestOperator{first}
	for grown := true; grown; {
		grown, topics = false, nil
		for i := range m.Operators {
			o := &m.Operators[i]
			for from, between := range m.derivedFrom(o) {
				switch has, hasFrom := slices.Contains(together, o), slices.Contains(together, from); {
				case has && hasFrom:
					topics = append(topics, between...)
				case hasFrom:
					together = append(together, o)
					grown = true
				case has && from.Emits == prop.Changes:
					together = append(together, from)
					grown = true
				}
			}
		}
	}
	return together, topics
}

// leftovers returns what earlier plans have left of an operator of the new plan, and of those that begin together with it.
func (c *comparison) leftovers(operator string) (places []Place) {
	first := find(c.new.Operators, operator)
	if first == nil {
		return nil
	}
	together, topics := c.new.beginTogether(first)
	for _, now := range c.new.Stores {
		was := cmp.Or(find(c.old.Stores, now.Name), find(c.old.RetiredStores, now.Name))
		if was != nil && was.Changelog != "" && !was.Permanent && slices.Contains(together, find(c.new.Operators, now.Operator)) {
			places = append(places, Place{now.Operator, was.Changelog, was})
		}
	}
	for _, was := range slices.Concat(c.old.Repartitions, c.old.RetiredRepartitions) {
		if slices.Contains(topics, was.Topic) {
			places = append(places, Place{Operator: was.Operator, Topic: was.Topic})
		}
	}
	return places
}

// toDelete returns the topics to delete so that a store starts over.
func (c *comparison) toDelete(was, now *ManifestStore) []string {
	topics := []string{was.Changelog}
	for _, p := range c.leftovers(now.Operator) {
		if p.Topic != was.Changelog {
			topics = append(topics, p.Topic)
		}
	}
	return topics
}

// mixedStores refuses new stores that would run beside the leftovers of those with which they must begin.
func (c *comparison) mixedStores() {
	var named []string // topics whose deletion is advised already
	for _, now := range c.new.Stores {
		o := find(c.new.Operators, now.Operator)
		if o == nil || o.Store != now.Name || !o.keepsRows() || now.Permanent || !c.new.isAdded(o, c.old) {
			continue
		}
		left := c.leftovers(o.Name)
		topics := TopicsOf(left)
		if !slices.ContainsFunc(topics, func(topic string) bool { return !slices.Contains(named, topic) }) {
			continue
		}
		do := fmt.Sprintf("stop the app and delete %s, so that they all begin together", listOf("topic", topics))
		for from := range c.new.derivedFrom(o) {
			if from.Emits == prop.Changes && !c.new.isAdded(from, c.old) && find(c.old.Operators, o.Name) == nil {
				do = "put it behind a GroupBy of its own, with a new name; or " + do
				break
			}
		}
		named = append(named, topics...)
		c.found = append(c.found, Difference{
			Class: Incompatible, Operator: o.Name, Do: do, leftovers: left, final: true,
			What: fmt.Sprintf("store %q is new, but it and %s are computed from each other, and would not fit together", now.Name, describe(left)),
		})
	}
}

// describe lists the stores among some places, or else their topics.
func describe(places []Place) string {
	var stores []string
	for _, p := range places {
		if p.Store != nil {
			stores = append(stores, strconv.Quote(p.Store.Name))
		}
	}
	if stores == nil {
		return "the records in " + listOf("topic", TopicsOf(places))
	}
	return listOf("store", stores)
}

// Leftovers returns the places because of which a difference is incompatible, if it does not matter while they have no records. The
// records of a repartition topic count only until they are read.
func (d *Difference) Leftovers() []Place { return d.leftovers }

// RetiredOutput is a topic or a sink to which an earlier plan has written.
type RetiredOutput struct {
	// Place is that of a [Start].
	Place string `json:"place"`
	// Table is set if the output received a table's rows.
	Table bool `json:"table,omitempty"`
	Retirement
}

func (o RetiredOutput) name() string { return o.Place }

// retireOutputs sets RetiredOutputs.
func (m *Manifest) retireOutputs(old *Manifest, commits Commits) {
	all := slices.Clone(old.RetiredOutputs)
	for i := range old.Operators {
		if o := &old.Operators[i]; o.Role == prop.Sink && find(all, old.place(o)) == nil {
			before := old.topicsBefore(o)
			all = append(all, RetiredOutput{
				Place:      old.place(o),
				Table:      len(old.tablesBefore(old.place(o))) > 0,
				Retirement: Retirement{Topics: before, Sum: commits.sum(before)},
			})
		}
	}
	m.RetiredOutputs = slices.DeleteFunc(all, func(retired RetiredOutput) bool { return m.hasPlace(retired.Place) })
}

// Replace notes the outputs of a later plan in the manifest of a savepoint that takes its place. They keep what they have got meanwhile.
func (m *Manifest) Replace(later *Manifest) {
	m.Renewed = PastSinks(m, nil).Union(PastSinks(later, nil))
	saved := m.RetiredOutputs
	m.retireOutputs(later, nil)
	for i := range m.RetiredOutputs {
		m.RetiredOutputs[i].Retirement = Retirement{Sum: 1} // no offsets have this sum
	}
	for _, o := range saved {
		if find(m.RetiredOutputs, o.Place) == nil {
			m.RetiredOutputs = append(m.RetiredOutputs, o)
		}
	}
}

// TableOutputs returns those results of [Manifest.Outputs] that get the rows of a table.
func (m *Manifest) TableOutputs() (outputs []string) {
	for i := range m.Operators {
		switch o := &m.Operators[i]; {
		case o.Role != prop.Sink || m.tablesIn(m.place(o)) == nil:
		case find(m.Repartitions, m.topicOf(*o)) != nil:
			outputs = append(outputs, "sink "+o.Name)
		default:
			outputs = append(outputs, m.place(o))
		}
	}
	return outputs
}

// staleOutputs refuses an output that is to get all rows of a table, although it has some from an earlier plan. The output is back and
// has missed updates, or had another table, or its table starts over. A backfill brings the rows that the table has now, but nothing would delete the others.
func (c *comparison) staleOutputs() {
	for i := range c.new.Operators {
		o := &c.new.Operators[i]
		if o.Role != prop.Sink || c.backfilledFrom(o.Name) == nil {
			continue
		}
		topic := c.new.topicOf(*o)
		d := Difference{Class: Incompatible, Operator: o.Name}
		place := c.new.place(o)
		isSink := find(c.new.Repartitions, topic) != nil
		hasTopic := cmp.Or(find(c.old.Repartitions, topic), find(c.old.RetiredRepartitions, topic)) != nil
		isRebuilt := slices.ContainsFunc(c.backfilledFrom(o.Name), func(store string) bool { return c.new.isRebuilt(store, c.old) })
		switch was := find(c.old.RetiredOutputs, place); {
		case was != nil && (isRebuilt || len(c.new.addedBefore(o, c.old)) > 0):
			d.What = "its output is back, and gets all rows of a table that starts over"
		case was != nil:
			d.What = "its output is back, and gets all rows of its table again" + missedRecords
			d.retired = &was.Retirement
		case !c.old.hasPlace(place), isSink && !hasTopic:
			continue
		case lacks(c.new.tablesIn(place), c.old.tablesIn(place)):
			d.What = fmt.Sprintf("its output had the rows of %s, and now gets all of %s",
				strings.Join(c.old.tablesIn(place), " and "), cmp.Or(strings.Join(c.new.tablesIn(place), " and "), "another table"))
		case len(c.new.addedBefore(o, c.old)) == 0: // it gets a further table
			continue
		default:
			d.What = "its output gets all rows of a table that starts over"
		}
		const orKeep = "; or set Config.AcceptIncompatiblePlan to keep these rows"
		d.Do = "it can have rows that the table lacks now: "
		switch {
		case !isSink:
			d.Do += fmt.Sprintf("delete topic %s and create it again", topic) + orKeep
			d.leftovers = []Place{{o.Name, topic, &ManifestStore{}}} // as in a changelog, all of its records count
		case hasTopic:
			d.Do += "empty the target and delete topic " + topic + orKeep
		default: // a restore has deleted it
			d.Do += "empty the target, and start once with Config.AcceptIncompatiblePlan"
		}
		c.found = append(c.found, d)
	}
}

// needAllOf returns the new stores downstream of a source whose rows depend on records of any age.
func (c *comparison) needAllOf(source string) (stores []string) {
	for _, o := range c.new.reached(source, func(o *ManifestOperator) bool { return o.hasRows() }) { // a table passes its rows on
		needsFullHistory := (o.Past == prop.LatestRow || o.Past == prop.AllPast) && o.State != prop.Queue
		if o.Store != "" && needsFullHistory && c.new.isAdded(o, c.old) {
			if s := find(c.new.Stores, o.Store); s != nil && !s.Permanent {
				stores = append(stores, strconv.Quote(o.Store))
			}
		}
	}
	return stores
}

// Rereads refuses an input that an earlier plan has read, if it is now to fill new stores. The group still has its offsets, so the stores
// would lack all records before them.
func (d *Difference) Rereads(app string, commits Commits) {
	if d.input == "" || !slices.ContainsFunc(commits[d.input], func(c checkpoint.Commit) bool { return c.Checkpoint.Task.Commits > 0 && c.Offset > 0 }) {
		return
	}
	d.What += ", from where an earlier plan has stopped"
	if d.fills == nil {
		return
	}
	d.Class = Incompatible
	d.What = fmt.Sprintf("%s, so the new %s would lack its earlier records", d.What, listOf("store", d.fills))
	d.Do = fmt.Sprintf("stop the app and run `leat group reset-offsets %s --topic %s --to start`, after which outputs get the results of these records again; "+
		"or set Config.AcceptIncompatiblePlan to continue without them", app, d.input)
}

// NeedsCommits reports whether [Difference.Resumes], [Difference.Rereads] or [Difference.MissesNothing] applies.
func (d Difference) NeedsCommits() bool { return d.missesPast || d.retired != nil || d.input != "" }
