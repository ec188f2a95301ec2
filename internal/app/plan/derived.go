package plan

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"

	"github.com/leatlog/leat/internal/app/prop"
)

// Some stores are derived from the rows of others. A count of customers by city, for example, has three: the table of customers, the city
// for which each customer has been counted, and the counts. They are right only together.
//
// If the table begins empty and the counts stay, these include customers that no longer exist. If the counts begin empty and the cities stay,
// the counts get only the moves, and become negative. So a store that starts over takes two kinds of others with it: those that are derived
// from it, and those in front of it that emit only changes. A plain table in front of it can stay, because a backfill passes its rows on again.

// keepsRows reports whether the store of an operator has something for each row of a table.
func (o *ManifestOperator) keepsRows() bool {
	return o.hasRows() && !o.Final() || o.Emits == prop.Changes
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
					together, grown = append(together, o), true
				case has && from.Emits == prop.Changes:
					together, grown = append(together, from), true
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
	Retirement
}

func (o RetiredOutput) name() string { return o.Place }

// retireOutputs sets RetiredOutputs.
func (m *Manifest) retireOutputs(old *Manifest, commits Commits) {
	all := slices.Clone(old.RetiredOutputs)
	for i := range old.Operators {
		if o := &old.Operators[i]; o.Role == prop.Sink && find(all, old.place(o)) == nil {
			before := old.topicsBefore(o)
			all = append(all, RetiredOutput{old.place(o), Retirement{before, commits.sum(before)}})
		}
	}
	m.RetiredOutputs = slices.DeleteFunc(all, func(retired RetiredOutput) bool {
		return slices.ContainsFunc(m.Operators, func(o ManifestOperator) bool { return m.place(&o) == retired.Place })
	})
}

// staleOutputs refuses an output that is to get all rows of a table, although it has some from an earlier plan. Either the output is back
// and has missed updates, or its table starts over. A backfill brings the rows that the table has now, but nothing would delete the others.
func (c *comparison) staleOutputs() {
	for i := range c.new.Operators {
		o := &c.new.Operators[i]
		if o.Role != prop.Sink || c.backfilledFrom(o.Name) == nil {
			continue
		}
		topic, d := c.new.topicOf(*o), Difference{Class: Incompatible, Operator: o.Name}
		isSink := find(c.new.Repartitions, topic) != nil
		switch was := find(c.old.RetiredOutputs, c.new.place(o)); {
		case was != nil && c.isBehindNewStore(o):
			d.What = "its output is back, and gets all rows of a table that starts over"
		case was != nil:
			d.What, d.retired = "its output is back, and gets all rows of its table again"+missedRecords, &was.Retirement
		case c.new.isAdded(o, c.old), isSink && find(c.old.Repartitions, topic) == nil:
			continue
		default:
			d.What = "its output gets all rows of a table that starts over"
		}
		if d.Do = "empty the target and delete topic " + topic; !isSink {
			d.Do = fmt.Sprintf("delete topic %s and create it again", topic)
			d.leftovers = []Place{{o.Name, topic, &ManifestStore{}}} // as in a changelog, all of its records count
		}
		d.Do = fmt.Sprintf("it can have rows that the table lacks now: %s; or set Config.AcceptIncompatiblePlan to keep these rows", d.Do)
		c.found = append(c.found, d)
	}
}

func (c *comparison) isBehindNewStore(o *ManifestOperator) bool {
	return slices.ContainsFunc(c.new.walk(o.senders(), (*ManifestOperator).senders), func(before *ManifestOperator) bool {
		return before.Store != "" && c.new.isAdded(before, c.old)
	})
}

// needAllOf returns the new stores behind a source whose rows depend on records of any age.
func (c *comparison) needAllOf(source string) (stores []string) {
	for _, o := range c.new.reached(source, func(o *ManifestOperator) bool { return o.hasRows() }) { // a table passes its rows on
		if o.Store != "" && (o.Past == prop.LatestRow || o.Past == prop.AllPast) && o.State != prop.Queue && c.new.isAdded(o, c.old) {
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
	if d.input == "" || !slices.ContainsFunc(commits[d.input], func(c Commit) bool { return c.Metadata.Commits > 0 && c.Offset > 0 }) {
		return
	}
	if d.What += ", from where an earlier plan has stopped"; d.fills == nil {
		return
	}
	d.Class, d.What = Incompatible, fmt.Sprintf("%s, so the new %s would lack its earlier records", d.What, listOf("store", d.fills))
	d.Do = fmt.Sprintf("stop the app and run `leat group reset-offsets %s --topic %s --to start`, after which outputs get the results of these records again; "+
		"or set Config.AcceptIncompatiblePlan to continue without them", app, d.input)
}

// NeedsCommits reports whether [Difference.Resumes] or [Difference.Rereads] can change the difference.
func (d Difference) NeedsCommits() bool { return d.retired != nil || d.input != "" }
