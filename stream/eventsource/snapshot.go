package eventsource

import (
	"cmp"
	"encoding/json"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/leatlog/leat/internal/plan/entityinfo"
	"github.com/leatlog/leat/internal/plan/statekey"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/stream/internal/entity/deep"
)

// snapshot is the state of a key after its first Version events.
//
// A snapshot saves us from folding all events for each decision, but it must never change a decision. Three rules
// make sure of that, as long as the event handlers are pure:
//
//  1. Events are applied as they are stored, and not as the command handler has passed them.
//  2. A state's JSON is used only if decoding it is known to give back the same state. See [snapshot.encode].
//  3. If any other user code modifies the state, or a decision fails after applying an event, the state is folded
//     again, starting from the backup. See [snapshot.lend].
//
// Nothing can keep an impure event handler from drifting, but the [audit] detects it.
//
// A snapshot is stored as an [entityinfo.Snapshot]. But the manifest describes the store by the exported fields below, so
// the deploy check would refuse a new one.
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
	// stale is set if State is only good for display, and [snapshot.refresh] must run before any other use. A snapshot is
	// stale when it comes from the store, and after user code has modified its state.
	stale  bool
	backup backup
}

// backup is the latest state of a snapshot that is known to survive JSON. The zero backup is the state before the
// first event.
type backup struct {
	version int64
	time    time.Time
	state   json.RawMessage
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
		model += "/" + entityinfo.Digest(slices.Sorted(slices.Values(conversions))...)[:8]
	}
	return snapshotSerde{d, model}
}

// Name doesn't depend on the model, so that changing the state type doesn't fail the deploy check.
func (snapshotSerde) Name() string { return "json(snapshot)" }

func (s snapshotSerde) Append(dst []byte, v *snapshot) ([]byte, error) {
	encoded, err := v.encode(s.def)
	if err != nil {
		return dst, err
	}
	return appendJSON(dst, &entityinfo.Snapshot{Model: s.model, Version: v.Version, Time: v.Time, State: encoded.json, Epoch: v.epoch, Exact: encoded.loss == ""})
}

func (s snapshotSerde) Decode(src []byte) (*snapshot, error) {
	stored := entityinfo.Snapshot{State: json.RawMessage("null")}
	if err := json.Unmarshal(src, &stored); err != nil || stored.Model != s.model {
		return &snapshot{stale: true}, nil
	}
	// The pointer to the JSON tells [handling.auditRefold] that the state comes from the store.
	v := &snapshot{Model: stored.Model, Version: stored.Version, Time: stored.Time, State: &stored.State, epoch: stored.Epoch, stale: true}
	if stored.Exact {
		v.backup = backup{v.Version, v.Time, stored.State}
	}
	return v, nil
}

// lend passes the state to user code that should only read it, and marks the snapshot as stale if the code modifies
// the state.
//
// Passing a deep copy would be simpler, but would break types that compare pointers, such as netip.Addr.
func (s *snapshot) lend(use func(state any)) {
	before := deep.Fingerprint(s.State)
	use(s.State)
	if deep.Fingerprint(s.State) != before {
		s.stale = true
	}
}

// encode returns the state as JSON. If the state survives JSON, it becomes the backup.
//
// A snapshot from the store must be refreshed first. Afterwards, only a marshal method can leave it stale, since
// decisions roll back at once.
func (s *snapshot) encode(d *definition) (encoded encodedState, err error) {
	if s.backup.state != nil && s.backup.version == s.Version {
		return encodedState{json: s.backup.state}, nil
	}
	if deep.IsPlain(d.state, s.State) {
		encoded.json, err = marshal(s.State)
	} else {
		s.lend(func(state any) { encoded, err = d.encodeState(state) })
	}
	if s.stale {
		encoded.loss = "a marshal method modifies the state: let it work on a copy"
	}
	if err == nil && encoded.loss == "" {
		s.backup = backup{s.Version, s.Time, encoded.json}
	}
	return encoded, err
}

// refresh recomputes a stale state from the backup and all later events. After an error, the snapshot is unchanged, so
// its Version remains as evidence if events are missing.
func (s *snapshot) refresh(d *definition, history state.Reader, key string) error {
	if !s.stale {
		return nil
	}
	fresh, err := s.backup.restore(d, history, key)
	if err != nil {
		return err
	}
	fresh.epoch = s.epoch
	if err := fresh.catchUp(d, history, key); err != nil {
		return err
	}
	if fresh.Version < s.Version {
		return d.missing(key, fresh.Version+1)
	}
	*s = fresh
	return nil
}

// restore returns the backup as a snapshot. It returns the snapshot before the first event if an import has replaced
// the backup's last event, or if a deploy has changed an unmarshal method so that it rejects the backup.
func (b backup) restore(d *definition, history state.Reader, key string) (snapshot, error) {
	if b.version == 0 {
		return snapshot{}, nil
	}
	encoded, found, err := history.Get(nil, eventKey(key, b.version))
	if err != nil || !found {
		return snapshot{}, cmp.Or(err, d.missing(key, b.version))
	}
	var last struct{ Time time.Time }
	if json.Unmarshal(encoded, &last) != nil || !last.Time.Equal(b.time) {
		return snapshot{}, nil
	}
	decoded, err := d.decodeState(b.state)
	if err != nil {
		return snapshot{}, nil
	}
	return snapshot{Version: b.version, Time: b.time, State: decoded, backup: b}, nil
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
	envelope, data, err := decodeEnvelope(encoded)
	if err != nil {
		return err
	}
	return s.applyData(d, envelope, data)
}

// applyData adds all parts of the next event, whose envelope is already decoded.
func (s *snapshot) applyData(d *definition, envelope Event, data json.RawMessage) error {
	parts, err := d.decodeData(envelope, data)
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
	return fmt.Errorf("event %d of key %q is missing in topic %s: import it as described in docs/operations/lost-topics.md, "+
		"or reset the app if you have accepted its loss", version, key, entityinfo.Events.Of(d.name))
}

// catchUp applies the events that the snapshot lacks. After an error, the snapshot must not be used.
func (s *snapshot) catchUp(d *definition, history state.Reader, key string) error {
	if s.Version > 0 { // most snapshots are up to date, which a lookup can confirm without a scan
		if _, hasNext, err := history.Get(nil, eventKey(key, s.Version+1)); err != nil || !hasNext {
			return err
		}
	}
	return statekey.EachRow(history, eventKey(key, s.Version+1), eventKey(key, math.MaxInt64), func(_, encoded []byte) error {
		return s.applyStored(d, encoded)
	})
}

// eventKey returns the key of an event in the history.
func eventKey(key string, version int64) []byte {
	return statekey.VersionKey(make([]byte, 0, len(key)+9), []byte(key), version)
}
