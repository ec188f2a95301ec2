package deploy

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/manifest"
)

// This file records which records were in flight at a deploy, so that tasks can keep them from the rebuilt stores.
//
// Suppose that generation 3 rebuilds a sum while offsets 80 to 99 wait in its repartition topic. The manifest then says
// that the records below 100 precede generation 3, and that the sum was rebuilt in generation 3. A store skips a record
// if it was rebuilt in the record's generation or a later one. That stays true however many deploys follow before the
// records are processed.

// PlacesToNote returns the topics for which the caller must call [Comparison.NoteInFlight] if records wait in them.
func (c *Comparison) PlacesToNote() (places []manifest.WaitingPlace) {
	if c.Running == nil {
		return nil
	}
	for _, t := range slices.Concat(c.Running.Repartitions, c.Running.RetiredRepartitions) {
		if _, found := c.inFlight[t.Topic]; found || c.feedsRetiredStore(t.Topic) {
			places = append(places, manifest.WaitingPlace{Operator: t.Operator, Topic: t.Topic})
		}
	}
	return places
}

// NoteInFlight records that the previous program has left records in a topic, whose end offsets are ends. If the program's
// manifest will be recorded, the offsets must have been read after the previous program's last commit.
func (c *Comparison) NoteInFlight(p manifest.WaitingPlace, ends []int64) {
	c.Change.LeftInFlight = append(c.Change.LeftInFlight, p.Topic)
	if c.Rebuild != nil {
		for partition, end := range ends {
			c.Rebuild.compared.recordsLeft += max(0, end-c.Rebuild.compared.history.Commits.At(p.Topic, int32(partition)).Offset)
		}
	}
	records, needsTreatment := c.inFlight[p.Topic]
	if !needsTreatment {
		return
	}
	records.Ends = ends
	if t := c.Program.Repartition(p.Topic); t != nil {
		t.InFlight = []plan.InFlight{records}
	}
	outcome := "processed, except by the stores that are rebuilt"
	if records.Superseded {
		outcome = "skipped, because everything that they were meant for is rebuilt, starts over or was removed"
	}
	c.Differences = append(c.Differences, Difference{
		Class: Safe, Operator: p.Operator, What: fmt.Sprintf("records that are left in %v will be %s", p, outcome),
	})
}

// continueInFlight marks this deploy's records in flight with its generation. It also carries over the records that
// earlier deploys found, unless the app has processed them since.
func (s *Succession) continueInFlight() {
	for i, t := range s.new.Repartitions {
		inFlight := stillInFlight(cmp.Or(s.old.AnyRepartition(t.Topic), &manifest.Topic{}), s.commits)
		for _, records := range t.InFlight {
			records.Generation = s.generation
			inFlight = append(inFlight, records)
		}
		s.new.Repartitions[i].InFlight = inFlight
	}
}

// stillInFlight returns the entries of t.InFlight whose end offsets the app hasn't reached.
func stillInFlight(t *manifest.Topic, commits Commits) []plan.InFlight {
	return slices.DeleteFunc(slices.Clone(t.InFlight), func(records plan.InFlight) bool { return !commits.isBehind(t.Topic, records.Ends) })
}
