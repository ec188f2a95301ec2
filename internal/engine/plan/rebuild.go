package plan

import (
	"regexp"
	"slices"
)

// RebuildApp returns the app ID under which one of an app's rebuilds runs, or the common prefix of these IDs if rebuild
// is "".
func RebuildApp(app, rebuild string) string { return app + "-rebuild-" + rebuild }

var rebuildApp = regexp.MustCompile(`^(.+)-rebuild-[0-9a-f]{8}$`)

// RebuildOwner returns the app for which a rebuild runs, or false if id isn't the result of [RebuildApp].
func RebuildOwner(id string) (app string, ok bool) {
	match := rebuildApp.FindStringSubmatch(id)
	if match == nil {
		return "", false
	}
	return match[1], true
}

// WithRebuilds returns a copy of the plan whose stores use the changelogs that rebuilds have written. ids maps store
// names to rebuild IDs. A program can't know these, so they come from the app's manifest.
func (p *Physical) WithRebuilds(ids map[string]string) *Physical {
	out := *p
	out.SubTopologies = slices.Clone(p.SubTopologies)
	for i := range out.SubTopologies {
		sub := &out.SubTopologies[i]
		sub.Stores = slices.Clone(sub.Stores)
		for j := range sub.Stores {
			sub.Stores[j].Rebuild = ids[sub.Stores[j].Name]
		}
	}
	return &out
}
