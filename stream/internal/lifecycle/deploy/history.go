package deploy

import (
	"maps"
	"slices"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/internal/plan/walk"
	"github.com/leatlog/leat/stream/internal/manifest"
)

// Loss says which records an input topic no longer has. The zero value means that the topic is complete.
type Loss struct {
	// Beginning is set if retention or a move to another cluster has removed the oldest records.
	Beginning bool
	// Compacted is set if the topic is or was compacted, and so may have only each key's latest record.
	Compacted bool
}

// Gap is a store or an output that can't be recomputed exactly, because an input has lost records.
type Gap struct {
	Operator string
	// Store is "" if the operator writes an output.
	Store string
	// Topic is the input, and Why is a clause such as "topic orders has lost its oldest records".
	Topic, Why string
}

// Gaps returns the stores and outputs that would be wrong if they were recomputed from the retained input. They are
// sorted by topic and then by operator.
//
// Missing results don't count as wrong. So an hourly count can be recomputed from a topic that has lost its oldest
// records, as long as the caller makes it skip the first windows.
func Gaps(m *manifest.Manifest, losses map[string]Loss) (gaps []Gap) {
	for _, topic := range slices.Sorted(maps.Keys(losses)) {
		var truncated, compacted map[string]bool
		if losses[topic].Beginning {
			truncated = wrongOperators(m, topic, lacksOldest)
		}
		if losses[topic].Compacted {
			compacted = wrongOperators(m, topic, lacksReplaced)
		}
		for _, o := range m.Operators {
			switch {
			case m.PlaceOf(&o) == manifest.NoPlace:
			case truncated[o.Name]:
				gaps = append(gaps, Gap{o.Name, o.Store, topic, "topic " + topic + " has lost its oldest records"})
			case compacted[o.Name]:
				why := "topic " + topic + " is compacted, or once was, and may have only each key's latest record"
				gaps = append(gaps, Gap{o.Name, o.Store, topic, why})
			}
		}
	}
	return gaps
}

// GapsFromRemovedInputs returns the stores that still include records from a topic that no longer feeds them.
// Recomputing such a store would lose those records.
func GapsFromRemovedInputs(m *manifest.Manifest) (gaps []Gap) {
	for _, o := range m.StoreOperators() {
		store := m.Store(o.Store)
		for _, topic := range formerInputs(m, o) {
			if !store.Permanent && !slices.Contains(m.InputsFeeding(o), topic) {
				gaps = append(gaps, Gap{o.Name, o.Store, topic, "the state includes records from the removed input " + topic})
			}
		}
	}
	return gaps
}

// formerInputs returns the topics that once fed an operator's store, but that were removed from its inputs or recreated.
// The operator may come from a later manifest.
func formerInputs(m *manifest.Manifest, o *manifest.Operator) []string {
	e := m.Entry(manifest.StorePlace(o.Store))
	return inputsMissingFrom(e, e, o)
}

// inputsMissingFrom returns the topics that an operator's store includes according to was, but that now doesn't read.
func inputsMissingFrom(now, was manifest.Entry, o *manifest.Operator) (topics []string) {
	// Foreign-key joins and regrouped tables have helper stores, which are always rebuilt together with the result store. Only
	// the result store's topics count: swapping a join's sides gives a helper another topic, but the join loses nothing.
	if isHelper := o.Emits == prop.Changes; isHelper {
		return nil
	}
	for _, in := range was.Inputs {
		if !now.Reads(in.Topic, in.TopicID) {
			topics = append(topics, in.Topic)
		}
	}
	slices.Sort(topics)
	return slices.Compact(topics)
}

// defect says how an operator's recomputed results differ from those over the complete input.
type defect int

const (
	lacksOldest   defect = iota // the results are complete from some event time on
	lacksReplaced               // the stream has at least each key's latest record
	lacksUpdates                // the table ends with the right rows, but skips some of their earlier values
	lacksAny                    // each result is right, but any of them may be missing
	wrongResults
)

// wrongOperators follows an input's defect downstream, and returns the operators that would compute wrong results.
func wrongOperators(m *manifest.Manifest, topic string, initial defect) map[string]bool {
	type visit struct {
		operator *manifest.Operator
		defect   defect
	}
	var sources []visit
	for _, o := range m.SourcesOf(topic) {
		sources = append(sources, visit{o, initial})
	}
	wrong := map[string]bool{}
	users := m.AllUsers()
	walk.From(sources, func(from visit) (next []visit) {
		if from.defect == wrongResults {
			wrong[from.operator.Name] = true
		}
		for _, to := range m.WithStores([]*manifest.Operator{from.operator})[1:] {
			next = append(next, visit{to, from.defect.after(to)})
		}
		for _, to := range m.Named(users[from.operator.Name]) {
			next = append(next, visit{to, from.defect.after(to)})
		}
		return next
	})
	return wrong
}

// after returns the defect in an operator's results if one of its inputs has the defect d.
func (d defect) after(o *manifest.Operator) defect {
	switch d {
	case wrongResults:
		return wrongResults
	case lacksOldest:
		if o.Past == prop.InWindows && o.Windows != nil && o.Windows.Kind == plan.SessionWindows {
			return lacksAny // a session that is left out can end at any time
		}
		if o.Past == prop.NoPast || o.Forgets() {
			return lacksOldest
		}
	case lacksReplaced:
		if o.Past == prop.LatestRow {
			return lacksUpdates
		}
		if o.Emits == prop.OneEach && !o.ChangesKey() {
			return lacksReplaced
		}
	case lacksUpdates:
		if o.Emits == prop.Updates {
			return lacksReplaced
		}
		if o.Emits == prop.Records && o.Role != prop.Grouping { // a stream looks the table up
			return wrongResults
		}
		return lacksUpdates
	}
	if o.Past == prop.NoPast || o.State == prop.Queue {
		return lacksAny
	}
	return wrongResults
}
