package symptom

import (
	"cmp"
	"fmt"
	"math/bits"
	"slices"
	"time"

	"github.com/leatlog/leat/internal/engine/entityinfo"
)

// Entity watches whether an event-sourced entity still gets its work done.
//
// It answers every message, so nothing waits and nothing is lost when all of them end badly. A rejection or a timeout is not a problem by
// itself either. So each type of message is a [Passage], and is compared with its own past. The good end of a command is to be accepted,
// and that of a call to succeed. That of a timeout is to be cancelled, because what it has waited for has happened.
//
// When a show is sold out, its key rejects every order, as it should. A broken sender or rule affects all keys. So rejected commands count
// only if they have many different keys. The zero value is ready to use.
type Entity struct{ types []*messageType }

// manyKeys is that number of keys, as bits of [entityinfo.DecisionCount.Keys].
const manyKeys = 12

type messageType struct {
	kind, name string
	passage    Passage
	// reason is why the last command or call was refused.
	reason string
	// keys has those of the bad ends since the last good one.
	keys uint64
	// commands is, for a timeout, the number of commands that the entity has accepted since one was cancelled, less those that have fired.
	commands uint64
}

// Setback is a type of message that used to end well and no longer does.
type Setback struct {
	// Kind is that of their [entityinfo.Decision].
	Kind     string
	Messages uint64
	Why      string
}

// Observe takes the decisions of the entity since the last call.
func (e *Entity) Observe(now time.Time, patience time.Duration, decisions entityinfo.Decisions) (setbacks []Setback) {
	good, bad := map[*messageType]uint64{}, map[*messageType]uint64{}
	var accepted uint64
	for d, count := range decisions {
		if !slices.Contains([]string{entityinfo.CommandKind, entityinfo.TimeoutKind, entityinfo.ResultKind}, d.Kind) || d.Result == entityinfo.Repeated || d.Result == entityinfo.Parked {
			continue // a retry says nothing new, and parked messages are a problem of their own
		}
		t := e.typeOf(d, patience)
		switch {
		case d.Result == entityinfo.Cancelled, d.Kind == entityinfo.ResultKind && d.Result != entityinfo.CallFailed:
			good[t] += count.Messages
		case d.Result == entityinfo.Accepted && d.Kind == entityinfo.CommandKind:
			good[t] += count.Messages
			accepted += count.Messages
		default:
			bad[t] += count.Messages
			t.reason = cmp.Or(count.Reason, d.Result)
			t.keys |= count.Keys
		}
	}
	for _, t := range e.types {
		if t.kind == entityinfo.TimeoutKind {
			bad[t] = t.fired(bad[t], good[t], accepted)
		}
		if good[t] > 0 {
			t.keys = 0
		}
		n, _ := t.passage.Observe(now, Flow{In: good[t] + bad[t], Out: good[t]}, Change{})
		if n > 0 && (t.kind != entityinfo.CommandKind || bits.OnesCount64(t.keys) >= manyKeys) {
			setbacks = append(setbacks, Setback{t.kind, n, t.describe()})
		}
	}
	return setbacks
}

func (e *Entity) typeOf(d entityinfo.Decision, patience time.Duration) *messageType {
	i := slices.IndexFunc(e.types, func(t *messageType) bool { return t.kind == d.Kind && t.name == d.Type })
	if i < 0 {
		i = len(e.types)
		e.types = append(e.types, &messageType{kind: d.Kind, name: d.Type, passage: Passage{patience: patience}})
	}
	return e.types[i]
}

// fired returns the number of fired timeouts that count as a bad end. When a shop closes, the carts that were left behind expire, and nobody pays any
// more. That is not a fault, so after the last cancellation only one timeout counts for each command that the entity still accepts.
func (t *messageType) fired(fired, cancelled, accepted uint64) uint64 {
	if cancelled > 0 {
		t.commands = 0
		return fired
	}
	fired = min(fired, t.commands+accepted)
	t.commands = t.commands + accepted - fired
	return fired
}

func (t *messageType) describe() string {
	switch t.kind {
	case entityinfo.TimeoutKind:
		return fmt.Sprintf("before that, %d of %d timeouts %s were cancelled in time", t.passage.passed, t.passage.got, t.name)
	case entityinfo.ResultKind:
		return fmt.Sprintf("before that, %d of %d calls %s succeeded; the last reason: %s", t.passage.passed, t.passage.got, t.name, t.reason)
	}
	return fmt.Sprintf("before that, it accepted %d of %d commands %s; the last reason: %s", t.passage.passed, t.passage.got, t.name, t.reason)
}
