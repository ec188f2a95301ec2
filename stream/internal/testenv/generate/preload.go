package generate

import (
	"slices"

	"github.com/leatlog/leat/stream/internal/manifest"
	"github.com/leatlog/leat/stream/internal/testenv/model"
)

// A rebuild can fill an added table from an added source, before the app takes over. An added stream of that table's updates
// then begins with the table's rows instead of its earlier updates, like any new output of an existing table. See
// "Add an operator" in docs/guides/change.md.

// hasPreloadedInput reports whether a rebuild has read one of an output's sources on behalf of the app.
func (c Case) hasPreloadedInput(to int) bool {
	if c.Deployed == nil {
		return false
	}
	return slices.ContainsFunc(graphOf(c.Program).sources(to), func(source int) bool {
		return slices.ContainsFunc(c.Deployed.Preloads[c.Topic(source)].Offsets, func(offset int64) bool { return offset > 0 })
	})
}

// preload describes the deploy for the model.
func (c Case) preload() (p model.Preload) {
	type partition struct {
		source int
		number int32
	}
	offsets := map[partition]int64{}
	preloaded := c.Deployed.Preloaded()
	for _, e := range c.Events() {
		of := partition{e.Source, e.Partition}
		if offsets[of] < preloaded.At(c.Topic(e.Source), e.Partition) {
			p.Read = append(p.Read, e)
		} else {
			p.Rest = append(p.Rest, e)
		}
		offsets[of]++
	}
	g := graphOf(c.Program)
	for id, s := range c.Program {
		isRebuilt := func(store manifest.Store) bool { return store.Operator == stepName(id) && store.Rebuild != "" }
		switch {
		case s.How.History, slices.ContainsFunc(c.Deployed.Stores, isRebuilt):
			p.Rebuilt = append(p.Rebuilt, id)
		case s.Op == model.To, g.hasStore(id):
			p.Added = append(p.Added, id)
		}
	}
	return p
}

// afterPreload returns the records that a stream's output must have if [Case.hasPreloadedInput]. got has its actual records by key.
func (c Case) afterPreload(to int, from shape, got map[string][]model.Record) map[string][]model.Record {
	emitted, backfilled := model.RunPreloaded(c.Program, c.preload())
	want := byKeys(emitted[to], from)
	if !graphOf(c.Program).isTableOutput(to) {
		return want
	}
	// A table's output is filled alongside the input. If a key's row is 2, and its updates are 3 and 4, the backfill sends the
	// row that it finds: the output has 2 3 4, or 3 3 4, or 3 4 4.
	for key, updates := range byKeys(emitted[to][backfilled[to]:], from) {
		for i, row := range updates {
			late := slices.Clone(updates)
			if isDeleted := row.Value == ""; !isDeleted {
				late = slices.Insert(late, i, row)
			}
			if c.matches(got[key], late) {
				want[key] = late
			}
		}
	}
	return want
}
