package plan

import (
	"github.com/leatlog/leat/internal/engine/prop"
	"github.com/leatlog/leat/internal/engine/rollupinfo"
)

// Operator describes an operator.
type Operator struct {
	// Name is unique in the topology.
	Name string `json:"name"`
	// KindLabel is named like the function of the DSL, such as "filter" or "aggregate". It is only for display.
	KindLabel       string `json:"kind"`
	prop.Properties `json:"properties"`
	// Inputs are the names of the operators that it reads.
	Inputs []string `json:"inputs"`
	// Lookups is how many of the last Inputs do not send it their results.
	Lookups int `json:"-"`
	// Topic is the topic that a source reads or a sink writes, or "".
	Topic string `json:"topic,omitempty"`
	// Store is the name of its store, or "".
	Store string `json:"store,omitempty"`
	// Layout names the layout of the rows in its store. Operators with the same layout can continue with each other's rows.
	Layout string `json:"-"`
	// Fold names what the rows of its store are if the DSL defines them, such as "count" or "max". It is "" if a function of the user does.
	Fold string `json:"-"`
	// CopyOf is the store of the table of which the operator is a copy in a later stage, or "".
	CopyOf string `json:"-"`
	// StoreSuffix is what the name of its store has behind the name that the user chose, or "".
	StoreSuffix string `json:"-"`
	// Detail is a description of its settings, such as the windows, or "".
	Detail string `json:"detail,omitempty"`
	// Rules are those of a metrics rollup.
	Rules []rollupinfo.Rule `json:"-"`
	// Windows are its windows, or nil.
	Windows *Windows `json:"-"`
	// WaitMS is how long it can keep a record or an update that is in no window, in event time.
	WaitMS int64 `json:"-"`
	// Rank is that of its [Source], or the corresponding number for its timers.
	Rank int32 `json:"-"`
	// TTL is the time-to-live of the rows of its store.
	TTL TTL `json:"ttl,omitzero"`
	// Formerly is the name of its store or internal topic in the cluster, or "" if that is Name.
	Formerly string `json:"-"`
	// Chain is the name of the first operator of its chain. The operators of a chain call each other.
	Chain string `json:"chain"`
}
