package program

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/terminal"
)

// settleSources makes the program exit at the end of its input, if all input comes from finite sources.
func (o *options) settleSources(p *plan.Physical, stdin io.Reader) {
	readsInput := o.maintenance.Command() == ""
	if !readsInput || !hasFiniteInput(p) {
		return
	}
	o.untilEnd = true
	o.typed = readsStdin(p) && terminal.Is(stdin)
	o.batch = !o.typed
	if readsStdin(p) && !o.typed {
		o.pipe = &inputPipe{in: stdin}
	}
}

func (o *options) stdinForSources(stdin io.Reader) io.Reader {
	switch {
	case o.maintenance.Drain: // leaves the input unread
		return strings.NewReader("")
	case o.pipe != nil:
		return o.pipe
	}
	return stdin
}

func readsStdin(p *plan.Physical) bool {
	return slices.ContainsFunc(p.Feeds, func(f plan.Feed) bool { return f.IsLocal() })
}

func (r *Running) prompt(ctx context.Context) {
	if r.AwaitReady(ctx) == nil {
		fmt.Fprintln(r.stderr, "Type some lines. Ctrl-D ends the program.")
	}
}

func hasFiniteInput(p *plan.Physical) bool {
	if readsStdin(p) { // like a Unix filter, exit at the end of stdin even if there are other inputs
		return !slices.ContainsFunc(p.Feeds, func(f plan.Feed) bool { return !f.IsFinite() })
	}
	for _, s := range p.Sources() {
		feed := p.FeedOf(s.Name)
		isFinite := feed != nil && feed.IsFinite()
		if !isFinite && !s.Internal && !s.Written {
			return false
		}
	}
	return len(p.Feeds) > 0 && len(p.Entities) == 0 // an entity's input never ends, since commands can arrive at any time
}
