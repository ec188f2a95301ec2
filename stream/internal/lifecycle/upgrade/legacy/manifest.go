package legacy

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
	"github.com/leatlog/leat/stream/internal/manifest"
)

// A manifest of format 2 describes the program as today's manifests do. But it has only fragments of a ledger, with
// checksums instead of offsets, so a retired store or output counts as outdated if it is re-added.
//
// The console decodes manifests that it can't trust, so the conversion never walks the graph. [manifest.Manifest.Entry]
// supplies the current inputs later.

const secondFormat = 2

// unknownTopicID is the ID of a former input. It equals no real ID, because the topic may have been recreated.
const unknownTopicID = "unknown"

// Committed returns an app's committed offsets. Few conversions call it.
type Committed func() (plan.Offsets, error)

// fragments holds the fields of format 2 that the ledger replaces.
type fragments struct {
	Topics []struct {
		Topic, ID     string
		EverCompacted bool `json:"ever_compacted"`
	}
	Stores         []storeHistory
	RetiredStores  []storeHistory `json:"retired_stores"`
	RetiredOutputs []struct {
		Place manifest.Place
		Store string
		Table bool
	} `json:"retired_outputs"`
	WindowSizes map[string]string `json:"window_sizes"`
	// Starts lists the places that deploys have added. All tasks have finished the backfills up to generation Backfilled.
	Starts []struct {
		Place            manifest.Place
		Generation, Time int64
	}
	Backfilled int64
	// HeadStart says that a rebuild has read some inputs further than the app.
	HeadStart struct {
		Stores  []string
		Offsets plan.Offsets
	} `json:"head_start"`
}

type storeHistory struct {
	Name, Layout string
	FormerInputs []string `json:"former_inputs"`
	Retired      *struct {
		Topics []string
		Held   bool
	}
}

// topLevel holds the fields that today's manifest has too, although some have moved into the ledger.
type topLevel struct {
	manifest.Description
	Ranks               []plan.Rank           `json:"ranks"`
	Generation          int64                 `json:"generation"`
	RetiredStores       []manifest.Store      `json:"retired_stores"`
	RetiredRepartitions []manifest.Topic      `json:"retired_repartitions"`
	Corrections         []manifest.Correction `json:"corrections"`
	RebuiltTurns        plan.Turns            `json:"rebuilt_turns"`
	Renewed             []renewedTopic        `json:"renewed"`
}

// renewedTopic is a name in 656e61fb, and that name's checksum in 0.1.
type renewedTopic checkpoint.NameSum

func (t *renewedTopic) UnmarshalJSON(data []byte) error {
	if data[0] != '"' {
		return json.Unmarshal(data, (*checkpoint.NameSum)(t))
	}
	var name string
	err := json.Unmarshal(data, &name)
	*t = renewedTopic(checkpoint.SumOf(name))
	return err
}

// ConvertManifest returns today's encoding of a manifest with format 2. Errors in data wrap [manifest.ErrMalformed].
func ConvertManifest(data []byte, committed Committed) ([]byte, error) {
	if err := manifest.CheckSize(data); err != nil {
		return nil, err
	}
	var top topLevel
	var old fragments
	if err := decodeIfPresent(data, &top); err != nil {
		return nil, err
	}
	if err := decodeIfPresent(data, &old); err != nil {
		return nil, err
	}
	m := &manifest.Manifest{Format: manifest.Format, Description: top.Description, Ranks: top.Ranks, Ledger: manifest.Ledger{
		Generation: top.Generation, RetiredStores: top.RetiredStores, RetiredRepartitions: top.RetiredRepartitions,
		Corrections: top.Corrections, RebuiltTurns: top.RebuiltTurns,
	}}
	for _, t := range top.Renewed {
		m.Renewed = append(m.Renewed, checkpoint.NameSum(t))
	}
	slices.Sort(m.Renewed)
	m.Compacted = map[string]string{}
	for _, t := range old.Topics {
		if t.EverCompacted {
			m.Compacted[t.Topic] = t.ID
		}
	}
	m.Entries = old.entries(m)
	if err := old.outdateHeadStart(m, committed); err != nil {
		return nil, err
	}
	return m.Encode()
}

// entries collects the ledger's entries.
type entries struct {
	byPlace map[manifest.Place]*manifest.Entry
	inUse   map[manifest.Place]bool
}

func (old *fragments) entries(m *manifest.Manifest) (sorted []manifest.Entry) {
	all := entries{byPlace: map[manifest.Place]*manifest.Entry{}, inUse: map[manifest.Place]bool{}}
	for _, o := range m.Sinks() {
		all.inUse[m.PlaceOf(o)] = true
	}
	for _, s := range m.Stores {
		all.inUse[manifest.StorePlace(s.Name)] = true
	}
	ownTopics := m.InternalTopics()
	for _, s := range slices.Concat(old.Stores, old.RetiredStores) {
		if s.Layout != plan.IndexFormat {
			s.addTo(all.at(manifest.StorePlace(s.Name)), ownTopics)
		}
	}
	for _, output := range old.RetiredOutputs {
		e := all.at(output.Place)
		e.End = manifest.Forgotten
		if output.Table {
			e.Table = cmp.Or(output.Store, manifest.MixedTables)
		}
	}
	for topic, size := range old.WindowSizes {
		all.at(manifest.TopicPlace(topic)).Window = size
	}
	for _, start := range old.Starts {
		e := all.at(start.Place)
		e.MissedUntil = start.Time
		if start.Generation > old.Backfilled {
			e.Generation = start.Generation
		}
	}
	for _, store := range old.HeadStart.Stores { // they must skip the marked records that are still in repartition topics
		if place := manifest.StorePlace(store); all.inUse[place] {
			all.at(place).Rebuilt = manifest.SomeRecords
			all.at(place).Generation = 0
		}
	}
	for _, place := range slices.Sorted(maps.Keys(all.byPlace)) {
		sorted = append(sorted, *all.byPlace[place])
	}
	return sorted
}

// at returns a place's entry for editing.
func (all entries) at(place manifest.Place) *manifest.Entry {
	if all.byPlace[place] == nil {
		e := manifest.Entry{Place: place, MissedUntil: plan.NoTime}
		if !all.inUse[place] {
			e.End = manifest.Forgotten
		}
		all.byPlace[place] = &e
	}
	return all.byPlace[place]
}

// addTo completes the store's entry. ownTopics lists the app's internal topics in sorted order.
func (s storeHistory) addTo(e *manifest.Entry, ownTopics []string) {
	for _, topic := range s.FormerInputs {
		e.Inputs = append(e.Inputs, manifest.Input{Topic: topic, TopicID: unknownTopicID, IsFormer: true})
	}
	if s.Retired == nil || e.End == manifest.InUse {
		return
	}
	e.Held = s.Retired.Held
	for _, topic := range s.Retired.Topics {
		if _, isOwn := slices.BinarySearch(ownTopics, topic); !isOwn {
			e.Inputs = append(e.Inputs, manifest.Input{Topic: topic})
		}
	}
}

// outdateHeadStart makes the next deploy recompute the stores that are ahead of the app.
//
// Suppose that a rebuild by 0.1 has read up to offset 100, and the app has stopped at 80. 0.1 kept the records in between
// from the rebuilt stores. Today's tasks would apply them twice.
func (old *fragments) outdateHeadStart(m *manifest.Manifest, committed Committed) error {
	if len(old.HeadStart.Offsets) == 0 {
		return nil
	}
	offsets, err := committed()
	if err != nil {
		return fmt.Errorf("compare the app's offsets with those of its last rebuild: %w", err)
	}
	if !isBehind(offsets, old.HeadStart.Offsets) {
		return nil
	}
	ahead := slices.Sorted(slices.Values(old.HeadStart.Stores))
	for i := range m.Stores {
		s := &m.Stores[i]
		if _, isAhead := slices.BinarySearch(ahead, s.Name); isAhead && !s.IsIndex() {
			s.Layout += " (rebuilt by Leat 0.1 from input that the app hasn't read yet)"
		}
	}
	return nil
}

func isBehind(offsets, targets plan.Offsets) bool {
	for topic, ends := range targets {
		for p, end := range ends {
			if max(0, offsets.At(topic, int32(p))) < end {
				return true
			}
		}
	}
	return false
}
