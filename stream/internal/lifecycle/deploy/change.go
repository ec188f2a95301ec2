package deploy

import "github.com/leatlog/leat/stream/internal/manifest"

// Change is one deploy: the step from the manifest that an app has recorded to a program's manifest. It lives only until that
// step is recorded, and nothing in it is stored.
//
// Its methods answer the questions that need both manifests, such as which corrections an output needs. The answers also depend
// on which stores get new changelogs, so they are final once [NewComparison] has decided that.
type Change struct {
	// LeftInFlight lists the topics from [Comparison.NoteInFlight].
	LeftInFlight []string
	// RestoredTo is a restored cluster's ID if this is the app's first start there, and otherwise "".
	RestoredTo string

	old, new *manifest.Manifest
	// replacements has the stores that get a new changelog. isMigrated has those whose rows are converted or copied.
	replacements map[string]*replacement
	isMigrated   map[string]bool
}

// replacement describes a store's new changelog.
type replacement struct {
	// isEmpty is set unless a rebuild fills the changelog.
	isEmpty bool
	// catchesUp is set if that rebuild begins with the previous program's rows.
	catchesUp bool
	// leavesSnapshot is set if the rebuild only copies the rows, see snapshots.go.
	leavesSnapshot bool
	// missingUntil is the latest event time at which the rebuild may lack a record, or plan.NoTime.
	missingUntil int64
}

// NewChange returns a change that keeps all stores which both manifests have.
func NewChange(old, program *manifest.Manifest) *Change {
	return &Change{old: old, new: program, replacements: map[string]*replacement{}, isMigrated: map[string]bool{}}
}

// From returns the same change for a stand-in, such as [manifest.Manifest.FirstPredecessor], if the app has no recorded manifest.
func (c Change) From(old *manifest.Manifest) *Change {
	c.old = old
	return &c
}

// isReplaced reports whether a store gets a new changelog.
func (c *Change) isReplaced(store string) bool { return c.replacements[store] != nil }

// discardsRows reports whether a store's contents are replaced, as opposed to kept or converted.
func (c *Change) discardsRows(store string) bool { return c.isReplaced(store) && !c.isMigrated[store] }

// isRebuilt reports whether a store is recomputed, from the input or from other tables.
func (c *Change) isRebuilt(store string) bool {
	return c.discardsRows(store) && !c.replacements[store].isEmpty
}

// isCaughtUp reports whether a store is rebuilt from the previous program's rows.
func (c *Change) isCaughtUp(store string) bool {
	return c.isRebuilt(store) && c.replacements[store].catchesUp
}

// leavesSnapshot reports whether a store is only copied.
func (c *Change) leavesSnapshot(store string) bool {
	return c.isReplaced(store) && c.replacements[store].leavesSnapshot
}

// ReplacedChangelogs returns the new changelog topics of the stores that are replaced.
func (c *Change) ReplacedChangelogs() []string {
	return manifest.ChangelogsWhere(c.new.Stores, func(s *manifest.Store) bool { return c.isReplaced(s.Name) })
}
