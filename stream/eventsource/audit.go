package eventsource

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/leatlog/leat/stream/internal/entity/deep"
)

// audit compares a task's cached states with fresh folds of their events. A difference means that an event handler is
// impure, or was changed without a new [Version].
//
// The audit checks one state at a time, and takes the next state that a message uses once its budget allows. It only
// reports. If it repaired the keys that it happens to see, decisions would depend on timing, and the problem would
// disappear while other keys are still wrong.
type audit struct {
	budget auditBudget
	// running is the check in progress, or nil.
	running *stateCheck
	// drift describes the first difference, or is empty. The audit ends there, since the remedy covers all keys.
	// It is stored with the epoch, so the problem lasts until a new Version has replaced the states.
	drift string
}

// stateCheck compares one cached state with its events. The key may move on in the meantime.
type stateCheck struct {
	key     string
	version int64
	cached  json.RawMessage
	fresh   snapshot
}

// offerToAudit lets the audit check the key's state. All of the snapshot's events must be in the history.
func (h *handling) offerToAudit(s *snapshot) error {
	isFree := h.audit.running == nil && h.audit.drift == ""
	if !isFree || s.Version == 0 || !h.audit.budget.admits(h.key, s.Version) {
		return nil
	}
	encoded, err := h.encode(s)
	if err != nil { // storing the snapshot will report the error
		return nil
	}
	h.audit.budget.spend(len(encoded.json))
	h.audit.running = &stateCheck{key: h.key, version: s.Version, cached: encoded.json}
	return h.continueAudit()
}

// continueAudit folds as many of the running check's events as the budget allows. The task's punctuation calls it
// at least once a second.
func (a *agent) continueAudit() error {
	c := a.audit.running
	if c == nil {
		return nil
	}
	var err error
	for err == nil && c.fresh.Version < c.version {
		if a.audit.budget.isSpent() {
			return nil
		}
		err = a.applyNext(c)
	}
	if err == nil {
		err = a.def.checkDrift(c.cached, c.fresh.State)
	}
	a.audit.running = nil
	if err == nil || errors.Is(err, ErrNotUnderstood) { // during a deploy, a newer program may have recorded an event
		return nil
	}
	return a.reportDrift(c.key, c.version, err)
}

// auditRefold compares a stored state that wasn't exact with s, which has just been folded in its place. The entity's
// own decisions are right either way. But a table of states may have continued from an older state, so a changed event
// handler must still be reported.
func (h *handling) auditRefold(stored snapshot, s *snapshot) error {
	cached, isFromStore := stored.State.(*json.RawMessage)
	if !isFromStore || stored.backup.version != 0 || stored.Version != s.Version || h.audit.drift != "" {
		return nil
	}
	var difference error
	s.lend(func(state any) { difference = h.def.checkDrift(*cached, state) })
	if difference == nil {
		return nil
	}
	return h.reportDrift(h.key, s.Version, difference)
}

func (a *agent) reportDrift(key string, version int64, difference error) error {
	a.audit.drift = fmt.Sprintf("key %q at version %d: %v", key, version, difference)
	return a.storeEpoch()
}

// applyNext folds a check's next event.
func (a *agent) applyNext(c *stateCheck) error {
	next := c.fresh.Version + 1
	encoded, found, err := a.history.Get(nil, eventKey(c.key, next))
	if err != nil { // a store's error stops the task, and the audit with it
		return err
	}
	if !found {
		return a.def.missing(c.key, next)
	}
	a.audit.budget.spend(len(encoded))
	err = c.fresh.applyStored(a.def, encoded)
	if err != nil && !errors.Is(err, ErrNotUnderstood) { // don't quote a panic, which may contain values
		return fmt.Errorf("a fresh fold fails at event %d, and Client.StateAt will return the error", next)
	}
	return err
}

// checkDrift returns an error that names a field if a cached state differs from a freshly folded one.
//
// It compares both states after a trip through JSON. Comparing only the bytes would raise false alarms for a set that
// marshals its members in map order.
func (d *definition) checkDrift(cached json.RawMessage, freshState any) error {
	fresh, err := marshal(freshState)
	if err == nil && bytes.Equal(cached, fresh) {
		return nil
	}
	a, cachedErr := d.decodeState(cached)
	b, freshErr := d.decodeState(fresh)
	difference := &deep.Difference{}
	if errors.Join(err, cachedErr, freshErr) == nil {
		difference = deep.Compare(a, b)
	}
	if difference == nil {
		return nil
	}
	return fmt.Errorf("%s differs from a fresh fold of the events", fieldName(difference))
}

// auditBudget limits the work of an [audit].
type auditBudget interface {
	// admits decides whether a key's state is checked at this version.
	admits(key string, version int64) bool
	// spend accounts for processing so many bytes of JSON.
	spend(size int)
	// isSpent reports whether the running check must pause.
	isSpent() bool
}

// A task audits 25 kB of JSON per second, which is about 100 small events, or a thousandth of a core. It can save up
// for ten seconds, and starts with full savings, so that it finds a bad deploy with the first commands.
const (
	auditBytesPerMS = 25
	auditSavingsMS  = 10_000
)

// rateBudget is the [auditBudget] of a running app.
type rateBudget struct {
	// now returns the wall time in milliseconds.
	now func() int64
	// paidAt is the time at which all work so far is paid for.
	paidAt int64
}

func (b *rateBudget) admits(string, int64) bool { return !b.isSpent() }

func (b *rateBudget) spend(size int) {
	b.paidAt = max(b.paidAt, b.now()-auditSavingsMS) + int64(size/auditBytesPerMS)
}

func (b *rateBudget) isSpent() bool { return b.paidAt > b.now() }

// testBudget is the [auditBudget] in package streamtest. It maps each key to the version of its last check.
type testBudget map[string]int64

// admits accepts every key on first use, and then each of its first 64 versions. After that, a history must have grown
// by 1/64, so that a test with a long history doesn't take quadratic time.
func (b testBudget) admits(key string, version int64) bool {
	if last := b[key]; version < last+last/64 {
		return false
	}
	b[key] = version
	return true
}

func (testBudget) spend(int) {}

func (testBudget) isSpent() bool { return false }
