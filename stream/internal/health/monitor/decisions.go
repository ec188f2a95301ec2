package monitor

import (
	"time"

	"github.com/leatlog/leat/internal/plan/entityinfo"
	"github.com/leatlog/leat/stream/internal/health/status"
)

// maxDecisionLabels limits the number of metric series per entity. Error type names are used as labels. A saga can
// return an error that it received from another program, so there may be more names than this program has types.
const maxDecisionLabels = 256

// decisionFlow counts the messages of an entity with the same type and result.
type decisionFlow struct {
	meter
	reason string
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
		f.decided.WithLabelValues(entity, d.Kind, d.Type, d.Result, d.Error).Add(float64(count.Messages))
	}
}

func (o *operatorFlow) decisionRates(now time.Time) (rates []status.DecisionRate) {
	for d, counted := range o.decisions {
		rates = append(rates, status.DecisionRate{Decision: d, Messages: counted.total, Rate: counted.rate(now), Reason: status.ShortReason(counted.reason)})
	}
	return rates
}
