package longevity

import (
	"math/rand/v2"
	"slices"

	"github.com/leatlog/leat/stream/internal/lifecycle/deploy"
	"github.com/leatlog/leat/stream/internal/testenv/generate"
)

// checkFirstAdvice checks that a refused program is accepted after the edits in the first unconditional choice for each cause.
// It only compares the edited program. The life then takes a way out that the model can predict.
func (l *life) checkFirstAdvice(refused *deploy.Comparison, p *proposal, compare func(generate.Case) *deploy.Comparison) {
	if refused.Class != deploy.Incompatible {
		return
	}
	var edits []deploy.Edit
	for _, d := range deploy.Refusals(refused.Differences) {
		first := slices.IndexFunc(d.Choices, func(c deploy.Choice) bool { return c.If == "" })
		if first < 0 {
			l.t.Fatalf("this refusal has no way out: %v", d)
		}
		edits = append(edits, d.Choices[first].Edits...)
	}
	unshared := rand.New(rand.NewPCG(0, 0)) // drawing from the life's numbers would change what its seed does
	next, err := l.program.Editor(unshared, p.Next.Program, l.whole.Program).Follow(p.Next, refused, edits)
	if err != nil {
		l.note("advice: not followed, because " + specifics.ReplaceAllString(err.Error(), "X"))
		return
	}
	for _, e := range edits {
		l.note("advice: " + string(e.Kind))
	}
	if again := compare(next); again.Class == deploy.Incompatible {
		l.t.Fatalf("the first advice isn't enough:\n%v\nIt leads to:\n%v", refused, again)
	}
}
