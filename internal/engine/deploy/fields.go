package deploy

import (
	"fmt"
	"slices"
	"strings"

	"github.com/leatlog/leat/internal/engine/plan"
)

// A program that only adds a field to its stored values can share the tasks with the former one, so that a rolling deploy needs no
// pause. But the former program reads a row without that field, and would erase it when it writes the row again. So a task that
// the new program has written to must never return to the former one.
//
// For that, the manifest has the generation in which each field was added. A task that writes to a store commits the latest of these
// as [checkpoint.Deployed.Fields], and the leader of the group gives it only to processes of that or a later generation.

// fieldChange is a field that a program adds to the values in a topic, or that it lacks.
type fieldChange struct {
	// key is that of Manifest.Fields, and path the name of the field for users, such as "address.city".
	key, path string
	dropped   bool
}

func fieldPrefix(topic string) string { return topic + " " }

// noteFields sets Fields, and reports whether the program adds any. These belong to the next generation.
func (m *Manifest) noteFields(old *Manifest) (grown bool) {
	m.Fields = map[string]int64{}
	for key, generation := range old.Fields {
		if topic, _, _ := strings.Cut(key, " "); slices.ContainsFunc(m.Stores, func(s ManifestStore) bool { return s.Changelog == topic }) || find(m.Repartitions, topic) != nil {
			m.Fields[key] = generation
		}
	}
	for _, d := range Compare(old, m) {
		for _, f := range d.fields {
			delete(m.Fields, f.key)
			if !f.dropped {
				m.Fields[f.key] = m.Generation + 1
				grown = true
			}
		}
	}
	return grown
}

// dropped returns the fields that the program lacks, if nothing else is wrong with a type.
func (d *Difference) dropped() (paths []string) {
	for _, f := range d.fields {
		if f.dropped {
			paths = append(paths, f.path)
		}
	}
	return paths
}

// DropFields makes those differences safe in which the program lacks only some of the named fields.
func DropFields(differences []Difference, names []string) {
	for i := range differences {
		d := &differences[i]
		if paths := d.dropped(); paths != nil && !slices.ContainsFunc(paths, func(path string) bool { return !slices.Contains(names, path) }) {
			d.Class = Safe
			d.Do = fmt.Sprintf("Config.DropFields gives up %s", listOf("field", paths))
			d.Topics = nil
			d.forgetsWaiting = false
			d.instead = ""
		}
	}
}

// Former reports whether a program is one that has run before the recorded one, and lacks nothing but the fields that were added since.
// It returns the generation of that program.
func Former(recorded, program *Manifest, differences []Difference) (generation int64, is bool) {
	generation = recorded.Generation
	for _, d := range differences {
		if d.fields == nil && (d.Class == Incompatible || d.forgetsWaiting) {
			return 0, false
		}
		for _, f := range d.fields {
			added, known := recorded.Fields[f.key]
			if !known || !f.dropped {
				return 0, false
			}
			generation = min(generation, added-1)
			is = true
		}
	}
	return generation, is && recorded.Structure() == program.Structure()
}

// AsFormer returns the deployment of the recorded manifest for a program of an earlier generation with the same structure.
func (m *Manifest) AsFormer(program *Manifest, generation int64) *plan.Deployment {
	own := *program
	own.Generation = generation
	own.Starts = m.Starts
	own.Corrections = m.Corrections
	own.RetiredStores = m.RetiredStores
	own.Backfilled = m.Backfilled
	own.Fields = map[string]int64{}
	own.Ranks = keepRanks(program.Ranks, m.Ranks)
	for key, added := range m.Fields {
		if added <= generation {
			own.Fields[key] = added
		}
	}
	return own.Deployment()
}

// Fields returns the greatest [checkpoint.Deployed.Fields] of a task with some sources.
func (c Commits) Fields(sources []string, partition int32) (generation int64) {
	for _, topic := range sources {
		if int(partition) < len(c[topic]) {
			generation = max(generation, c[topic][partition].Checkpoint.Work.Deployed.Fields)
		}
	}
	return generation
}
