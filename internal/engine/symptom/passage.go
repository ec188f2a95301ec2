package symptom

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/engine/prop"
)

const (
	// fewestPassed is the number of results from which the share of an operator is known.
	fewestPassed = 20
	// missedResults is how many results must be missing, by that share, before chance is ruled out.
	missedResults = 50
	// A join that matches rarely gets rareMatch records or firstMatch patiences for its first result.
	rareMatch, firstMatch = 500, 10
	// steadyPeriods is the number of periods with results from which an operator can count as steady. A period is one patience.
	steadyPeriods = 6
	// An operator that passes nothing is taken to be meant that way after forgetAfter periods, which is a day, or after trustedFor
	// times as many as it had results in.
	forgetAfter, trustedFor = 24 * 120, 12
)

// Passage watches whether records get through an operator.
//
// If a producer renames a field, a filter on that field rejects every record, and nothing fails. But a filter for rare events also rejects
// nearly everything. So an operator is only compared with its own past. It has stopped if it has passed nothing of so many records that
// it would usually have passed 50, and that dry spell is more than twice as long as any before it.
//
// The numbers of a filter for alarms look just like that after an incident. So the past only counts if it was steady: there were results in
// at least six periods of half a minute, and in most of those with input. A shorter past is enough if there is a reason for the silence,
// such as a renamed field. An inner join needs no past, because one that has never found a match is nearly always a mistake.
//
// Two kinds of results do not count, because a broken app has plenty of them: those of a left or outer join that lack the other side, and
// records that go back into a loop, such as jobs that are tried again.
type Passage struct {
	// Loops has the side outputs of the operator whose records come back to it. It is empty if all of them do.
	Loops []string

	patience, delay time.Duration
	// joins is set for a join, and keepsUnmatched once it has had a result without a match.
	joins, keepsUnmatched bool
	// hint is added to the description of a stop. It says what happens to the records, or what to check.
	hint string
	// got and passed count the records up to the last result.
	got, passed uint64
	// dry counts the records since then, the first of which came at drySince. longestDry is the greatest such count before.
	dry, longestDry uint64
	drySince        time.Time
	// fed and fruitful count the periods with input and with results, the last of which began at these times. steady is set if they were
	// enough at the last result.
	fed, fruitful     int
	fedAt, fruitfulAt time.Time
	steady            bool
	// reason is a change of the input at the beginning of the dry spell, or "".
	reason string
}

// Flow has the numbers of records that an operator has got and passed on during some time.
type Flow struct {
	In, Out uint64
	// Unmatched and Returned are the parts of Out that a join has emitted without a match, and that have gone to [Passage.Loops].
	Unmatched, Returned uint64
}

const checkSides = "check that both sides have records, with keys of the same form"

// NewPassage returns the Passage of an operator of a plan. It returns nil if silence says nothing
// about the operator, because it passes only the changes of a table, or waits for the end of a window.
func NewPassage(app *plan.Physical, o *plan.Operator, patience time.Duration) *Passage {
	p := &Passage{patience: patience}
	emitsStream := o.Emits == prop.Records || o.Emits == prop.Subset || o.Emits == prop.OneEach
	switch {
	case o.Role != prop.Step || !emitsStream:
		return nil
	case o.State == prop.Stateless:
		p.joins = looksUp(o)
		p.Loops = loopsOf(app, o.Name)
	case o.State == prop.FromInputs && o.Past == prop.AllPast && !o.Final(): // a processor
		p.Loops = loopsOf(app, o.Name)
	case o.Past == prop.OwnResults:
		p.hint = "; now all are duplicates: check whether the producer repeats its records or its keys"
	case o.Past == prop.InWindows && len(o.Inputs) == 2: // a record can meet its partner until the end of the window
		p.joins = true
		p.delay = reach(o)
	default:
		return nil
	}
	if p.joins {
		p.hint = "; " + checkSides
	} else if len(p.Loops) > 0 {
		p.hint = "; now all go to " + strings.Join(p.Loops, " or ") + ", and come back from there in a loop"
	}
	return p
}

// looksUp reports whether an operator is the join of a stream with a table.
func looksUp(o *plan.Operator) bool {
	return o.Role == prop.Step && o.State == prop.Stateless && (o.Lookups > 0 || o.Calls == prop.GlobalLookup)
}

// KeepsUnmatched reports whether the operator is known to be a left or outer join. If that has stopped, it still passes records on.
func (p *Passage) KeepsUnmatched() bool { return p.keepsUnmatched }

// loopsOf returns the side outputs of an operator whose records can come back to it through a topic, if it has others too.
func loopsOf(app *plan.Physical, operator string) (loops []string) {
	var outputs []string
	readers := map[string][]string{} // of operators and topics
	for _, sub := range app.SubTopologies {
		for _, o := range sub.Operators {
			if o.Role == prop.SideOutput && slices.Contains(o.Inputs, operator) {
				outputs = append(outputs, o.Name)
			}
			for _, input := range o.Inputs[:max(0, len(o.Inputs)-o.Lookups)] {
				readers[input] = append(readers[input], o.Name)
			}
			topic := "topic " + o.Topic
			switch o.Role {
			case prop.Source:
				readers[topic] = append(readers[topic], o.Name)
			case prop.Sink:
				readers[o.Name] = append(readers[o.Name], topic)
			}
		}
	}
	for _, output := range outputs {
		reached := []string{output}
		for i := 0; i < len(reached); i++ {
			for _, next := range readers[reached[i]] {
				if !slices.Contains(reached, next) {
					reached = append(reached, next)
				}
			}
		}
		if slices.Contains(reached, operator) {
			loops = append(loops, output)
		}
	}
	if len(loops) == len(outputs) {
		return nil
	}
	return loops
}

// reach returns about the length of the windows of an operator, or 0.
func reach(o *plan.Operator) time.Duration {
	w := o.Windows
	switch {
	case w == nil:
		return 0
	case w.Calendar != nil:
		return 31 * 24 * time.Hour
	}
	return time.Duration(min(max(w.SizeMS, w.GapMS, w.BeforeMS, w.AfterMS), year)) * time.Millisecond
}

// Observe takes the flow through the operator since the last call. If it has stopped, Observe returns
// the number of records that have ended there since then, and a description. change is the last one in the input, and can be zero.
func (p *Passage) Observe(now time.Time, flow Flow, change Change) (ended uint64, why string) {
	in, out := flow.In, flow.Out-min(flow.Out, flow.Unmatched+flow.Returned)
	p.keepsUnmatched = p.keepsUnmatched || flow.Unmatched > 0
	if in > 0 && now.Sub(p.fedAt) >= p.patience {
		p.fed++
		p.fedAt = now
	}
	if out > 0 {
		if p.fruitfulAt != p.fedAt {
			p.fruitful++
			p.fruitfulAt = p.fedAt
		}
		p.steady = p.fruitful >= steadyPeriods && 2*p.fruitful > p.fed
		p.got += p.dry + in
		p.passed += out
		p.longestDry = max(p.longestDry, p.dry)
		p.dry = 0
		return 0, ""
	}
	if p.dry == 0 {
		p.drySince = now
		p.reason = ""
	}
	p.dry += in
	if change.What != "" && change.At.Sub(p.drySince).Abs() < p.patience {
		p.reason = change.What
	}
	lasted := now.Sub(p.drySince) - p.delay
	neverMatched := p.joins && !p.keepsUnmatched && p.passed == 0
	switch {
	case lasted < p.patience || lasted > forgetAfter*p.patience || p.dry < missedResults:
	case neverMatched && (p.dry >= rareMatch || lasted >= firstMatch*p.patience):
		return p.dry, "no record has found a match: " + checkSides
	case p.passed < fewestPassed || p.dry <= 2*p.longestDry || float64(p.dry)*float64(p.passed) < missedResults*float64(p.got):
	case p.reason != "":
		return p.dry, p.past() + "; now " + p.reason
	case p.steady && lasted <= time.Duration(min(forgetAfter, trustedFor*p.fruitful))*p.patience:
		return p.dry, p.past() + p.hint
	}
	return 0, ""
}

func (p *Passage) past() string {
	if p.keepsUnmatched {
		return fmt.Sprintf("before that, it had %d matches for %d records", p.passed, p.got)
	}
	return fmt.Sprintf("before that, it had %d results for %d records", p.passed, p.got)
}
