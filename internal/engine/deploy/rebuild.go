package deploy

import (
	"cmp"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"maps"
	"slices"
	"strings"

	"github.com/leatlog/leat/internal/engine/entityinfo"
	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/engine/prop"
	"github.com/leatlog/leat/state"
)

// This file decides which stores a deploy recomputes from the input. docs/contributing/decisions/rebuilds.md describes
// the whole mechanism.

// Rebuild describes the run that recomputes some stores before a deploy takes over.
type Rebuild struct {
	// ID is the same for all processes that make this deploy, so they share the work and can resume it.
	ID string `json:"id"`
	// Stores are the stores that the app will adopt.
	Stores []string `json:"stores"`
	// Operators are the stores' operators and everything upstream of them.
	Operators []string `json:"operators"`
	// Inputs are the topics to read again.
	Inputs []string `json:"inputs"`
	// Repartitions are the previous program's topics between the inputs and the stores. They must be empty at the
	// cutover, because the rebuilt stores already include their records.
	Repartitions []Place `json:"-"`
}

// History holds the facts from the cluster that decide whether a store can be rebuilt.
type History struct {
	// Incarnation changes with each reset and restore of the app.
	Incarnation string
	Losses      map[string]Loss
	Commits     Commits
	// Running is set if the previous program still has processes.
	Running bool
}

// NeedsHistory reports whether [NewComparison] needs a [History], because the deploy may rebuild a store.
func NeedsHistory(running, program *Manifest) bool {
	c := &comparison{old: running, new: program}
	isOutdated := func(s ManifestStore) bool { return c.whyOutdated(&s) != "" }
	return running.Cutover != nil || slices.ContainsFunc(program.Stores, isOutdated)
}

// whyOutdated returns the reason for rebuilding a store, or "" if the store itself gives none.
func (c *comparison) whyOutdated(now *ManifestStore) string {
	was := c.old.anyStore(now.Name)
	owner := find(c.new.Operators, now.Operator)
	isNew := !c.old.hasPlace("store " + now.Name) // includes a retired store, but not one whose changelog the user has deleted
	missesPast := isNew && owner != nil && owner.Store == now.Name && c.readsOldInput(owner)
	switch {
	case was != nil && !slices.Equal(was.Versions, now.Versions):
		return "its Version, or one upstream, has changed"
	case was != nil && c.history != nil && c.old.Cutover.missed(was, c.history.Commits):
		return "an earlier program has processed more input since its rebuild"
	case missesPast && owner.Version > 1:
		return "it is new and has a Version"
	case !c.new.mirrorsTopic(now):
		return ""
	case missesPast:
		return "it is new, and the app has already read its topic"
	case was != nil && entityinfo.IsStatesFormat(now.Value) && was.Value != now.Value:
		return "the state or the Version of its entity has changed"
	case was != nil && c.hasOtherType(was, now):
		return "the type of its rows has changed"
	}
	return ""
}

// mirrorsTopic reports whether a store is a table with the current rows of a single topic, or with the states of an
// entity. The topic is the truth for such a table. If the program reads a further field, for example, the topic has had
// that field all along.
func (m *Manifest) mirrorsTopic(s *ManifestStore) bool {
	o := find(m.Operators, s.Operator)
	if o == nil || o.Store != s.Name || s.Permanent {
		return false
	}
	if o.Past != prop.LatestRow && !entityinfo.IsStatesFormat(s.Value) {
		return false
	}
	upstream := m.walk(o.Inputs, m.dependencies)
	hasState := slices.ContainsFunc(upstream, func(o *ManifestOperator) bool { return o.Store != "" })
	return !hasState && len(m.feedOf(o.Name).topics) == 1
}

// hasOtherType reports whether a stored type has changed without a migration.
func (c *comparison) hasOtherType(was, now *ManifestStore) bool {
	isChange := func(d Difference) bool { return d.Class == Incompatible || d.fields != nil }
	return !migrates(was.Types, now.Types) && slices.ContainsFunc(c.typeDifferences(was.contents(), now.contents()), isChange)
}

// typeDifferences compares stored types without reporting the differences.
func (c *comparison) typeDifferences(was, now contents) []Difference {
	scratch := &comparison{old: c.old, new: c.new}
	typeComparison{comparison: scratch}.compare(was, now)
	return scratch.found
}

// planRebuild gives new changelogs to the stores that will be rebuilt, and returns the rebuild or nil. It notes an
// obstacle for each outdated store that can't be rebuilt.
func (c *comparison) planRebuild() *Rebuild {
	c.obstacles = map[string]string{}
	stores := map[string]bool{}
	for i := range c.new.Stores {
		s := &c.new.Stores[i]
		owner := find(c.new.Operators, s.Operator)
		if owner == nil || c.whyOutdated(s) == "" {
			continue
		}
		together := c.rebuiltWith(owner)
		if obstacle := c.obstacle(together); obstacle != "" {
			c.obstacles[s.Name] = obstacle
			continue
		}
		for _, o := range together {
			stores[o.Store] = true
		}
	}
	if len(stores) == 0 {
		return nil
	}

	r := &Rebuild{ID: c.rebuildID(), Stores: slices.Sorted(maps.Keys(stores))}
	var owners []string
	for _, name := range r.Stores {
		s := find(c.new.Stores, name)
		s.setRebuild(c.new.App, r.ID)
		owners = append(owners, s.Operator)
	}
	for _, o := range c.new.walk(owners, c.new.dependencies) {
		r.Operators = append(r.Operators, o.Name)
		if o.Role == prop.Source {
			r.Inputs = append(r.Inputs, o.Topic)
		} else if t := find(c.old.Repartitions, c.new.topicOf(*o)); t != nil {
			r.Repartitions = append(r.Repartitions, Place{Operator: t.Operator, Topic: t.Topic})
		}
	}
	slices.Sort(r.Inputs)
	return r
}

// rebuildID identifies the step from the recorded manifest to the program. A later deploy never gets the same ID, even if
// it repeats the change, because adopting a rebuild starts a new generation.
func (c *comparison) rebuildID() string {
	stores, _ := json.Marshal(c.new.Stores) // they are plain data
	step := fmt.Append(stores, c.history.Incarnation, c.old.Generation, c.old.Structure(), c.new.Structure())
	return fmt.Sprintf("%08x", crc32.ChecksumIEEE(step))
}

// rebuiltWith returns an operator with a store, and the others whose stores must be rebuilt along with it:
//
//   - existing stores downstream, because they were computed from its previous results;
//   - new stores upstream, because they would otherwise start empty although the rebuilt store includes their past;
//   - stores that only make sense together with it, see [Manifest.beginTogether].
func (c *comparison) rebuiltWith(first *ManifestOperator) []*ManifestOperator {
	m := c.new
	together := []*ManifestOperator{first}
	for i := 0; i < len(together); i++ {
		rebuilt := together[i]
		partners, _ := m.beginTogether(rebuilt)
		upstream := m.walk([]string{rebuilt.Name}, m.dependencies)
		for j := range m.Operators {
			o := &m.Operators[j]
			if o.Store == "" || slices.Contains(together, o) {
				continue
			}
			exists := c.old.anyStore(o.Store) != nil
			isExistingDownstream := exists && slices.Contains(m.walk([]string{o.Name}, m.feeders), rebuilt)
			isNewUpstream := !exists && slices.Contains(upstream, o)
			if isExistingDownstream || isNewUpstream || slices.Contains(partners, o) {
				together = append(together, o)
			}
		}
	}
	return together
}

// dependencies returns the operators that must run for an operator to give its results. A processor's store depends on
// all processors that use it.
func (m *Manifest) dependencies(o *ManifestOperator) []string {
	if o.Role != prop.Store {
		return o.Inputs
	}
	var users []string
	for _, user := range m.Operators {
		if slices.Contains(user.Inputs, o.Name) {
			users = append(users, user.Name)
		}
	}
	return users
}

// feeders returns an operator's dependencies, except for the tables that it only looks up. Rebuilding the customers
// doesn't rebuild what the orders have computed by looking them up.
func (m *Manifest) feeders(o *ManifestOperator) []string {
	lookups := o.Inputs[len(o.senders()):]
	return slices.DeleteFunc(slices.Clone(m.dependencies(o)), func(name string) bool {
		input := find(m.Operators, name)
		return slices.Contains(lookups, name) && input != nil && input.Role != prop.Store
	})
}

// versionsOf returns the versions above 1 that some operators have, such as "filter 2". A stateless operator appears
// with its kind, because its default name changes when another operator is added.
func versionsOf(operators []*ManifestOperator) (versions []string) {
	for _, o := range operators {
		if o.Version > 1 && o.CopyOf == "" {
			versions = append(versions, fmt.Sprint(cmp.Or(o.Store, o.KindLabel), " ", o.Version))
		}
	}
	slices.Sort(versions)
	return versions
}

// anyStore returns the store with a name, whether it is in use or retired, or nil.
func (m *Manifest) anyStore(name string) *ManifestStore {
	return cmp.Or(find(m.Stores, name), find(m.RetiredStores, name))
}

func (s *ManifestStore) contents() contents { return contents{s.Key, s.Value, s.Types} }

// setRebuild gives a store the changelog of a rebuild, or its original changelog if id is "".
func (s *ManifestStore) setRebuild(app, id string) {
	if s.Changelog != "" && !s.Permanent {
		s.Rebuild = id
		s.Changelog = plan.ChangelogTopic(app, state.Spec{Name: s.Name, Rebuild: id})
	}
}

// Rebuilds maps each store that has ever been rebuilt to its last rebuild, for [plan.Physical.WithRebuilds]. m may be nil.
func (m *Manifest) Rebuilds() map[string]string {
	ids := map[string]string{}
	if m == nil {
		return ids
	}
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
	bound := *m
	bound.Stores = slices.Clone(m.Stores)
	for i := range bound.Stores {
		s := &bound.Stores[i]
		if s.Rebuild != ids[s.Name] {
			s.setRebuild(m.App, ids[s.Name])
		}
	}
	return &bound
}

// isRebuilt reports whether the deploy from old to m rebuilds a store.
func (m *Manifest) isRebuilt(store string, old *Manifest) bool {
	now := find(m.Stores, store)
	was := old.anyStore(store)
	return now != nil && now.Rebuild != "" && (was == nil || was.Rebuild != now.Rebuild)
}

// rebuilt describes a store that the deploy rebuilds.
func (c *comparison) rebuilt(now *ManifestStore) {
	why := cmp.Or(c.whyOutdated(now), "it must match another rebuilt store")
	what := fmt.Sprintf("store %q is recomputed from the input, because %s", now.Name, why)
	outputs := c.new.outputsOf(find(c.new.Operators, now.Operator))
	var effects []string
	if len(outputs.tables) > 0 {
		effects = append(effects, "changed rows will be written to "+c.new.describeOutputs(outputs.tables))
	}
	if len(outputs.streams) > 0 {
		effects = append(effects, "only future updates will reach the stream to "+c.new.describeOutputs(outputs.streams))
	}
	c.add(Rebuilt, now.Operator, "", what, strings.Join(effects, "; "))
}

// notRebuilt reports an outdated store that can't be rebuilt. A new store has nothing to lose, so it starts from now.
func (c *comparison) notRebuilt(now *ManifestStore) {
	why := c.whyOutdated(now)
	if why == "" {
		return
	}
	obstacle := cmp.Or(c.obstacles[now.Name], "this comparison has no access to the input topics (the program's --plan has)")
	what := fmt.Sprintf("store %q should be rebuilt, because %s, but %s", now.Name, why, obstacle)
	was := find(c.old.Stores, now.Name)
	switch {
	case was == nil:
		if c.history != nil {
			c.add(New, now.Operator, "", what, "")
		}
	case !slices.Equal(was.Versions, now.Versions):
		c.found = append(c.found, Difference{
			Class: Incompatible, Operator: now.Operator, What: what, final: true,
			Do: fmt.Sprintf("keep the deployed versions (%s), so that the change applies only to new records",
				cmp.Or(strings.Join(was.Versions, ", "), "all 1")),
		})
	case !c.hasOtherType(was, now): // a table of states, or a missed cutover
		c.add(Incompatible, now.Operator, "", what, fmt.Sprintf("start the app over with `leat app reset %s`", c.new.App))
	case slices.ContainsFunc(c.typeDifferences(was.contents(), now.contents()), Difference.addsField):
		c.add(Incompatible, now.Operator, "", what, "to keep the stored rows, fill in the new field with the option topology.Migrate")
	default: // the comparison of the types refuses the deploy, and names the ways out
		c.add(Safe, now.Operator, "", what, "")
	}
}

func (d Difference) addsField() bool {
	return slices.ContainsFunc(d.fields, func(f fieldChange) bool { return !f.dropped })
}

// needsDrain adds a difference for each topic that must be empty at the cutover of a rebuild.
func (c *comparison) needsDrain(r *Rebuild) {
	for _, p := range r.Repartitions {
		c.found = append(c.found, Difference{
			Class: Safe, Operator: p.Operator, Topics: []string{p.Topic}, forgetsWaiting: true, final: true,
			What: fmt.Sprintf("topic %s leads to a rebuilt store and must be empty at the cutover", p.Topic),
		})
	}
}

// replacedChangelog refuses a store that would start with a changelog which a rebuild has replaced. That happens if the
// rebuilt changelog was deleted by hand.
func (c *comparison) replacedChangelog(now *ManifestStore) {
	for _, retired := range c.old.RetiredStores {
		if !now.Permanent && now.Changelog != "" && retired.Changelog == now.Changelog && retired.Name != now.Name {
			c.add(Incompatible, now.Operator, "", fmt.Sprintf("store %q would continue with its rows from before a rebuild", now.Name),
				fmt.Sprintf("delete topic %s, so that it begins like a new store", retired.Changelog))
		}
	}
}
