package plan

import (
	"slices"

	"github.com/leatlog/leat/internal/engine/entityinfo"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/topology/serde"
)

// Physical is a compiled topology. It is immutable.
type Physical struct {
	// SubTopologies are numbered from 0 in the order of their first source.
	SubTopologies []SubTopology
	// Globals are the topics of global tables. Every process reads them completely.
	Globals []string
	// Declared is how the program wants its external topics to be created, by name. It also has topics that the
	// topology neither reads nor writes.
	Declared map[string]TopicSettings
	// Schemas are the serdes that need a Schema Registry, and Registry is the one of [Physical.Using].
	Schemas  []TopicSchema
	Registry *serde.Registry
	// Entities are the event-sourced entities that it runs.
	Entities []entityinfo.Entity
	// Exceptions describes the ways in which two runs over the same input can differ.
	Exceptions []string
	// Recoders has the functions behind [Physical.Recoder], by topic.
	Recoders map[string]func(*serde.Registry) Recoder
}

// Sealed is embedded in topology.Plan. It has no exported fields or methods, so only [Open] reaches its content.
type Sealed struct{ physical *Physical }

// Seal returns a plan that users cannot look into.
func Seal(p *Physical) Sealed { return Sealed{p} }

func (s Sealed) content() *Physical { return s.physical }

// Open returns the content of a *topology.Plan. It is empty if p is nil or a zero value.
func Open[P interface{ content() *Physical }](p *P) *Physical {
	if p == nil || (*p).content() == nil {
		return &Physical{}
	}
	return (*p).content()
}

// SubTopology is a part of the topology that is connected without an internal topic. Each of its tasks
// processes one partition of its sources.
type SubTopology struct {
	// ID is its index in Physical.SubTopologies.
	ID int
	// Sources are the topics that it reads. It has as many tasks as the largest of them has partitions.
	Sources []Source
	// Copartitioned has groups of indexes into Sources. The sources of a group must have the same number
	// of partitions, because one operator by key reads them all. The app checks this at its start. An
	// internal topic gets the number of the others.
	Copartitioned [][]int
	// Sinks are the topics that it writes.
	Sinks []Sink
	// Stores are its stores.
	Stores []state.Spec
	// RowFormats has the formats of the stores of tables and processors by name, see [SubTopology.RowFormat].
	RowFormats map[string]*RowFormat
	// Types has the user's types in each store, by its name.
	Types map[string][]StoredType
	// Routings has what the operators have declared about their stores, by name, see [SubTopology.RoutingOf].
	Routings map[string]Routing
	// Operators describes its operators in the order of the records.
	Operators []Operator
	// Graces is a checksum of the graces in the whole plan, or 0 if it has none. See grace.go.
	Graces uint32
	// New creates the processor of a task. It is safe for concurrent use.
	New func(Context) (Processor, error)
	// NewUsing is New with a registry, for [Physical.Using].
	NewUsing func(Context, *serde.Registry) (Processor, error)
}

// Logged returns the stores that have a changelog.
func (s *SubTopology) Logged() []state.Spec {
	return slices.DeleteFunc(slices.Clone(s.Stores), func(spec state.Spec) bool { return spec.NoChangelog })
}

// Answers reports whether the sub-topology records events, so that the sender of a command waits for its commit.
func (s *SubTopology) Answers() bool {
	return slices.ContainsFunc(s.Stores, func(spec state.Spec) bool { return spec.Kind == state.Events })
}

// Of returns the sub-topology of a task.
func (p *Physical) Of(id TaskID) *SubTopology { return &p.SubTopologies[id.SubTopology] }

// Topics returns the full names of the topics that the plan reads and writes, and of the changelogs of
// its stores. Names can appear more than once.
func (p *Physical) Topics(app string) (read, written, changelogs []string) {
	for i := range p.SubTopologies {
		s := &p.SubTopologies[i]
		for _, source := range s.Sources {
			read = append(read, source.FullName(app))
		}
		for _, sink := range s.Sinks {
			written = append(written, sink.FullName(app))
		}
		for _, spec := range s.Logged() {
			changelogs = append(changelogs, ChangelogTopic(app, spec))
		}
	}
	return read, written, changelogs
}
