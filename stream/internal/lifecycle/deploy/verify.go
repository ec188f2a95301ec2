package deploy

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/stream/internal/lifecycle/rowdiff"
)

// A comparison of two plans can't tell whether the new program still understands last year's records. So before the app
// adopts a rebuilt store, this file checks the result in two ways:
//
//   - If a producer used to send a string and now sends a number, the old records fail in the rebuild. The app has counted
//     its own failures, so any others are lost history. See lost_records.go.
//   - If the producer has renamed a field, the old records don't fail, but count as zero. That shows in the rows: if only
//     the stored type has changed, the existing fields must keep their values.

// verifiedActions lists the actions that compute a store. A migration can't skip a row, and is meant to change them all.
var verifiedActions = []Action{Replay, Refill, CatchUp}

// Finding is the result of verifying one rebuilt store.
type Finding struct {
	// Failed has the records that failed in the rebuild, except for those whose old windows keep their results. Lost counts
	// those that the app had processed.
	Failed Failures `json:"failed,omitempty"`
	Lost   int64    `json:"lost,omitempty"`
	// Skipped counts the records that failed whenever the store caught up. SkippedAccepted is set if the undone version is known
	// to have accepted some of them. Failures are only counted, so it may have done so in other cases too.
	Skipped         int64 `json:"skipped,omitempty"`
	SkippedAccepted bool  `json:"skipped_accepted,omitempty"`
	// MissedRedrives is set if the undone version has processed redriven dead letters. Those from before its deploy are neither
	// in the retired rows nor in the input on which the store has caught up.
	MissedRedrives bool `json:"missed_redrives,omitempty"`
	// Rows is nil if there was no comparable store.
	Rows *rowdiff.Counts `json:"rows,omitempty"`
	// Withheld explains why an output doesn't receive the results that were collected in the store, or is "".
	Withheld string `json:"withheld,omitempty"`
	// MissedUntil is the latest event time at which an old window lacks a lost record, or plan.NoTime.
	MissedUntil int64 `json:"missed_until"`
}

func (f *Finding) keepsAllRows() bool {
	return f.Rows != nil && !f.Rows.IsSample && f.Rows.Overwritten() == 0
}

func (f *Finding) lacksAcceptedRecords() bool {
	return f.Lost > 0 || f.SkippedAccepted || f.MissedRedrives
}

// describe returns one line about a store, or "" if there is nothing to say.
func (f *Finding) describe(store string) string {
	var rows, lost string
	if f.Rows != nil {
		rows = f.Rows.String()
	}
	if f.Lost > 0 {
		lost = fmt.Sprintf("lacks %d records that only failed in the rebuild", f.Lost)
	}
	if f.Skipped > f.Lost {
		lost = clauses(lost, fmt.Sprintf("has skipped %d records on which this version fails", f.Skipped))
	}
	if f.MissedRedrives {
		lost = clauses(lost, "may lack the dead letters that were redriven since this version last ran")
	}
	if f.SkippedAccepted || f.MissedRedrives {
		lost += " (to include them, deploy the other version again, or fix this one and raise the store's topology.Version)"
	}
	if f.MissedUntil != plan.NoTime {
		lost = clauses(lost, fmt.Sprintf("the windows until %s keep their previous results, because some of their records fail now "+
			"(if an operator is meant to reject them, raise its topology.Version, and give this store a higher Version with FromRetained)",
			plan.TimeText(f.MissedUntil)))
	}
	if rows == "" && lost == "" && f.Withheld == "" {
		return ""
	}
	return store + ": " + clauses(rows, lost, f.Withheld)
}

// overwritesRows reports whether an operator's rows differ, other than in old windows that keep their results.
func (f *Finding) overwritesRows(o *ManifestOperator) bool {
	if f.Rows == nil || f.Rows.Overwritten() == 0 {
		return false
	}
	return f.MissedUntil == plan.NoTime || f.Rows.LastWindow > o.Windows.PartialUntil(f.MissedUntil)
}

// Verification is the verdict on a rebuild.
type Verification struct {
	// Findings is keyed by store. Summary describes them, with one line for each store.
	Findings map[string]*Finding
	Summary  []string
	// LacksRecords is set if some store had to do without records that the app has processed, or if an output stays uncorrected.
	LacksRecords bool
	// Refusals is empty if the app may adopt the rebuild.
	Refusals []Difference
}

// Verify judges a rebuild, given its commits and the result for each of [Rebuild.Tables]. The refusals are only suspicions
// unless the rebuild is complete, and the comparison was made while the app was held.
func (r *Rebuild) Verify(rebuilt Commits, rows map[string]rowdiff.Counts) Verification {
	c := r.compared
	v := Verification{Findings: map[string]*Finding{}}
	for _, o := range c.storesWith(verifiedActions...) {
		f := c.findLostRecords(o, rebuilt)
		if counts, isCompared := rows[o.Store]; isCompared {
			f.Rows = &counts
		}
		if f.keepsAllRows() && o.Time == prop.Timeless && !c.hasFleetingRows(o) { // so the failed records never mattered to this store
			f.Lost = 0
		}
		v.Findings[o.Store] = f
		v.LacksRecords = v.LacksRecords || f.lacksAcceptedRecords() || f.MissedUntil != plan.NoTime
		if line := f.describe(o.Store); line != "" {
			v.Summary = append(v.Summary, line)
		}
		if refusal, isRefused := c.judgeFinding(o, f); isRefused {
			v.Refusals = append(v.Refusals, refusal)
		}
	}
	c.verifyCollected(&v, rebuilt, rows)
	v.Refusals = c.advised(v.Refusals, v.Findings)
	return v
}

// advised completes the choices of a verification's refusals. It assumes that an edited program's rebuild has the same findings.
func (c *comparison) advised(refusals []Difference, findings map[string]*Finding) []Difference {
	verified := Comparison{Running: c.old, Program: c.new, Differences: refusals}
	_ = verified.advise(func(edited *Manifest) (*Comparison, error) { // this function never fails
		again := NewComparison(c.old, edited, c.history)
		again.Differences = slices.DeleteFunc(again.Differences, func(d Difference) bool { return d.leftovers != nil })
		if again.Rebuild == nil {
			return again, nil
		}
		other := again.Rebuild.compared
		for _, o := range other.storesWith(verifiedActions...) {
			if refusal, isRefused := other.judgeFinding(o, cmp.Or(findings[o.Store], &Finding{})); isRefused {
				again.Differences = append(again.Differences, refusal)
			}
		}
		return again, nil
	})
	return verified.Differences
}

// storesWith returns the operators whose stores get one of some actions.
func (c *comparison) storesWith(actions ...Action) []*ManifestOperator {
	return slices.DeleteFunc(c.new.storeOperators(), func(o *ManifestOperator) bool {
		d := c.decisions[o.Store]
		return d == nil || !slices.Contains(actions, d.Action)
	})
}

// judgeFinding refuses a store that would be worse than its predecessor, unless the program consents. A store that catches
// up is never refused: it holds what the previous program would have computed if it had kept running.
func (c *comparison) judgeFinding(o *ManifestOperator, f *Finding) (_ Difference, isRefused bool) {
	consents := c.acceptsLoss(o, c.storesWith(Replay))
	if c.decisions[o.Store].Action == Refill {
		consents = len(c.choosers(o, plan.FromRetained)) > 0
	}
	if consents || find(c.old.Stores, o.Store) == nil || c.isCaughtUp(o.Store) || c.includesRetiredRecords(o, f.Failed) {
		return Difference{}, false
	}
	d := Difference{Class: Incompatible, Reason: LostRecords, Operator: o.Name, store: o.Store, depth: c.new.depth(o)}
	d.Choices = c.waysToKeep(o)
	isUnchanged := c.decisions[o.Store].onlyForOutput
	if isUnchanged {
		d.Choices = []Choice{Manual("add topology.DiscardClosed() to %q", o.Name).To("keep the store, and write only future windows to the new output", KeepsData)}
	}
	var accept Choice
	switch {
	case f.Lost > 0:
		d.Cause = fmt.Sprintf("%d records that the app had processed fail in this program", f.Lost)
		d.What = fmt.Sprintf("store %q: the rebuild would lose history, because %s (its log has the errors)", o.Store, d.Cause)
		if f.Rows != nil {
			d.What += "; " + f.Rows.String()
		}
		accept = c.raise(o, AddFromRetained).To(fmt.Sprintf("discard those %d records", f.Lost), LosesSomeData)
	case f.overwritesRows(o) && (isUnchanged || c.changesOnlyTypes(o)):
		d.Cause = "no Version was raised, but the rebuild gives different results"
		d.What = fmt.Sprintf("store %q: %s: %v; a function or the input's format may have changed since they were computed", o.Store, d.Cause, f.Rows)
		accept = c.raise(o, SetVersion).To(fmt.Sprintf("overwrite those %d rows", f.Rows.Overwritten()), LosesSomeData)
	default:
		return Difference{}, false
	}
	d.Choices = append(d.Choices, Manual("make the program handle their earlier formats").To("rebuild it from all records", RecomputesData), accept)
	if c.recordsLeft > 0 { // the rebuild includes those records, but the previous store doesn't
		d.Choices = slices.Insert(d.Choices, 0, drainFirst.If("the records that were left in flight may be the only cause"))
	}
	return d, true
}

// changesOnlyTypes reports whether a rebuilt store should get the same results as before: its operator and everything
// upstream are unchanged, apart from the types of their values.
func (c *comparison) changesOnlyTypes(o *ManifestOperator) bool {
	if c.mode.returns() { // a rollback also undoes any change to the functions
		return false
	}
	// An entity's Version and upgrades show only in the formats of the stores downstream, and are meant to change their rows.
	hasOtherModel := func(from *ManifestOperator) bool {
		was, now := c.definitions(from)
		return was != nil && was.valueFormat() != now.valueFormat() && slices.ContainsFunc(c.new.inputsFeeding(from), c.old.ReadsEvents)
	}
	if slices.ContainsFunc(c.new.walk([]string{o.Name}, c.new.feeders), hasOtherModel) {
		return false
	}
	describe := func(m *Manifest, last string) (lines []string) {
		for _, from := range m.walk([]string{last}, m.dependencies) {
			line := fmt.Sprint(from.version(), from.KindLabel, from.Topic)
			if s := find(m.Stores, from.Store); s != nil {
				line += fmt.Sprint(s.Fold, s.Kind, s.Windows, s.TTL, m.feedsOf(s))
			}
			// An added or removed function may serve a new field. Without a Version, it promises nothing about old results.
			if from.Store != "" || from.Role == prop.Source || from.Version > 1 {
				lines = append(lines, line)
			}
		}
		slices.Sort(lines)
		return lines
	}
	feeders := c.new.walk([]string{o.Name}, c.new.feeders)
	return slices.ContainsFunc(feeders, c.hasOtherType) && !overlaps(feeders, c.storesWith(Migrate)) &&
		slices.Equal(describe(c.old, find(c.old.Stores, o.Store).Operator), describe(c.new, o.Name))
}

// hasOtherType reports whether the values in an operator's existing store change their type, without a migration.
func (c *Change) hasOtherType(o *ManifestOperator) bool {
	was, now := find(c.old.Stores, o.Store), find(c.new.Stores, o.Store)
	return was != nil && ClassOf(typeChanges(c.storedContents(was, now), now.contents())) == Incompatible
}

// Tables describes the rebuilt stores whose rows can be compared with their predecessors', and the collectors' stores.
func (r *Rebuild) Tables() (tables []rowdiff.Table) {
	c := r.compared
	for _, o := range c.storesWith(verifiedActions...) {
		was := find(c.old.Stores, o.Store)
		now := find(c.new.Stores, o.Store)
		holdsRows := o.hasRows() || o.Role == prop.Store
		if was == nil || !holdsRows || !c.haveSameLayout(was, now) {
			continue
		}
		t := rowdiff.Table{
			Store: o.Store, Kind: now.spec().Kind, Partitions: now.Partitions, IgnoresMissing: c.hasFleetingRows(o),
			Changelogs: [2]string{rowdiff.Previous: was.Changelog, rowdiff.Rebuilt: now.Changelog},
			Values:     [2]plan.StoredType{rowdiff.Previous: was.valueTypes()[0], rowdiff.Rebuilt: now.valueTypes()[0]},
		}
		if t.Kind.Expires() && o.Windows != nil {
			incomplete := max(c.old.entry(storePlace(o.Store)).MissedUntil, c.replacements[now.Name].missingUntil)
			t.WindowsAfter = o.Windows.PartialUntil(incomplete)
		}
		tables = append(tables, t)
	}
	return append(tables, c.collectedTables()...)
}

// hasFleetingRows reports whether a row may rightly be in only one of an operator's two stores. Rows and versions expire at
// slightly different moments, and a refill doesn't know which groups have become empty.
func (c *comparison) hasFleetingRows(o *ManifestOperator) bool {
	was, now := c.definitions(o)
	return was.TTL.MS+now.TTL.MS > 0 || now.isVersioned() || c.decisions[o.Store].Action == Refill
}

// haveSameLayout reports whether two stores have their rows under the same keys, with one plain value in each.
func (c *Change) haveSameLayout(was, now *ManifestStore) bool {
	isPlain := func(s *ManifestStore) bool {
		return len(s.valueTypes()) == 1 && layout(s.Value, s.Types) == ""
	}
	hasSameKeys := was.Kind == now.Kind && !hasOtherKeys(was, now) && !c.movesKeys(was, now)
	return hasSameKeys && was.Layout == now.Layout && isPlain(was) && isPlain(now)
}

func (s *ManifestStore) valueTypes() []plan.StoredType {
	return slices.DeleteFunc(slices.Clone(s.Types), func(t plan.StoredType) bool { return t.Key })
}

// adoptFindings records a verification's findings, by store.
func (s *Succession) adoptFindings(findings map[string]*Finding) {
	for store, f := range findings {
		e := s.new.entry(storePlace(store))
		e.Verified = f
		if f.Skipped > 0 {
			e.Rebuilt = SomeRecords
		}
		e.MissedUntil = max(e.MissedUntil, f.MissedUntil)
		s.new.put(e)
		if f.Withheld != "" {
			s.new.withhold(store)
		}
	}
}

// LastFindings describes the stores that the last deploy has rebuilt, with one line for each. m may be nil.
func (m *Manifest) LastFindings() (lines []string) {
	if m == nil {
		return nil
	}
	for _, e := range m.Entries {
		if store, _ := e.store(); e.Verified != nil && e.Generation == m.Generation && e.Verified.describe(store) != "" {
			lines = append(lines, e.Verified.describe(store))
		}
	}
	return lines
}
