package longevity

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/leatlog/leat/stream/internal/lifecycle/deploy"
	"github.com/leatlog/leat/stream/internal/testenv/generate"
)

// This file reports the share of edits that are refused. Rollbacks count as edits, but deliberate mistakes and
// attempts to follow a refusal's advice don't. Migrations of all stores at once, and the edits around a time-to-live, are counted separately.

const (
	wayOut       = "way out"
	acceptedEdit = "first attempt: accepted"
	refusedEdit  = "first attempt: refused"
)

// specifics matches the parts of a cause that differ between two programs with the same problem.
var specifics = regexp.MustCompile(`"[^"]*"|\S*\d\S*`)

func (l *life) noteFirstAttempt(got *deploy.Comparison, p *proposal) {
	if slices.Contains(p.what, wayOut) || slices.Contains(p.what, string(generate.Break)) {
		return
	}
	if slices.Contains(p.what, string(generate.Migrate)) {
		l.note(fmt.Sprintf("migration of all stores: replaces others %v, refused %v", len(p.Actions) > 0, len(p.Refusals) > 0))
		return
	}
	includes := func(edit generate.Edit) bool { return slices.Contains(p.what, string(edit)) }
	if includes(generate.ChangeTTL) || includes(generate.RaiseAfterTTL) || includes(generate.ChangeJoin) {
		l.note(fmt.Sprintf("%s: refused %v", strings.Join(p.what, " and "), len(p.Refusals) > 0))
		return
	}
	if p.Refusals[generate.LosesRecords] != nil {
		l.note(refusedEdit)
		l.note("refused because: " + string(generate.LosesRecords))
		return
	}
	first := slices.IndexFunc(got.Differences, func(d deploy.Difference) bool { return d.Class == deploy.Incompatible })
	if first < 0 {
		l.note(acceptedEdit)
		return
	}
	l.note(refusedEdit)
	l.note("refused edit: " + p.what[0])
	cause := cmp.Or(got.Differences[first].Cause, string(got.Differences[first].Reason))
	l.note("refused because: " + specifics.ReplaceAllString(cause, "X"))
}

func (c *counts) refusedShare() string {
	refused := c.notes[refusedEdit]
	all := refused + c.notes[acceptedEdit]
	if all == 0 {
		return ""
	}
	return fmt.Sprintf("%d of %d edits were refused (%.1f%%)\n", refused, all, 100*float64(refused)/float64(all))
}
