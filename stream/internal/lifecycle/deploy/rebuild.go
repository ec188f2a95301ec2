package deploy

import (
	"cmp"
	"fmt"
	"hash/crc32"
	"maps"
	"slices"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/internal/plan/walk"
	"github.com/leatlog/leat/state"
)

// Rebuild describes the run that recomputes some stores before a deploy takes over.
// docs/contributing/decisions/rebuilds.md describes the whole mechanism.
type Rebuild struct {
	// ID is the same for all processes that make this deploy, so they share the work and can resume it.
	ID string `json:"id"`
	// Stores are the stores that the app will adopt.
	Stores []string `json:"stores"`
	// Outputs lists the new output topics that use WithHistory. The rebuild writes no other outputs.
	Outputs []string `json:"outputs,omitempty"`
	// Collectors describes the keyed outputs whose results the rebuild keeps for the app to send. See collected.go.
	Collectors []plan.Collector `json:"collectors,omitempty"`
	// Operators are the operators of the stores and outputs, and everything upstream of them as far as Changelogs.
	Operators []string `json:"operators"`
	// Inputs are the topics to read again.
	Inputs []string `json:"inputs"`
	// Retraced maps the Inputs whose rescales the rebuild retraces to their original partition counts.
	Retraced map[string]int32 `json:"-"`
	// NewInputs lists the Inputs that the rebuild reads on behalf of the app. See new_inputs.go.
	NewInputs []string `json:"new_inputs,omitempty"`
	// Changelogs describes the stores that are migrated, and the tables whose rows refill other tables.
	Changelogs []plan.ChangelogInput `json:"changelogs,omitempty"`
	// LookedUp lists the Inputs that only fill tables for the rebuild's lookups. The app adopts none of those tables, so
	// the rebuild may read further in these inputs than the app has.
	LookedUp []string `json:"-"`
	// LacksInput is set if records that the app has read may be gone.
	LacksInput bool `json:"-"`
	// LoadFirst lists the compacted inputs and the changelogs whose current rows the rebuild loads before all other input.
	LoadFirst []string `json:"load_first,omitempty"`
	// LoadToEnd is the subset of LoadFirst that is loaded even beyond the app's offsets. If the app hasn't read a customer's
	// new address, compaction may still have removed the old one. Reading further is only safe if the app adopts none of
	// the topic's tables, because the app will process the same updates again.
	LoadToEnd []string `json:"load_to_end,omitempty"`
	// Expiring has the tables whose rows must expire in step with the serving program's, by operator.
	Expiring map[string]Pin `json:"-"`
	// Closing has the operators whose windows must close in step with the serving program's.
	Closing map[string]Pin `json:"-"`
	// Seeds is set for the stores that catch up.
	Seeds Seeds `json:"-"`

	// compared is the comparison that has asked for the rebuild.
	compared *comparison
}

// Scope returns the argument for [plan.Physical.ForRebuild].
func (r *Rebuild) Scope() plan.RebuildScope {
	return plan.RebuildScope{Operators: r.Operators, Changelogs: r.Changelogs, Collectors: r.Collectors}
}

// Pin ties a store in a rebuild to the serving program's store.
type Pin struct {
	Serving *ManifestStore
	// MustMatch is unset if the corrections would make up for results that have fallen due in only one of the stores.
	MustMatch bool
}

// Subjects names the stores that the rebuild fills, and the operators whose results it collects.
func (r *Rebuild) Subjects() []string {
	names := slices.Clone(r.Stores)
	for _, c := range r.Collectors {
		names = append(names, c.Sink)
	}
	return names
}

// History holds the facts from the cluster that decide whether a store can be rebuilt. The zero value describes an app
// whose inputs are complete.
type History struct {
	// Incarnation changes with each reset and restore of the app, and with each build of the program. A rebuild resumes
	// only within one incarnation.
	Incarnation string
	Commits     Commits
	// Pending is the rebuild that the process has already begun for this deploy, or nil.
	Pending *Rebuild
	// Starts has the first retained offset of each input partition.
	Starts plan.Offsets
	// LostTombstones lists the compacted inputs that may have dropped tombstones which [Ledger.Previous] never read. It also
	// lists the places of the removed outputs whose tables' changelogs may have dropped tombstones since the removal.
	LostTombstones []string
	// AtLeastOnce is set if the program runs without transactions.
	AtLeastOnce bool
	// The remaining fields are by input topic. Records counts the retained offsets that the app has processed.
	Losses      map[string]Loss
	Truncations map[string][]Truncation
	Records     map[string]int64
}

// NeedsHistory reports whether [NewComparison] needs a [History].
func NeedsHistory(running, program *Manifest) bool {
	c := &comparison{Change: NewChange(running, program.withChangelogsOf(running))}
	if c.ranBefore() {
		return true
	}
	if running.IsRecorded() && len(running.Stores) > 0 && lacks(running.InputTopics(), program.InputTopics()) {
		return true // the app may still have offsets in the added input
	}
	isReAdded := func(sink *ManifestOperator) bool { return running.retired(program.place(sink)) != nil }
	if slices.ContainsFunc(c.new.storeOperators(), c.lacksClosedWindows) || slices.ContainsFunc(c.new.sinks(), isReAdded) {
		return true
	}
	isOutdated := func(o *ManifestOperator) bool { return c.whyOutdated(o) != "" || c.rewrites(c.definitions(o)) }
	isRemoved := func(s ManifestStore) bool { return find(program.Stores, s.Name) == nil }
	regainsInput := func(s ManifestStore) bool { return len(c.returningInputs(s)) > 0 }
	return len(c.addedHistoryOutputs()) > 0 || slices.ContainsFunc(program.Topics, c.addsLoadFirst) ||
		slices.ContainsFunc(c.new.storeOperators(), isOutdated) || slices.ContainsFunc(running.Stores, isRemoved) ||
		slices.ContainsFunc(running.Stores, regainsInput) || slices.ContainsFunc(c.new.sinks(), c.wantsCollection)
}

// replaceChangelogs gives new changelogs to the stores that the deploy doesn't keep. It returns the rebuild, or nil.
func (c *comparison) replaceChangelogs() *Rebuild {
	r := &Rebuild{ID: c.changelogID(Replay), compared: c}
	emptyID := c.changelogID(StartEmpty)
	var last []string
	for i := range c.new.Stores {
		s := &c.new.Stores[i]
		o := find(c.new.Operators, s.Operator)
		if o == nil || c.decisions[o.Store] == nil {
			continue
		}
		c.isMigrated[s.Name] = c.decisions[o.Store].Action == Migrate
		switch action := c.decisions[o.Store].Action; {
		case !s.IsReplaceable():
		case action == Migrate && c.rewrites(c.definitions(o)):
			c.fillIn(r, s, &replacement{missingUntil: plan.NoTime})
		case action == Replay, action == Refill:
			c.fillIn(r, s, &replacement{missingUntil: c.missingUntil(o)})
			last = append(last, o.Name)
		case action == CatchUp:
			c.fillIn(r, s, &replacement{catchesUp: true, missingUntil: c.old.entryOfPrevious(o.Store).MissedUntil})
			r.LacksInput = true
			last = append(last, o.Name)
		case action == StartEmpty && slices.Contains(c.old.InternalTopics(), s.Changelog), c.hasMissedRescale(s):
			s.setRebuild(c.new.App, emptyID)
			c.replacements[s.Name] = &replacement{isEmpty: true}
		}
		s.Migrated = c.migratedVersion(s)
	}
	for _, o := range c.republished {
		r.Outputs = append(r.Outputs, o.Topic)
		last = append(last, o.Name)
	}
	last = append(last, c.addCollectors(r)...)
	c.takeSnapshots(r)
	r.Changelogs = c.changelogInputs()
	if len(last) == 0 && len(r.Changelogs) == 0 {
		return nil
	}
	replayed := c.rebuiltOperators(last)
	for _, o := range replayed {
		r.Operators = append(r.Operators, o.Name)
		r.LacksInput = r.LacksInput || len(c.choosers(o, plan.FromRetained)) > 0
		if o.Role != prop.Source {
			continue
		}
		r.Inputs = append(r.Inputs, o.Topic)
		r.LacksInput = r.LacksInput || c.history.Losses[o.Topic].Beginning
		if c.isNewInput(o.Topic) {
			r.NewInputs = append(r.NewInputs, o.Topic)
		}
		isAdopted := func(table *ManifestOperator) bool { return c.isRebuilt(table.Store) }
		isFed := func(end *ManifestOperator) bool { return slices.Contains(c.new.inputsFeeding(end), o.Topic) }
		if !slices.ContainsFunc(c.new.behind(o.Name), isAdopted) && !slices.ContainsFunc(c.new.named(last), isFed) {
			r.LookedUp = append(r.LookedUp, o.Topic)
		}
		if c.needsCurrentRows(o, replayed) {
			r.LoadFirst = append(r.LoadFirst, o.Topic)
			if !slices.ContainsFunc(c.new.behind(o.Name), isAdopted) {
				r.LoadToEnd = append(r.LoadToEnd, o.Topic)
			}
		}
	}
	for _, table := range c.loadedTables() {
		r.LoadFirst = append(r.LoadFirst, find(c.old.Stores, table.Store).Changelog)
		r.LacksInput = true
	}
	slices.Sort(r.Inputs)
	r.Retraced = c.retracedAmong(r.Inputs)
	r.Expiring = c.expiryPins(last)
	r.Closing = c.windowPins(last)
	r.Seeds = c.seeds(replayed)
	return r
}

// hasMissedRescale reports whether a store is an index that returns, and whose retired changelog has too few partitions. Such an
// index can start empty, because its operator fills it from the main store.
func (c *Change) hasMissedRescale(s *ManifestStore) bool {
	was := find(c.old.RetiredStores, s.Name)
	return s.isIndex() && was != nil && was.Partitions < s.Partitions
}

// fillIn gives a store a new changelog, which a rebuild fills.
func (c *comparison) fillIn(r *Rebuild, s *ManifestStore, how *replacement) {
	s.setRebuild(c.new.App, r.ID)
	c.replacements[s.Name] = how
	r.Stores = append(r.Stores, s.Name)
}

// changelogID identifies the new changelogs that one action needs in this deploy. A later deploy never gets the same ID,
// even if it repeats the change, because replacing a store starts a new generation.
func (c *comparison) changelogID(action Action) string {
	step := fmt.Append(nil, action, cmp.Or(c.history, &History{}).Incarnation, c.old.Generation, c.old.Structure(), c.new.Structure())
	for _, s := range c.new.Stores {
		if d := c.decisions[s.Name]; d != nil && d.Action == action {
			step = fmt.Appendln(step, s.Name, s.Value, s.RetentionMS, s.TTL, s.Partitions)
		} else if d != nil && slices.Contains([]Action{Migrate, Refill, CatchUp}, d.Action) {
			step = fmt.Appendln(step, s.Name, d.Action)
		}
	}
	for _, table := range c.loadedTables() {
		step = fmt.Appendln(step, table.Store)
	}
	for _, sink := range c.collectedSinks() {
		filters, _ := c.fixedFilters(sink)
		step = fmt.Appendln(step, sink.Name, filters)
	}
	return fmt.Sprintf("%08x", crc32.ChecksumIEEE(step))
}

// rebuiltWith returns an operator, and the others whose stores must be rebuilt along with it:
//
//   - existing stores downstream, because they were computed from its previous results;
//   - new stores upstream, because they would otherwise start empty although the rebuilt store includes their past;
//   - joins upstream whose stores would differ from the rebuild's. The other stores downstream of those can stay;
//   - stores that only make sense together with it, see [Description.beginTogether].
func (c *comparison) rebuiltWith(first *ManifestOperator) []*ManifestOperator {
	m := c.new
	return walk.From([]*ManifestOperator{first}, func(rebuilt *ManifestOperator) []*ManifestOperator {
		partners := m.beginTogether(rebuilt)
		upstream := m.upstream(rebuilt)
		hasOtherResults := c.whyJoinDiffers(rebuilt) == ""
		return slices.DeleteFunc(m.storeOperators(), func(o *ManifestOperator) bool {
			isDownstream := hasOtherResults && c.followsRebuilds(o) && slices.Contains(m.walk([]string{o.Name}, m.feeders), rebuilt)
			isNewUpstream := slices.Contains(upstream, o) && (find(c.old.Stores, o.Store) == nil || c.whyJoinDiffers(o) != "")
			return !isDownstream && !isNewUpstream && !slices.Contains(partners, o)
		})
	})
}

// followsRebuilds reports whether an operator's store must be rebuilt when an upstream store is. Queues and Permanent
// stores are exempt, because rebuilding them would repeat side effects. So are stores for which the user has chosen a
// migration or FromNow.
func (c *comparison) followsRebuilds(o *ManifestOperator) bool {
	was := find(c.old.Stores, o.Store)
	now := find(c.new.Stores, o.Store)
	if was == nil || o.onlyHolds() || !now.IsReplaceable() {
		return false
	}
	return !c.migrates(was, now) && c.decisions[o.Store].Action != StartEmpty
}

// anyStore returns the named store, whether active or retired, or nil.
func (m *Manifest) anyStore(name string) *ManifestStore {
	return cmp.Or(find(m.Stores, name), find(m.RetiredStores, name))
}

func (s *ManifestStore) contents() contents { return contents{s.Key, s.Value, s.Types} }

// setRebuild gives a store the changelog of a rebuild, or its original changelog if id is "".
func (s *ManifestStore) setRebuild(app, id string) {
	if s.IsReplaceable() {
		s.Rebuild = id
		s.Changelog = plan.ChangelogTopic(app, state.Spec{Name: s.Name, Rebuild: id})
	}
}

// rebuildInChangelog returns the ID that [ManifestStore.setRebuild] has put into the changelog's name, or "".
func (s *ManifestStore) rebuildInChangelog(app string) string {
	id, isRebuilt := plan.RebuildOfChangelog(app, s.Changelog)
	isOriginal := s.Permanent || s.Changelog == plan.ChangelogTopic(app, state.Spec{Name: s.Name})
	if !isRebuilt || isOriginal {
		return ""
	}
	return id
}

// Rebuilds maps each store that has ever been rebuilt, and each place in [Description.Collected], to its last rebuild. That is
// the argument for [plan.Physical.WithRebuilds]. m may be nil.
func (m *Manifest) Rebuilds() map[string]string {
	ids := map[string]string{}
	if m == nil {
		return ids
	}
	maps.Copy(ids, m.Collected)
	for _, s := range slices.Concat(m.RetiredStores, m.Stores) {
		if s.Rebuild != "" {
			ids[s.Name] = s.Rebuild
		}
	}
	return ids
}

// withChangelogsOf returns a copy of a program's manifest in which the stores have the changelogs that the app uses now.
func (m *Manifest) withChangelogsOf(running *Manifest) *Manifest {
	ids := running.Rebuilds()
	bound := m.Clone()
	draft{&bound.Description}.noteCollected(ids)
	for i := range bound.Stores {
		s := &bound.Stores[i]
		s.Migrated = s.lastMigration()
		if was := cmp.Or(running, &Manifest{}).anyStore(s.Name); was != nil {
			s.Migrated = cmp.Or(s.Migrated, was.lastMigration(), was.Migrated)
		}
		if s.Rebuild != ids[s.Name] {
			s.setRebuild(m.App, ids[s.Name])
		}
	}
	return bound
}

// Pins returns the serving program's version of a windowed store, or nil if it has no comparable store. A rebuild
// must not close windows that are still open in the returned store. d describes the serving program, and program
// is the new one.
func (d *Description) Pins(program *Manifest, store string) *ManifestStore {
	was := find(d.Stores, store)
	now := find(program.Stores, store)
	if was == nil || now == nil || !d.hasWindows(was) || !program.hasWindows(now) || areOfJoin(was.Windows) != areOfJoin(now.Windows) {
		return nil
	}
	return was
}

// windowPins returns [Rebuild.Closing] for a rebuild that fills the stores and outputs of some operators.
func (c *comparison) windowPins(names []string) map[string]Pin {
	pins := map[string]Pin{}
	for _, o := range c.rebuiltOperators(names) {
		was := c.old.Pins(c.new, o.Store)
		if was == nil {
			continue
		}
		isCorrected := areOfJoin(was.Windows) && c.hasSameKeys(was, o) && !c.new.needsExactTimers(o, c.new.named(names))
		pins[o.Name] = Pin{Serving: was, MustMatch: was.Holds != prop.HoldsNothing && !isCorrected}
	}
	return pins
}

// hasSameKeys reports whether each record reaches a rebuilt store with the key that it had in the previous one, as far as Leat can tell.
func (c *Change) hasSameKeys(was *ManifestStore, o *ManifestOperator) bool {
	rekeyings := func(m *Manifest, last string) (lines []string) {
		for _, from := range m.walk([]string{last}, (*ManifestOperator).senders) {
			if from.ChangesKey() {
				lines = append(lines, fmt.Sprint(from.KindLabel, from.Version))
			}
		}
		return lines
	}
	return slices.Equal(rekeyings(c.old, was.Operator), rekeyings(c.new, o.Name))
}

func areOfJoin(w *plan.Windows) bool { return w != nil && w.Kind == plan.JoinWindows }

// Upstream returns the topics whose records reach an operator, and the other stores that they pass on the way.
func (d *Description) Upstream(operator string) (topics, stores []string) {
	o := find(d.Operators, operator)
	for _, from := range d.reaching(o) {
		if from.Store != "" && from != o {
			stores = append(stores, from.Store)
		}
	}
	return d.topicsBefore(o), stores
}

// Merges reports whether the program processes each of some groups of inputs in event-time order.
func (d *Description) Merges(groups ...plan.MergedInputs) bool {
	for _, group := range groups {
		if !slices.ContainsFunc(d.MergedInputs, func(own plan.MergedInputs) bool { return own.Includes(group) }) {
			return false
		}
	}
	return true
}
