package eventsource

import (
	"cmp"
	"encoding/json"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/leatlog/leat/internal/engine/statekey"
	"github.com/leatlog/leat/state"
)

// snapshot is the state of a key after its first Version events.
type snapshot struct {
	// Model identifies the code that computed the state. It combines the entity's Version option, the state type's fields
	// and the event upgrades.
	Model   string `json:"model"`
	Version int64  `json:"version"`
	// Time is the last applied event's time.
	Time  time.Time `json:"time"`
	State any       `json:"state"`

	// epoch tells two deploys of the same model apart, see epoch.go.
	epoch int64
	// current is set once the snapshot is known to match the key's history. It isn't stored, so it resets when the
	// snapshot is evicted from the cache.
	current bool
	// backup is the encoded snapshot as of backupVersion, or nil. See [backupEvents].
	backup        []byte
	backupVersion int64
}

// storedSnapshot adds the epoch to a snapshot's JSON. It is a separate type because the deploy check would refuse a
// new exported field in snapshot. Old snapshots without an epoch are simply recomputed.
type storedSnapshot struct {
	snapshot
	Epoch int64 `json:"epoch"`
}

// snapshotSerde encodes snapshots. A snapshot with a different Model decodes as empty, which causes the state to be
// recomputed from the events.
type snapshotSerde struct {
	def   *definition
	model string
}

func newSnapshotSerde(d *definition) snapshotSerde {
	model := fmt.Sprintf("%d/%08x", d.version, d.stateShape)
	conversions := []string{}
	for name, e := range d.events {
		if len(e.upgrades) > 0 || len(e.removed) > 0 {
			conversions = append(conversions, fmt.Sprint(name, " ", e.describeUpgrades(), slices.Sorted(slices.Values(e.removed))))
		}
	}
	if len(conversions) > 0 {
		model += "/" + digest(slices.Sorted(slices.Values(conversions))...)[:8]
	}
	return snapshotSerde{d, model}
}

// Name doesn't depend on the model, so that changing the state type doesn't fail the deploy check.
func (snapshotSerde) Name() string { return "json(snapshot)" }

func (s snapshotSerde) Append(dst []byte, v *snapshot) ([]byte, error) {
	state, err := marshal(v.State)
	if err != nil {
		return dst, err
	}
	encoded := snapshot{Model: s.model, Version: v.Version, Time: v.Time, State: json.RawMessage(state)}
	return appendJSON(dst, &storedSnapshot{snapshot: encoded, Epoch: v.epoch})
}

func (s snapshotSerde) Decode(src []byte) (v *snapshot, err error) {
	var data json.RawMessage
	stored := &storedSnapshot{snapshot: snapshot{State: &data}}
	v = &stored.snapshot
	if err = json.Unmarshal(src, stored); err == nil && v.Model == s.model {
		v.State, err = s.def.decodeState(data)
	}
	if err != nil || v.Model != s.model {
		return &snapshot{}, nil
	}
	v.epoch = stored.Epoch
	return v, nil
}

// apply advances the snapshot by one event, or by one part of a split event.
func (s *snapshot) apply(d *definition, e Event) (err error) {
	if e.Part <= 1 && e.Version != s.Version+1 {
		return d.missing(e.Key, s.Version+1)
	}
	s.State, err = d.evolve(s.State, e)
	s.Version = e.Version
	s.Time = e.Time
	return err
}

// applyStored adds all parts of the next stored event.
func (s *snapshot) applyStored(d *definition, encoded []byte) error {
	parts, err := d.decodeEvent(encoded)
	if err != nil {
		return err
	}
	for _, e := range parts {
		if err := s.apply(d, e); err != nil {
			return err
		}
	}
	return nil
}

func (d *definition) missing(key string, version int64) error {
	return fmt.Errorf("event %d of key %q is missing in topic %s-events: restore the topic from a backup", version, key, d.name)
}

// catchUp applies the events that the snapshot lacks. After an error, the snapshot must not be used.
func (s *snapshot) catchUp(d *definition, history state.Reader, key string) (err error) {
	if s.Version > 0 { // most snapshots are up to date, which two lookups can confirm without a scan
		_, hasLast, err := history.Get(nil, eventKey(key, s.Version))
		_, hasNext, nextErr := history.Get(nil, eventKey(key, s.Version+1))
		switch {
		case err != nil || nextErr != nil:
			return cmp.Or(err, nextErr)
		case !hasLast:
			return d.missing(key, s.Version)
		case !hasNext:
			return nil
		}
	}
	scanErr := history.Scan(eventKey(key, s.Version+1), eventKey(key, math.MaxInt64), false, func(_, encoded []byte) bool {
		err = s.applyStored(d, encoded)
		return err == nil
	})
	return cmp.Or(scanErr, err)
}

// eventKey returns the key of an event in the history.
func eventKey(key string, version int64) []byte {
	return statekey.VersionKey(make([]byte, 0, len(key)+9), []byte(key), version)
}
