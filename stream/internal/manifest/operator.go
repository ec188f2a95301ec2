package manifest

import (
	"cmp"
	"slices"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/internal/plan/rollupinfo"
)

// Operator is the stored description of an operator.
type Operator struct {
	Name            string `json:"name"`
	KindLabel       string `json:"kind"`
	prop.Properties `json:"properties"`
	Inputs          []string `json:"inputs,omitempty"`
	Topic           string   `json:"topic,omitempty"`
	Formerly        string   `json:"formerly,omitempty"`
	Detail          string   `json:"detail,omitempty"`
	// Store and Windows are stored only with the operator's store.
	Store   string        `json:"-"`
	Windows *plan.Windows `json:"-"`
	// [plan.Operator] documents the remaining fields.
	VersionPast  plan.Past         `json:"version_past,omitempty"`
	WithHistory  bool              `json:"with_history,omitempty"`
	AppendOnly   bool              `json:"append_only,omitempty"`
	Version      int               `json:"version,omitempty"`
	Rules        []rollupinfo.Rule `json:"rules,omitempty"`
	Lookups      int               `json:"lookups,omitempty"`
	Mergeable    bool              `json:"-"`
	CopyOf       string            `json:"copy_of,omitempty"`
	SkipsUpdates bool              `json:"skips_updates,omitempty"`
	Output       plan.Output       `json:"output,omitzero"`
}

// Senders returns the inputs whose records the operator receives, as opposed to the tables that it only looks up.
func (o *Operator) Senders() []string {
	if o.Lookups <= 0 || o.Lookups >= len(o.Inputs) { // a side output gets its records in another way
		return o.Inputs
	}
	return o.Inputs[:len(o.Inputs)-o.Lookups]
}

// HasState reports whether an operator has a store that does more than delay records.
func (o *Operator) HasState() bool { return o.Store != "" && !o.OnlyHolds() }

// OnlyHolds reports whether the operator's store merely buffers records or updates to be emitted later.
func (o *Operator) OnlyHolds() bool {
	return o.State == prop.Queue || o.Holds == prop.HoldsUpdates
}

// HasRows reports whether the operator materializes its output table in its store.
func (o *Operator) HasRows() bool {
	return o.Emits == prop.Rows && o.Store != "" && o.Holds != prop.HoldsUpdates
}

// PassesRows reports whether the operator transforms a table's rows or updates without materializing them.
func (o *Operator) PassesRows() bool {
	return !o.HasRows() && (o.Emits == prop.Rows || o.Emits == prop.MappedRows || o.Emits == prop.Updates)
}

// KeepsRows reports whether the operator's store holds an entry for each row of a table.
func (o *Operator) KeepsRows() bool {
	return (o.HasRows() && !o.Final()) || o.Emits == prop.Changes
}

// IsFunction reports whether an operator changes records without a store.
func (o *Operator) IsFunction() bool {
	return (o.Role == prop.Step || o.Role == prop.Grouping) && o.Store == "" && o.Calls != prop.ForEffects
}

// WritesTopic reports whether the operator writes an output topic, as opposed to a sink's external target.
func (o *Operator) WritesTopic() bool { return o.Role == prop.Sink && o.Calls == prop.NoCalls }

// Version records a topology.Version declaration that affects a store or an output. The default, version 1, isn't
// recorded.
type Version struct {
	// Of is the operator's store. For a stateless operator it is the kind, such as "filter", because default names change
	// when another operator is added.
	Of     string `json:"of"`
	Number int    `json:"number"`
}

// OwnVersion returns the version that the program declares on the operator itself, or the default.
func (o *Operator) OwnVersion() Version {
	return Version{cmp.Or(o.Store, o.KindLabel), max(1, o.Version)}
}

// VersionsOf returns the operators' versions in sorted order, omitting the default of 1.
func VersionsOf(operators []*Operator) (versions []Version) {
	for _, o := range operators {
		if o.Version > 1 && o.CopyOf == "" {
			versions = append(versions, o.OwnVersion())
		}
	}
	slices.SortFunc(versions, func(a, b Version) int { return cmp.Or(cmp.Compare(a.Of, b.Of), cmp.Compare(a.Number, b.Number)) })
	return versions
}
