package catalog

import (
	"cmp"
	"slices"

	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/engine/statekey"
)

// Index finds the records of a partition of events that count, by the rule with which package changelog restores them. It needs about 30 bytes
// for each event. The zero value is empty.
type Index struct {
	// Records counts what was added, and Events what of that counts.
	Records, Events int64

	keys map[string][]indexed // by version
}

type indexed struct{ version, offset int64 }

func (x *Index) find(r *plan.Record) (version int64, i int, found bool) {
	version, isEvent := statekey.EventVersion(r.Value)
	if !isEvent || r.Key == nil {
		return 0, 0, false
	}
	i, found = slices.BinarySearchFunc(x.keys[string(r.Key)], version, func(e indexed, v int64) int { return cmp.Compare(e.version, v) })
	return version, i, found
}

// Add adds the next record of the partition.
func (x *Index) Add(r *plan.Record) {
	x.Records++
	if x.keys == nil {
		x.keys = map[string][]indexed{}
	}
	switch version, i, found := x.find(r); {
	case found && r.Transactional:
		x.keys[string(r.Key)][i].offset = r.Offset
	case !found && version > 0:
		x.keys[string(r.Key)] = slices.Insert(x.keys[string(r.Key)], i, indexed{version, r.Offset})
		x.Events++
	}
}

// Counts reports whether a record is the event with its key and version, among all that were added.
func (x *Index) Counts(r *plan.Record) bool {
	_, i, found := x.find(r)
	return found && x.keys[string(r.Key)][i].offset == r.Offset
}
