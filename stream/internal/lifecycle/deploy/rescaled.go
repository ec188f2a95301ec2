package deploy

import (
	"maps"
	"slices"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/manifest"
)

// Rescaled returns a copy of the manifest in which some topics, and the stores that they feed, have a new partition count.
func Rescaled(m *manifest.Manifest, topics []string, partitions int32) *manifest.Manifest {
	next := m.Clone()
	next.RescaledTo = partitions
	isSplit := func(topic string) bool { return slices.Contains(topics, topic) }
	for _, list := range [][]manifest.Topic{next.Topics, next.Repartitions} {
		for i := range list {
			if isSplit(list[i].Topic) {
				list[i].Partitions = partitions
			}
		}
	}
	for i := range next.Stores {
		if slices.ContainsFunc(next.Stores[i].Sources, isSplit) {
			next.Stores[i].Partitions = partitions
		}
	}
	return next
}

// WithCopies returns a copy of the manifest in which some changelogs are retired, and replaced by copies. The copies
// are named like the changelogs of a rebuild with the given ID.
//
// A copy has all of its original's rows and tombstones. So unlike after a rebuild, the stores keep their history, and
// whatever refers to an original now refers to its copy.
func WithCopies(m *manifest.Manifest, changelogs []string, id string) *manifest.Manifest {
	next := m.Clone()
	copies := map[string]string{}
	for i, original := range m.Stores {
		if !slices.Contains(changelogs, original.Changelog) {
			continue
		}
		next.Stores[i].SetRebuild(m.App, id)
		copies[original.Changelog] = next.Stores[i].Changelog
		original.Name = retiredName(next, &original)
		next.RetiredStores = append(next.RetiredStores, original)
		if !original.IsIndex() { // like any retired store, it needs an entry, but nothing can ever resume it
			next.Put(manifest.Entry{Place: manifest.StorePlace(original.Name), MissedUntil: plan.NoTime, End: manifest.Forgotten})
		}
	}
	next.SortLists()

	followCopies := func(byStore map[string]string) map[string]string {
		byStore = maps.Clone(byStore)
		for store, changelog := range byStore {
			if copied, found := copies[changelog]; found {
				byStore[store] = copied
			}
		}
		return byStore
	}
	for i, e := range next.Entries {
		next.Entries[i].Changelogs = followCopies(e.Changelogs)
	}
	if m.Previous != nil {
		next.Previous = new(*m.Previous)
		next.Previous.Changelogs = followCopies(m.Previous.Changelogs)
	}
	return next
}
