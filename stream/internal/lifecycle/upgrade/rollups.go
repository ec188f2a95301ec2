package upgrade

import (
	"slices"

	"github.com/leatlog/leat/stream/internal/manifest"
)

// A rollup's store is a snapshot and a journal, which only the release that wrote them can replay, and it lacks facts that today's
// rollup needs. Its samples are deleted once they are processed, so it can't be recomputed either. With the user's consent, such a
// rollup starts empty at the app's offsets. Its totals then restart at zero, which PromQL treats as a counter's reset.

// oldRollupFormats are the formats of the rollups' stores and repartition topics in 5b39a483 and 656e61fb.
var oldRollupFormats = []string{"rollup-1", "rollup-2"}

func isOldRollup(format string) bool { return slices.Contains(oldRollupFormats, format) }

func (m *matching) loseRollup(store string) {
	m.lose("the open intervals and the totals in store %q, which only the old rollup can read; the rollup would start empty", store)
}

// hasOldRollup reports whether a program would continue with a rollup of 656e61fb.
func hasOldRollup(recorded *manifest.Manifest, program func() *manifest.Manifest) bool {
	return slices.ContainsFunc(recorded.Stores, func(s manifest.Store) bool { return isOldRollup(s.Value) && program().Store(s.Name) != nil })
}

// matchRollups works out the conversion of an app of 656e61fb, whose other stores have today's formats.
func matchRollups(recorded, program *manifest.Manifest) *matching {
	m := &matching{old: &oldManifest{App: recorded.App}, program: program, converted: recorded.Clone(), work: work{KeepsOffsets: true}}
	for i, was := range recorded.Stores {
		if now := program.Store(was.Name); now != nil && isOldRollup(was.Value) {
			m.converted.Stores[i].Key = now.Key
			m.converted.Stores[i].Value = now.Value
			m.replaced = append(m.replaced, was.Changelog)
			m.loseRollup(was.Name)
		}
	}
	for i, was := range recorded.Repartitions {
		if now := program.Repartition(was.Topic); now != nil && isOldRollup(was.Value) {
			m.converted.Repartitions[i].Key = now.Key
			m.converted.Repartitions[i].Value = now.Value
			m.work.Repartitions = append(m.work.Repartitions, repartitionWork{Topic: was.Topic, Skip: true})
		}
	}
	return m
}
