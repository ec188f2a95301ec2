package deploy

import (
	"fmt"
	"slices"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/internal/plan/shape"
	"github.com/leatlog/leat/stream/internal/manifest"
)

// This file decides what a topology.Migrate option means for a deploy.
//
// A store's rows don't say which version they have, so that follows from the previous manifest. Suppose that a program
// converts minutes to seconds with Migrate(2, f). The next program may:
//
//   - keep the option, which then does nothing;
//   - replace it with Version(2), which keeps the store;
//   - have neither. It then looks exactly like the program that counted minutes, so the store is outdated.
//
// If f has changed the type, the third program can't be mistaken for the first, and keeps the store too.

// storedContents describes a store's rows, numbering their versions as the new program does.
func (c *Change) storedContents(was, now *manifest.Store) contents {
	stored := storeContents(was)
	stored.types = slices.Clone(was.Types)
	for i, t := range was.Types {
		wanted := findFunc(now.Types, func(other plan.StoredType) bool { return other.Role == t.Role })
		if wanted != nil && !t.HasTags() {
			version := t.Current()
			version.Number = c.storedVersion(was, now, t, *wanted)
			stored.types[i] = plan.StoredType{Role: t.Role, Key: t.Key, Versions: []plan.TypeVersion{version}}
		}
	}
	return stored
}

// storedVersion returns the number that the new program uses for the values that the previous one has written.
func (c *Change) storedVersion(was, now *manifest.Store, written, wanted plan.StoredType) int {
	declaring := now.Name
	if o := c.new.Operator(now.Operator); o != nil && c.old.AnyStore(o.CopyOf) != nil {
		declaring = o.CopyOf
		was = c.old.AnyStore(o.CopyOf)
	}
	number := written.Current().Number
	if !wanted.Uniform {
		if written.HasMigrations() && (c.restatesVersion(declaring) || isOnlyResultOf(written, wanted)) {
			return 1
		}
		return number
	}
	oldest := wanted.Versions[0].Number
	newest := wanted.Current().Number
	returnsToOption := was.Migrated == newest && (c.restatesVersion(declaring) || isOnlyResultOf(wanted, written))
	isMidway := oldest < was.Migrated && was.Migrated < newest
	switch {
	case lastMigration(was) == 0 && (returnsToOption || isMidway):
		return was.Migrated
	case number < oldest && oldest <= max(was.Migrated, declaredVersion(was)):
		return oldest
	}
	return number
}

// isOnlyResultOf reports whether plain is the type to which some migrations lead, and differs from all of their earlier types.
func isOnlyResultOf(migrated, plain plan.StoredType) bool {
	isPlain := func(v plan.TypeVersion) bool {
		return manifest.Encoding(v.Serde) == manifest.Encoding(plain.Current().Serde) && len(shape.Compare(v.Shape, plain.Current().Shape, false)) == 0
	}
	return slices.IndexFunc(migrated.Versions, isPlain) == len(migrated.Versions)-1
}

// lastMigration returns the highest version in the store's Migrate options, or 0.
func lastMigration(s *manifest.Store) (version int) {
	for _, t := range s.Types {
		if t.HasMigrations() {
			version = max(version, t.Current().Number)
		}
	}
	return version
}

// declaredVersion returns the topology.Version of the store's own operator.
func declaredVersion(s *manifest.Store) int {
	version := 1
	for _, v := range ownVersions(s) {
		version = max(version, v.Number)
	}
	return version
}

// nextMigration returns the version for a Migrate option that converts the store's present rows.
func nextMigration(s *manifest.Store) int {
	if s.Permanent || lastMigration(s) > 0 {
		return max(1, lastMigration(s)) + 1
	}
	return max(s.Migrated, declaredVersion(s)) + 1
}

// restatesVersion reports whether a store's Version has changed only because it replaces a Migrate option, or is replaced by one.
func (c *Change) restatesVersion(store string) bool {
	was := c.old.AnyStore(store)
	now := c.new.Store(store)
	if was == nil || now == nil {
		return false
	}
	before := declaredVersion(was)
	after := declaredVersion(now)
	if after > before {
		o := c.new.Operator(now.Operator)
		return o != nil && o.VersionPast == plan.Exactly && lastMigration(now) == 0 && after == lastMigration(was)
	}
	added := lastMigration(now)
	if after == before || added <= lastMigration(was) {
		return false
	}
	return added > before || (added == before && added == was.Migrated)
}

// withoutRestated returns the versions that can make a store outdated.
func (c *Change) withoutRestated(versions []manifest.Version) []manifest.Version {
	return slices.DeleteFunc(slices.Clone(versions), func(v manifest.Version) bool { return c.restatesVersion(v.Of) })
}

// migrates reports whether the deploy converts some of a store's values to a later version. was may be nil.
func (c *Change) migrates(was, now *manifest.Store) bool {
	return was != nil && raisesVersion(c.storedContents(was, now).types, now.Types)
}

// rewrites reports whether a store that the deploy keeps needs a new changelog for its migrations. Leat 0.1 converted values
// as it read them, so its stores need that once even without a new migration. Leat 0.2 has rewritten only the stores that
// it has run, so a retired store can still mix versions.
func (c *Change) rewrites(was, now *manifest.Store) bool {
	isUniform := func(t plan.StoredType) bool { return t.Uniform }
	if was == nil || !now.IsReplaceable() || !slices.ContainsFunc(now.Types, isUniform) {
		return false
	}
	return hasTags(was) || c.migrates(was, now)
}

func hasTags(s *manifest.Store) bool { return slices.ContainsFunc(s.Types, plan.StoredType.HasTags) }

// definitions returns the previous and the new definition of an operator's store. Either may be nil.
func (c *Change) definitions(o *manifest.Operator) (was, now *manifest.Store) {
	return c.old.AnyStore(o.Store), c.new.Store(o.Store)
}

// holdsValues reports whether a store's rows can contain or add up the values that it receives.
func holdsValues(s *manifest.Store) bool {
	return s.Fold != "count" && slices.ContainsFunc(s.Types, func(t plan.StoredType) bool { return !t.Key })
}

// migratedTableBefore returns a migrated table whose values reach an operator, or nil.
func (c *comparison) migratedTableBefore(o *manifest.Operator) *manifest.Operator {
	for _, from := range c.new.SendersUntil(slices.Concat(c.new.WritersOf(o)...), (*manifest.Operator).HasRows) {
		isTable := from.HasRows() || from.Emits == prop.Changes
		if isTable && c.migrates(c.definitions(from)) && c.whyOutdated(from) == "" {
			return from
		}
	}
	return nil
}

// whyMixed explains how a kept store would mix values from before and after another store's migration, or returns "".
func (c *comparison) whyMixed(o *manifest.Operator) string {
	was, now := c.definitions(o)
	table := c.migratedTableBefore(o)
	if table == nil || !holdsValues(now) || c.migrates(was, now) {
		return ""
	}
	return fmt.Sprintf("it is computed from store %q, which is migrated", table.Store)
}

// checkMigratedCopy checks that the rebuild can recompute a scratch copy of a store while it migrates the real one. A derived
// table must agree with the converted rows instead. And the copy has another name, so its windows couldn't follow the app's.
func (c *comparison) checkMigratedCopy(o *manifest.Operator, rebuilt []*manifest.Operator) obstacle {
	if slices.Contains(rebuilt, o) || !c.rewrites(c.definitions(o)) || c.isRecomputed(o) {
		return obstacle{}
	}
	if o.Windows == nil && !overlaps(beginTogether(c.new, o), rebuilt) {
		return obstacle{}
	}
	return because("store %q is migrated in the same deploy", o.Store).
		or(Manual("make them in a later deploy").If("you have made other changes besides the migration"))
}

// checkUnconverted checks that no kept store would receive waiting records that a table has emitted before its migration.
func (r route) checkUnconverted() obstacle {
	table := r.migratedTableBefore(r.now.operators[0])
	if table == nil || r.place.Store != nil || !slices.ContainsFunc(r.keptReaders(r.now), (*manifest.Operator).HasState) {
		return obstacle{}
	}
	if raisesVersion(r.old.AnyRepartition(r.place.Topic).Types, r.new.Repartition(r.place.Topic).Types) {
		return obstacle{}
	}
	return because("its records are from before the migration of store %q", table.Store)
}

// migratedRows is [Change.outdatedRows] for a table that is migrated. The table keeps its keys, so an output that
// appends has nothing to delete, and just continues.
func (c *Change) migratedRows(table, sink *manifest.Operator, was *manifest.Store) (previous *manifest.Store, needsAllRows bool) {
	switch {
	case sink.AppendOnly:
		return nil, false
	case hasTags(was) && !raisesVersion(was.Types, c.new.Store(table.Store).Types) && slices.ContainsFunc(pathTo(c.new, sink), makesWait):
		return nil, false // the correction might be impossible, and an unchanged program from Leat 0.1 must not be refused
	case hasTags(was), was.IsVersioned(), !c.isReplaced(table.Store): // the stored bytes can't be compared
		return nil, !needsEveryUpdate(c.new, sink)
	}
	return was, false
}

// migrated explains the decision to migrate a store.
func (c *comparison) migrated(d *Decision, o *manifest.Operator) {
	was, now := c.definitions(o)
	if !c.migrates(was, now) {
		d.Why = clauses(d.Why, "the migration that Leat 0.1 has begun is completed")
		c.addForStore(Safe, now, d.Why, "")
	}
	c.kept(d, was, now)
	d.Why = clauses(d.Why, c.effects(o))
	if f := c.old.Entry(manifest.StorePlace(o.Store)).Verified; f != nil && (f.Skipped > 0 || lacksAcceptedRecords(f)) {
		d.Why += "; its rows lack the records that failed in their last rollback or rebuild; if this program can read those, " +
			"replace the Migrate with a topology.Version to rebuild the store from its input"
	}
}

// migratedVersion returns [manifest.Store.Migrated] for the rows that a store will have after the deploy.
func (c *Change) migratedVersion(now *manifest.Store) int {
	switch {
	case c.isCaughtUp(now.Name):
		return storeOfPrevious(c.old, now.Name).Migrated
	case c.discardsRows(now.Name):
		return lastMigration(now)
	}
	return now.Migrated
}
