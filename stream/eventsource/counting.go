package eventsource

import (
	"cmp"
	"slices"

	"github.com/leatlog/leat/internal/plan/entityinfo"
)

// count adds the current message to the statistics in the metrics and the console. The why parameter is the reason
// for refusing the message, or nil if the message was accepted.
func (h *handling) count(why *refusal) { h.countMessage(h.message, why) }

// countMessage counts m for the metrics and the console.
//
// Types without a handler are counted as "unknown". Otherwise callers could create unlimited metric series by
// inventing command types.
func (h *handling) countMessage(m *message, why *refusal) {
	if !slices.Contains([]kind{kindCommand, kindTimeout, kindResult, kindEvent, kindOutcome}, m.Kind) {
		return
	}
	d := entityinfo.Decision{Kind: string(cmp.Or(m.Kind, entityinfo.CommandKind)), Type: "unknown", Result: entityinfo.Accepted}
	reason := ""
	if h.def.handlers[m.route()] != nil {
		d.Type = m.Type
	}
	if why != nil {
		d.Result = why.Code
		d.Error = why.Type
		reason = why.Reason
	} else if m.Kind == kindResult && m.Outcome.Error != nil {
		d.Result = entityinfo.CallFailed
		d.Error = m.Outcome.Error.Type
		reason = m.Outcome.Error.Reason
	}
	if h.decisions == nil {
		h.decisions = entityinfo.Decisions{}
	}
	before := h.decisions[d]
	h.decisions[d] = entityinfo.DecisionCount{Messages: before.Messages + 1, Reason: reason}
}

// TakeDecisions implements [plan.Agent].
func (a *agent) TakeDecisions() entityinfo.Decisions {
	taken := a.decisions
	a.decisions = nil
	return taken
}
