package run

import (
	"fmt"
	"slices"
	"strings"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/internal/plan/walk"
	"github.com/leatlog/leat/internal/security/printable"
)

// Suppose that an order feeds a total and an output stream, and fails in generation 3 of the app. Generation 4 fixes the
// function and rebuilds the total, which then includes the order. The stream still lacks it. So a redrive must pass the
// order to the stream, but not to the total.
//
// Each dead letter therefore names the generation in which its record first failed. A redrive copies that into the
// record's stamp, which travels through repartition topics and queues, and the operators that were rebuilt later skip the
// record. Tasks decide this, because a letter may already be waiting in a redrive topic when the rebuild is adopted.
//
// Skipping never counts a record twice, but it can leave a gap, for example if the order failed in the rebuild too. Unless
// the app's ledger rules that out, the redrive also writes the letter back as expired, with an explanation.

// recomputed describes a node's last rebuild. Its generation is 0 if there was none.
func (i *Instance) recomputed(id int) plan.Recomputed {
	return i.Time.deployment.Recomputed[i.Graph.Nodes[id].Name]
}

// skipsRedriven reports whether a node must skip the current record, because a rebuild has already read the record for it.
// It counts the record if so.
func (i *Instance) skipsRedriven(id int) bool {
	if i.Stamp.Letter == nil || !i.recomputed(id).HasRead(i.Stamp.Letter) || i.HasPassed(id) {
		return false
	}
	i.Ctx.Dropped(i.Graph.Nodes[id].Name, plan.DropRebuilt, nil)
	return true
}

// doubts returns the gaps that the operators which skip the current dead letter may leave. It ignores everything
// downstream of an operator at which the record has failed again, because the new dead letter covers that.
func (r redriver) doubts() (doubts []string) {
	type visit struct {
		node int
		// stateful names an operator on the way whose state the record changes, or is "".
		stateful string
	}
	walk.From([]visit{{node: r.Redrive.operator}}, func(at visit) (next []visit) {
		n := r.Graph.Nodes[at.node]
		stateful := at.stateful
		if rebuilt := r.recomputed(n.ID); rebuilt.HasRead(r.Redrive.letter) {
			if rebuilt.Doubt != "" {
				doubts = append(doubts, rebuilt.Doubt)
			}
			if stateful != "" {
				doubts = append(doubts, fmt.Sprintf("operator %q was rebuilt as if operator %q had already received the record: "+
					"if their results disagree, raise the topology.Version of %[2]q", n.Name, stateful))
			}
			return nil
		}
		if slices.Contains(r.Redrive.failedAt, n.ID) {
			return nil
		}
		if n.State == prop.FromInputs {
			stateful = n.Name
		}
		for _, reader := range r.Graph.Receivers(n.ID) {
			next = append(next, visit{reader.ID, stateful})
		}
		return next
	})
	return doubts
}

// keepIfInDoubt writes a processed dead letter back as expired, if the operators that skip it may leave a gap.
func (r redriver) keepIfInDoubt() error {
	redrive := r.Redrive
	doubts := r.doubts()
	hasFailedOnTheWay := slices.ContainsFunc(redrive.failedAt, r.routeOf(redrive.letter).hasPassed)
	if len(doubts) == 0 || hasFailedOnTheWay {
		return nil
	}
	expired := *redrive.deadLetter
	expired.Headers = append(slices.Clip(expired.Headers), plan.Header{Key: plan.HeaderExpired, Value: []byte("true")})
	return r.giveBack(&expired, fmt.Errorf("the record was redriven, but not into what has been rebuilt since it failed, which could count it twice; %s; "+
		"then discard this dead letter", printable.Shorten(strings.Join(doubts, "; "), longestError)))
}
