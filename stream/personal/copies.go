package personal

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/entityinfo"
)

// exportLine is a line in a vault's export. A line with a Vault field begins a copy, and the following lines hold that
// copy's records.
type exportLine struct {
	Vault string `json:"vault,omitempty"`
	// LostID is the ID of the topic that the copy had followed until its loss. It is "" for a copy that was read from a topic.
	LostID string `json:"lost_id,omitempty"`
	// CompleteAt is when the copy was last known to have all of the lost topic's records.
	CompleteAt time.Time `json:"complete_at,omitzero"`
	// EraseWithinMS is the vault's [EraseWithin] period, or 0 if it is unknown.
	EraseWithinMS int64 `json:"erase_within_ms,omitempty"`

	Record string `json:"record,omitempty"`
	Value  []byte `json:"value,omitempty"`
}

// records returns the records from which a vault would learn the same erasures, keys and unique values, in that order.
func (k *keys) records() []plan.Record {
	k.mu.RLock()
	defer k.mu.RUnlock()
	var erasures, secrets, uses []plan.Record
	for id, p := range k.people {
		if p.erased {
			erasures = append(erasures, flagRecord(entityinfo.VaultErased+id))
		} else {
			secrets = append(secrets, keyRecord(p.records[0], p.secret))
		}
	}
	for _, ofValue := range k.values {
		for _, u := range ofValue {
			if !u.lost {
				uses = append(uses, newUseRecord(u.name, u.hash, u.key))
			}
		}
	}
	return slices.Concat(erasures, secrets, uses)
}

// recordsMissingIn returns the records that would tell other something new.
func (k *keys) recordsMissingIn(other *keys) []plan.Record {
	known := map[string]bool{}
	for _, r := range other.records() {
		known[string(r.Key)] = true
	}
	return slices.DeleteFunc(k.records(), func(r plan.Record) bool { return known[string(r.Key)] })
}

func (k *keys) writeCopy(w io.Writer, header exportLine) error {
	lines := json.NewEncoder(w)
	if err := lines.Encode(header); err != nil {
		return err
	}
	for _, r := range k.records() {
		if err := lines.Encode(exportLine{Record: string(r.Key), Value: r.Value}); err != nil {
			return err
		}
	}
	return nil
}

// copies collects the records of several copies of a vault, which may be of different ages.
type copies struct {
	topic   string
	headers []exportLine
	records []plan.Record
}

var errNoExport = errors.New("it is not the export of a vault")

// addLine adds a line of an export. Its errors never quote the line, which may contain a key.
func (c *copies) addLine(encoded []byte) error {
	var line exportLine
	switch err := json.Unmarshal(encoded, &line); {
	case err == nil && line.Vault == c.topic:
		c.headers = append(c.headers, line)
	case err == nil && line.Vault != "":
		return fmt.Errorf("it is the export of vault %.100q", line.Vault)
	case err != nil, len(c.headers) == 0, line.Record == "", line.Value == nil:
		return errNoExport
	default:
		c.records = append(c.records, plan.Record{Key: []byte(line.Record), Value: line.Value})
	}
	return nil
}

// header describes the merged copy. Its LostID and CompleteAt come from the newest copy that has followed topic id
// until its loss. If id is "", any lost topic counts.
func (c *copies) header(id string) exportLine {
	merged := exportLine{Vault: c.topic}
	for _, h := range c.headers {
		hasFollowed := id == "" || h.LostID == id
		if hasFollowed && h.CompleteAt.After(merged.CompleteAt) {
			merged.LostID = h.LostID
			merged.CompleteAt = h.CompleteAt
		}
		if merged.EraseWithinMS == 0 || (h.EraseWithinMS > 0 && h.EraseWithinMS < merged.EraseWithinMS) {
			merged.EraseWithinMS = h.EraseWithinMS
		}
	}
	return merged
}

// merge combines the records of several copies. An erasure in any copy removes the person from all of them. If the
// copies have different keys for a person or for one of a person's unique values, the first key wins, and the person
// is listed in conflicts.
func merge(records ...[]plan.Record) (merged *keys, conflicts []string, err error) {
	merged = newKeys()
	all := slices.Concat(records...)
	erasures := slices.DeleteFunc(slices.Clone(all), func(r plan.Record) bool { return !bytes.HasPrefix(r.Key, []byte(entityinfo.VaultErased)) })
	for _, r := range slices.Concat(erasures, all) {
		if err := merged.apply(&r); err != nil {
			return nil, nil, errNoExport
		}
	}
	for id, p := range merged.people {
		if len(p.records) > 1 || slices.ContainsFunc(merged.uses[id], func(u *use) bool { return u.lost }) {
			conflicts = append(conflicts, id)
		}
	}
	slices.Sort(conflicts)
	return merged, conflicts, nil
}
