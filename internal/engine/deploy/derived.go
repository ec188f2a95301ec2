package deploy

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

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

// derivedFrom returns the operators from whose stores an operator's store is derived directly.
func (m *Manifest) derivedFrom(o *ManifestOperator) []*ManifestOperator {
	if !o.keepsRows() {
		return nil
	}
	upstream := m.walk(o.senders(), func(in *ManifestOperator) []string {
		forwardsRows := in.Role == prop.Repartition || in.Role == prop.Grouping || (in.passesRows() && in.Emits != prop.Updates)
		if in.keepsRows() || !forwardsRows {
			return nil
		}
		return in.senders()
	})
	return slices.DeleteFunc(upstream, func(in *ManifestOperator) bool { return !in.keepsRows() })
}

// beginTogether returns an operator, followed by those whose stores must start over with its own.
func (m *Manifest) beginTogether(first *ManifestOperator) []*ManifestOperator {
	return m.walk([]string{first.Name}, func(o *ManifestOperator) (partners []string) {
		for _, from := range m.derivedFrom(o) {
			if from.Emits == prop.Changes {
				partners = append(partners, from.Name)
			}
		}
		for _, later := range m.storeOperators() {
			isCopy := o.Store != "" && later.CopyOf == o.Store
			if isCopy || slices.Contains(m.derivedFrom(later), o) {
				partners = append(partners, later.Name)
			}
		}
		return partners
	})
}

// Leftovers returns the places because of which a difference is incompatible, if it does not matter while they have no records. The
// records of a repartition topic count only until they are read.
func (d *Difference) Leftovers() []Place { return d.leftovers }

// RetiredOutput is a topic or a sink to which an earlier plan has written.
type RetiredOutput struct {
	// Place is that of a [Start].
	Place string `json:"place"`
	// Table is set if the output received a table's rows. Store names the table's store if there was only one.
	Table bool   `json:"table,omitempty"`
	Store string `json:"store,omitempty"`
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
				Store:      old.soleTable(old.place(o)),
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
		isNew := func(table *ManifestOperator) bool { return !c.existed(table) }
		isSink := find(c.new.Repartitions, topic) != nil
		hasTopic := cmp.Or(find(c.old.Repartitions, topic), find(c.old.RetiredRepartitions, topic)) != nil
		isRebuilt := slices.ContainsFunc(c.backfilledFrom(o.Name), func(store string) bool { return c.new.isRebuilt(store) })
		switch was := find(c.old.RetiredOutputs, place); {
		case c.new.previousTable(place, c.old) != nil: // a correction deletes the rows
			continue
		case was != nil && (isRebuilt || len(c.new.addedBefore(o, c.old)) > 0):
			d.What = "this output was re-added, and will receive every row of a table that starts over"
		case was != nil:
			d.What = "this output was re-added, and will receive every row of its table" + missedRecords
			d.retired = &was.Retirement
		case !c.old.hasPlace(place), isSink && !hasTopic:
			continue
		case lacks(c.new.tablesIn(place), c.old.tablesIn(place)):
			d.What = fmt.Sprintf("its output had the rows of %s, and now gets all of %s",
				strings.Join(c.old.tablesIn(place), " and "), cmp.Or(strings.Join(c.new.tablesIn(place), " and "), "another table"))
		case !slices.ContainsFunc(c.new.addedBefore(o, c.old), isNew): // it gets a further table
			continue
		default:
			d.What = "its output gets all rows of a table that starts over"
		}
		d.Do = "the output can have rows that the table lacks now: " + newOutputAdvice
		if !isSink {
			d.leftovers = []Place{{o.Name, topic, &ManifestStore{}}} // as in a changelog, all of its records count
		}
		c.found = append(c.found, d)
	}
}

const newOutputAdvice = "write the table to a new topic, or to a sink with a new name and an empty target"

const missedRecords = ", but has missed the records since then"

// Resumes accepts an output that is back, if the app has processed no record for it since it was removed. The app must
// not be running.
func (d *Difference) Resumes(commits Commits) {
	if d.retired != nil && !d.retired.isOutdated(commits) {
		d.Class = New
		d.What = strings.TrimSuffix(d.What, missedRecords)
		d.Do = ""
		d.leftovers = nil
	}
}

// NeedsCommits reports whether [Difference.Resumes] applies.
func (d Difference) NeedsCommits() bool { return d.retired != nil }
