package plan

import (
	"cmp"
	"regexp"
	"slices"
	"strings"
)

// RebuildApp returns the app ID under which one of an app's rebuilds runs, or the common prefix of these IDs if rebuild
// is "".
func RebuildApp(app, rebuild string) string { return OwnName(app, "rebuild", rebuild) }

// RebuildScope says which part of a program a rebuild runs.
type RebuildScope struct {
	// Operators must include everything upstream of its members, as far as the tables in Changelogs.
	Operators  []string
	Changelogs []ChangelogInput
	Collectors []Collector
}

var rebuildApp = regexp.MustCompile(`^(.+)-rebuild-[0-9a-f]{8}$`)

// RebuildOwner returns the app for which a rebuild runs, or false if id isn't the result of [RebuildApp].
func RebuildOwner(id string) (app string, ok bool) {
	match := rebuildApp.FindStringSubmatch(id)
	if match == nil {
		return "", false
	}
	return match[1], true
}

// ServingApp returns the app for which a rebuild runs, or id itself if it isn't a rebuild's.
func ServingApp(id string) string {
	owner, _ := RebuildOwner(id)
	return cmp.Or(owner, id)
}

// IsAppOrRebuild reports whether id is the ID of the app itself or of one of its rebuilds.
func IsAppOrRebuild(app, id string) bool { return id == app || ServingApp(id) == app }

// RebuildOfChangelog returns the rebuild's ID in a changelog's name, or false unless the topic is named like the changelog
// of one of app's rebuilds.
func RebuildOfChangelog(app, topic string) (id string, ok bool) {
	rest, hasPrefix := strings.CutPrefix(topic, RebuildApp(app, ""))
	id, _, _ = strings.Cut(rest, "-")
	_, isID := RebuildOwner(RebuildApp(app, id))
	return id, hasPrefix && isID && strings.HasSuffix(topic, changelogSuffix)
}

// WithRebuilds returns a copy of the plan whose stores use the changelogs that rebuilds have written. ids maps store
// names and collected outputs to rebuild IDs. A program can't know these, so they come from the app's manifest.
func (p *Physical) WithRebuilds(ids map[string]string) *Physical {
	out := *p
	out.Rebuilds = ids
	out.SubTopologies = slices.Clone(p.SubTopologies)
	for i := range out.SubTopologies {
		sub := &out.SubTopologies[i]
		sub.Stores = slices.Clone(sub.Stores)
		for j := range sub.Stores {
			sub.Stores[j].Rebuild = ids[sub.Stores[j].Name]
		}
	}
	graces := GracesOf(out.SubTopologies)
	for i := range out.SubTopologies {
		out.SubTopologies[i].Graces = graces
	}
	return &out
}

// Past says what happens to an operator's existing state when a deploy raises its topology.Version.
type Past string

// The choices.
const (
	// Exactly rebuilds the stores from all earlier records, or else refuses the deploy.
	Exactly Past = ""
	// FromRetained rebuilds the stores from the records that the inputs still have.
	FromRetained Past = "retained"
	// FromNow lets the operator's store start empty.
	FromNow Past = "now"
)

// Bounds limits which windows an operator may close during a rebuild. They must match the windows that the serving
// program has closed, or results would be lost or repeated. See package cut.
type Bounds struct {
	// Pinned is set if the serving program has a version of this windowed store. Closed is then the end of the last
	// window that it has closed in this partition, or NoTime. The operator must keep all later windows open.
	// If a table with a time-to-live is pinned, Closed is the time up to which its rows expire.
	Pinned bool
	Closed int64
	// IdleLag is how far before Closed the serving program still accepts records, because an idle partition lags. A rebuilt
	// store must keep those windows, or the corrections would miss the records that are in flight to them.
	IdleLag int64
	// Finish is set once the operator has received all of its records. It then advances to Watermark without waiting
	// for its own watermark. If it is pinned and emits final results, it also closes the windows up to Closed.
	Finish    bool
	Watermark int64
}

// IdleSuffix is added to a store's name to report a second end with [Processor.Closed], while an aggregation that emits updates
// waits for an idle partition. The windows up to that end are closed even for that partition.
const IdleSuffix = "@idle"
