package catalog

import (
	"cmp"
	"slices"

	"github.com/leatlog/leat/internal/plan"
)

// Index decides which record is authoritative when an event partition has several with the same key and version. It
// follows the same rule as a restore in package changelog, and needs about 30 bytes per event. The zero value is an
// empty index.
type Index struct {
	// Records counts all added records. Events counts the distinct events among them.
	Records, Events int64

	keys map[string][]indexed // each key's events, sorted by version
}

type indexed struct{ version, offset int64 }

func (x *Index) find(r *plan.Record) (version int64, i int, found bool) {
	version = versionOf(r)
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

// Counts reports whether r is the authoritative record for its key and version.
func (x *Index) Counts(r *plan.Record) bool {
	_, i, found := x.find(r)
	return found && x.keys[string(r.Key)][i].offset == r.Offset
}
