package deploy

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	"github.com/leatlog/leat/internal/engine/plan"
)

// This file converts the manifests of Leat 0.1. No other code knows their format.
//
// They describe the program as today's manifests do, but have only fragments of its history, and checksums instead of
// offsets. So all cuts are unknown, and a retired store or output counts as outdated if it is re-added. No rebuild has a
// generation, so no store will skip a redriven dead letter. That is right, because 0.1 refused to rebuild while dead
// letters were waiting.
//
// The console decodes manifests that it can't trust, so the conversion takes linear time and never walks the graph.
// [Manifest.entry] supplies the current inputs later.

const oldFormat = 2

// unknownTopicID is the ID of a former input. It equals no real ID, because the topic may have been recreated.
const unknownTopicID = "unknown"

// oldHistory holds the fields of the old format that the ledger's entries replace.
type oldHistory struct {
	Topics []struct {
		Topic         string `json:"topic"`
		ID            string `json:"id"`
		EverCompacted bool   `json:"ever_compacted"`
	} `json:"topics"`
	Stores         []oldStore `json:"stores"`
	RetiredStores  []oldStore `json:"retired_stores"`
	RetiredOutputs []struct {
		Place string `json:"place"`
		Table bool   `json:"table"`
		Store string `json:"store"`
		Sum   uint32 `json:"sum"`
	} `json:"retired_outputs"`
	WindowSizes map[string]string `json:"window_sizes"`
	Starts      []struct {
		Place      string `json:"place"`
		Generation int64  `json:"generation"`
		Time       int64  `json:"time"`
	} `json:"starts"`
	Backfilled int64        `json:"backfilled"`
	HeadStart  oldHeadStart `json:"head_start"`
}

// oldHeadStart says that a rebuild has read some inputs further than the app. Until the app reached those offsets, 0.1 kept
// the records from the rebuilt stores. Today's tasks would apply them twice.
type oldHeadStart struct {
	Stores  []string     `json:"stores"`
	Offsets plan.Offsets `json:"offsets"`
}

type oldStore struct {
	Name         string   `json:"name"`
	Layout       string   `json:"layout"`
	FormerInputs []string `json:"former_inputs"`
	Retired      *struct {
		Topics []string `json:"topics"`
		Sum    uint32   `json:"sum"`
		Held   bool     `json:"held"`
	} `json:"retired"`
}

// conversion collects the entries for an old manifest.
type conversion struct {
	byPlace map[string]*Entry
	// bySum has a cut without offsets for each checksum. It still tells which stores and outputs were retired together.
	bySum map[uint32]CutID
	// inUse has the program's places, and ownTopics has its internal topics in sorted order.
	inUse     map[string]bool
	ownTopics []string
}

// convertOldFormat fills in the ledger of a manifest whose program has been decoded from data.
func (m *Manifest) convertOldFormat(data []byte) error {
	var old oldHistory
	if err := json.Unmarshal(data, &old); err != nil {
		return err
	}
	if err := json.Unmarshal(data, &m.Ledger); err != nil { // the ledger's other fields were at the top level
		return err
	}
	m.Format = ManifestFormat
	m.Compacted = map[string]string{}
	for _, t := range old.Topics {
		if t.EverCompacted {
			m.Compacted[t.Topic] = t.ID
		}
	}
	c := conversion{byPlace: map[string]*Entry{}, bySum: map[uint32]CutID{}, inUse: map[string]bool{}, ownTopics: m.OwnTopics()}
	for i := range m.Operators {
		c.inUse[m.place(&m.Operators[i])] = true
	}
	for _, s := range slices.Concat(old.Stores, old.RetiredStores) {
		if s.Layout != plan.IndexFormat {
			c.convertStore(s)
		}
	}
	c.convertOutputs(&old)
	for _, start := range old.Starts {
		e := c.entryFor(start.Place)
		e.MissedUntil = start.Time
		if start.Generation > old.Backfilled {
			e.Generation = start.Generation
		}
	}
	c.convertHeadStart(old.HeadStart)
	m.unconverted = old.HeadStart
	m.Cuts = map[CutID]Cut{}
	for _, id := range c.bySum {
		m.Cuts[id] = Cut{}
	}
	for _, place := range slices.Sorted(maps.Keys(c.byPlace)) {
		m.Entries = append(m.Entries, *c.byPlace[place])
	}
	return nil
}

// entryFor returns a place's entry for editing.
func (c conversion) entryFor(place string) *Entry {
	if c.byPlace[place] == nil {
		e := Entry{Place: place, MissedUntil: plan.NoTime}
		if !c.inUse[place] {
			e.End = UnknownCut
		}
		c.byPlace[place] = &e
	}
	return c.byPlace[place]
}

func (c conversion) cutFor(sum uint32) CutID {
	if c.bySum[sum] == NoCut {
		c.bySum[sum] = CutID(len(c.bySum) + 1)
	}
	return c.bySum[sum]
}

func (c conversion) convertStore(s oldStore) {
	e := c.entryFor(storePlace(s.Name))
	for _, topic := range s.FormerInputs {
		e.Ranges = append(e.Ranges, Range{Topic: topic, TopicID: unknownTopicID, From: UnknownCut, Until: UnknownCut})
	}
	if s.Retired == nil || e.End == NoCut {
		return
	}
	e.End = c.cutFor(s.Retired.Sum)
	e.Held = s.Retired.Held
	for _, topic := range s.Retired.Topics {
		if _, isOwn := slices.BinarySearch(c.ownTopics, topic); !isOwn {
			e.Ranges = append(e.Ranges, Range{Topic: topic, From: UnknownCut})
		}
	}
}

func (c conversion) convertOutputs(old *oldHistory) {
	for _, output := range old.RetiredOutputs {
		e := c.entryFor(output.Place)
		e.End = c.cutFor(output.Sum)
		if output.Table {
			e.Table = cmp.Or(output.Store, mixedTables)
		}
	}
	for topic, size := range old.WindowSizes {
		c.entryFor("topic " + topic).Window = size
	}
}

// convertHeadStart lets the rebuilt stores skip the marked records that are still in repartition topics.
func (c conversion) convertHeadStart(h oldHeadStart) {
	for _, store := range h.Stores {
		if place := storePlace(store); c.inUse[place] {
			e := c.entryFor(place)
			e.Rebuilt = SomeRecords
			e.Generation = 0
		}
	}
}

const finishWithOldRelease = "run the app with Leat 0.1 until it has caught up"

func (m *Manifest) needsConversionCheck() bool { return len(m.unconverted.Offsets) > 0 }

// CheckConverted returns an error if a decoded manifest must not be stored in today's format, given the app's commits.
func (m *Manifest) CheckConverted(commits Commits) error {
	for topic, offsets := range m.unconverted.Offsets {
		if commits.isBehind(topic, offsets) {
			return fmt.Errorf("a rebuild by Leat 0.1 has read further than app %q: %s", m.App, finishWithOldRelease)
		}
	}
	return nil
}

// unconvertedStores refuses to keep the stores that are still ahead of the app.
func (c *comparison) unconvertedStores() (refusals []Difference) {
	if c.history == nil || c.old.CheckConverted(c.history.Commits) == nil {
		return nil
	}
	for _, name := range c.old.unconverted.Stores {
		if s := find(c.new.Stores, name); s != nil && !c.new.discardsRows(name) {
			refusals = append(refusals, Difference{
				Class: Incompatible, Operator: s.Operator, store: name,
				What: fmt.Sprintf("Leat 0.1 has rebuilt store %q from input that the app hasn't read yet", name),
				Do:   finishWithOldRelease + ", or raise the operator's topology.Version to rebuild the store again",
			})
		}
	}
	return refusals
}
