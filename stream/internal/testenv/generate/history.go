package generate

import (
	"reflect"
	"slices"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/testenv/model"
)

// History records the deploys since an app's last reset.
type History struct {
	Deploys []model.Deploy
	// startedLate lists the unwindowed stores that are missing their earlier records.
	startedLate []int
	// hadOtherTTL lists the tables that have kept their rows through a change of their time-to-live.
	hadOtherTTL []int
	// resizedAt has the time at which each stream join last kept its store through a change that sets its waiting records apart.
	// leftUntil has the time of its last change while it was a left or outer join.
	resizedAt, leftUntil map[int]int64
	// onlyRows lists the Stream().To outputs that have received a correction. Only their final rows are defined.
	onlyRows []int
	// latest has, for each deploy under load, the variant that cuts over after the load. It is keyed by index in Deploys.
	latest map[int]model.Deploy
	// undefined lists the outputs that depend on the exact offsets of such a cutover.
	undefined []int
	// beforeReset lists the outputs that the app had written before the reset.
	beforeReset []int
	previous    previousProgram
}

// previousProgram describes the case that the last deploy has replaced.
type previousProgram struct {
	wasUndone   bool
	startedLate []int
	resizedAt   map[int]int64
	migrations  int
	dropped     map[int][]string
}

// IsRollback reports whether the last deploy has undone the one before it.
func (h History) IsRollback() bool { return h.previous.wasUndone }

// WithoutHistory returns the case after a reset.
func (c Case) WithoutHistory() Case {
	written := c.beforeReset
	for _, d := range c.Deploys {
		g := graph{steps: d.From}
		written = slices.Concat(written, g.all(g.isA(model.To)))
	}
	c.History = History{beforeReset: written}
	c.Program = slices.Clone(c.Program)
	for id := range c.Program {
		c.Program[id].CompleteFrom = 0
	}
	return c
}

// IsRepeatedBy reports whether rebuilding with next would reproduce the current state, so that the moment of the
// cutover doesn't matter. That is the case if no input is missing, and next differs from all earlier programs only in
// its version numbers.
func (c Case) IsRepeatedBy(next Case, facts Facts) bool {
	isSame := func(p model.Program) bool {
		return slices.EqualFunc(p, next.Program, func(a, b model.Step) bool {
			a.How.Version = b.How.Version
			return a.How.Past == "" && reflect.DeepEqual(a, b)
		})
	}
	return facts.areComplete() && isSame(c.Program) && !slices.ContainsFunc(c.Deploys, func(d model.Deploy) bool { return !isSame(d.From) })
}

// outputShape returns the shape of a To step's output across all deployed programs, or false if none of them had that
// step or the output is undefined.
func (c Case) outputShape(id int) (from shape, found bool) {
	inOrder := !c.Overtakes
	mayBeRefilled := false
	for _, d := range append(slices.Clip(c.Deploys), model.Deploy{From: c.Program}) {
		if s := d.From[id]; s.Op == model.To {
			g := graphOf(d.From)
			_, hasWindows := g.windowsOf(id)
			mayBeRefilled = mayBeRefilled || hasWindows || (g.isKeyed(id) && g.isTableOutput(id))
			from = g.shapes[s.In[0]]
			found = true
			inOrder = inOrder && from.inOrder
		}
		for step := range d.Actions { // an outer join emits its outstanding pairs in no particular order
			inOrder = inOrder && (d.From[step].Op != model.JoinStreams || !d.From[step].Left)
		}
	}
	from.inOrder = inOrder
	if mayBeRefilled { // by a deploy, or after a move to a cluster on which the topic is empty
		from = from.asRows()
	}
	if from.kind == aStream && slices.Contains(c.onlyRows, id) {
		from.kind = aTable
	}
	return from, found && !slices.Contains(c.undefined, id)
}

// isPartOf reports whether records is a subsequence of list.
func isPartOf(records, list []model.Record) bool {
	for _, r := range list {
		if len(records) > 0 && records[0] == r {
			records = records[1:]
		}
	}
	return len(records) == 0
}

func decodeOutput(stored []plan.Record, from shape, isSink bool) (records []model.Record, err error) {
	for _, raw := range stored {
		r := model.Record{Key: string(raw.Key), Value: string(raw.Value), Time: raw.Timestamp}
		if from.kind == aWindowedTable {
			k, err := keysOf(from.windows, isSink).Decode(raw.Key)
			if err != nil {
				return nil, err
			}
			r.Key = k.Key
			r.Window = model.Window{Start: k.Start, End: k.End}
		}
		records = append(records, r)
	}
	return records, nil
}
