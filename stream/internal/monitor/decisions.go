package monitor

import (
	"time"

	"github.com/leatlog/leat/internal/engine/entityinfo"
	"github.com/leatlog/leat/internal/engine/status"
	"github.com/leatlog/leat/internal/engine/symptom"
)

// maxDecisionLabels limits the series of an entity. The name of an error can come from a record, if a function passes a rejection on.
const maxDecisionLabels = 256

// decisionFlow counts the messages of an entity with the same type and result.
type decisionFlow struct {
	meter
	reason string
	// watched is the total when Watch last looked, and keys is entityinfo.DecisionCount.Keys since then.
	watched, keys uint64
}

// addDecisions counts the decisions of an entity, for the console and the metric.
func (f *flow) addDecisions(now time.Time, entity string, o *operatorFlow, decisions entityinfo.Decisions) {
	for d, count := range decisions {
		if o.decisions[d] == nil && len(o.decisions) >= maxDecisionLabels {
			d.Error = ""
		}
		if o.decisions[d] == nil {
			o.decisions[d] = &decisionFlow{}
		}
		o.decisions[d].add(now, count.Messages)
		o.decisions[d].reason = count.Reason
		o.decisions[d].keys |= count.Keys
		f.decided.WithLabelValues(entity, d.Kind, d.Type, d.Result, d.Error).Add(float64(count.Messages))
	}
}

func (o *operatorFlow) decisionRates(now time.Time) (rates []status.DecisionRate) {
	for d, counted := range o.decisions {
		rates = append(rates, status.DecisionRate{Decision: d, Messages: counted.total, Rate: counted.rate(now), Reason: status.ShortReason(counted.reason)})
	}
	return rates
}

var problemOfSetback = map[string]string{entityinfo.CommandKind: status.RejectedCommands, entityinfo.ResultKind: status.RejectedCalls, entityinfo.TimeoutKind: status.ExpiringTimeouts}

// setbacks returns the entities whose commands, calls or timeouts no longer end as they used to.
func (w *watch) setbacks(now time.Time) (problems []status.Problem) {
	w.flow.mu.Lock()
	defer w.flow.mu.Unlock()
	for id, o := range w.flow.operators {
		if len(o.decisions) == 0 {
			continue
		}
		recent := entityinfo.Decisions{}
		for d, counted := range o.decisions {
			if counted.total > counted.watched {
				recent[d] = entityinfo.DecisionCount{Messages: counted.total - counted.watched, Reason: status.ShortReason(counted.reason), Keys: counted.keys}
				counted.watched = counted.total
				counted.keys = 0
			}
		}
		if w.entities[id] == nil {
			w.entities[id] = &symptom.Entity{}
		}
		for _, s := range w.entities[id].Observe(now, w.patience, recent) {
			problems = append(problems, status.Problem{Kind: problemOfSetback[s.Kind], Subject: id.name, Count: int64(s.Messages), Detail: s.Why})
		}
	}
	return problems
}
