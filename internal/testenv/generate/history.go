package generate

import (
	"fmt"
	"maps"
	"reflect"
	"slices"

	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/testenv/model"
)

// History records the deploys since an app's last reset.
type History struct {
	Deploys []model.Deploy
	// startedLate lists the unwindowed stores that are missing their earlier records.
	startedLate []int
	// onlyRows lists the Stream().To outputs that have received a correction. Only their final rows are defined.
	onlyRows []int
}

// WithoutHistory returns the case after a reset.
func (c Case) WithoutHistory() Case {
	c.History = History{}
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
// step.
func (c Case) outputShape(id int) (from shape, found bool) {
	inOrder := !c.Overtakes
	for _, d := range append(slices.Clip(c.Deploys), model.Deploy{From: c.Program}) {
		if s := d.From[id]; s.Op == model.To {
			from = shapes(d.From)[s.In[0]]
			found = true
			inOrder = inOrder && from.inOrder
		}
		for step := range d.Actions { // an outer join emits its outstanding pairs in no particular order
			inOrder = inOrder && (d.From[step].Op != model.JoinStreams || !d.From[step].Left)
		}
	}
	from.inOrder = inOrder
	if from.kind == aStream && slices.Contains(c.onlyRows, id) {
		from.kind = aTable
	}
	return from, found
}

// CompareLife checks the output of an app that has been through deploys against the model. Final window results count
// as a stream, so none may be repeated.
func (c Case) CompareLife(read func(step int) []plan.Record) error {
	outcome := model.RunDeploys(c.Deploys, c.Program, c.Events())
	most := c.mostResults()
	for id := range c.Program {
		from, found := c.outputShape(id)
		if !found {
			continue
		}
		written, err := decodeOutput(read(id), from, c.Sinks[id] != nil)
		if err != nil {
			return err
		}
		if from.kind == aWindowedTable && from.windows.OnClose {
			written = asEvents(written, from.windows)
			outcome.Emitted[id] = asEvents(outcome.Emitted[id], from.windows)
			most[id] = asEvents(most[id], from.windows)
			from = shape{kind: aStream}
		}
		got, want := byKeys(written, from), byKeys(outcome.Emitted[id], from)
		allowed := byKeys(most[id], from)
		keys := maps.Clone(got)
		maps.Copy(keys, want)
		for _, key := range slices.Sorted(maps.Keys(keys)) {
			row := append(got[key], model.Record{})[0]
			isBetween := isPartOf(want[key], got[key]) && isPartOf(got[key], allowed[key])
			if !slices.Equal(got[key], want[key]) && !isBetween && !slices.Contains(outcome.Stale[id][key], row.Value) {
				return fmt.Errorf("step %d, key %q:\n  engine %s\n  model  %s", id, key, list(got[key]), list(want[key]))
			}
		}
	}
	return nil
}

// mostResults returns what each step may emit at most, see [model.Deploy.Lagging].
func (c Case) mostResults() [][]model.Record {
	deploys := slices.Clone(c.Deploys)
	for i := range deploys {
		deploys[i].Lagging = true
	}
	return model.RunDeploys(deploys, c.Program, c.Events()).Emitted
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

// asEvents prepares window results for comparison by clearing each window's end, except for sessions. A sink's key
// stores only the start, and the end can't be derived from it if a deploy has changed the window size.
func asEvents(results []model.Record, w model.Windows) (events []model.Record) {
	for _, r := range results {
		if w.Kind != model.Session {
			r.Window.End = 0
		}
		events = append(events, r)
	}
	return events
}
