package eventsource

import (
	"cmp"

	"github.com/cespare/xxhash/v2"

	"github.com/leatlog/leat/internal/engine/entityinfo"
)

// count counts the message of the turn for the metrics and the console. why is nil if it was accepted.
func (t *turn) count(why *refusal) { t.countMessage(t.message, why) }

// countMessage is count for any message.
//
// Callers choose the type of a command, and must not be able to create any number of series. So a type without a function counts as "unknown".
func (t *turn) countMessage(m *message, why *refusal) {
	r := route{kind: m.Kind, name: m.Type}
	switch m.Kind {
	case kindCommand, kindTimeout, kindResult:
	case kindEvent, kindOutcome:
		r.other = m.Entity
	default:
		return
	}
	d, reason := entityinfo.Decision{Kind: string(cmp.Or(m.Kind, entityinfo.CommandKind)), Type: "unknown", Result: entityinfo.Accepted}, ""
	if t.def.handlers[r] != nil {
		d.Type = m.Type
	}
	if why != nil {
		d.Result, d.Error, reason = why.Code, why.Type, why.Reason
	} else if m.Kind == kindResult && m.Outcome.Error != nil {
		d.Result, d.Error, reason = entityinfo.CallFailed, m.Outcome.Error.Type, m.Outcome.Error.Reason
	}
	if t.decisions == nil {
		t.decisions = entityinfo.Decisions{}
	}
	before := t.decisions[d]
	t.decisions[d] = entityinfo.DecisionCount{Messages: before.Messages + 1, Reason: reason, Keys: before.Keys | 1<<(xxhash.Sum64String(t.key)%64)}
}

// TakeDecisions implements [plan.Agent].
func (a *agent) TakeDecisions() entityinfo.Decisions {
	taken := a.decisions
	a.decisions = nil
	return taken
}
