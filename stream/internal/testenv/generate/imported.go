package generate

import (
	"math/rand/v2"
	"reflect"
	"slices"

	"github.com/leatlog/leat/stream/internal/testenv/model"
	"github.com/leatlog/leat/stream/internal/testenv/schedule"
)

// WithImports returns a case whose app is started after some or all of the input's event times, so that its joins look up the
// histories of their tables. All input is in the topics at the start, because an old record finds only the rows that are there.
//
// In three of four cases, the histories change the model's results. In the others, it is just as important if they don't.
func WithImports(seed uint64) Case {
	looksUp := func(s model.Step) bool { return s.Op == model.JoinTable || s.Op == model.JoinTableWithin }
	isCut := func(s model.Step) bool { return s.Op == model.Cut }
	for random := rand.New(rand.NewPCG(seed, 121)); ; {
		candidate := random.Uint64()
		if p := memoryGenerator(candidate).p; !slices.ContainsFunc(p, looksUp) || slices.ContainsFunc(p, isCut) {
			continue
		}
		c := ForMemory(candidate)
		if c.added() != nil { // the model doesn't know when a deploy has first read a table
			continue
		}
		c.Pace = schedule.Backlog
		inTimeOrder := model.Run(c.Program, c.Events())
		c.startAt(c.drawStart(random))
		if seed%4 == 3 || !reflect.DeepEqual(model.Run(c.Program, c.Events()), inTimeOrder) {
			return c
		}
	}
}

// drawStart returns an event time at which the app can be started. Records that are loaded first must be older than that.
func (c Case) drawStart(random *rand.Rand) int64 {
	loadsFirst := slices.ContainsFunc(c.Program, func(s model.Step) bool { return s.LoadFirst })
	if loadsFirst || len(c.Input) == 0 || random.IntN(3) > 0 {
		return c.endTime() + 1
	}
	return c.Input[random.IntN(len(c.Input))].Time
}

func (c Case) startAt(time int64) {
	for id, s := range c.Program {
		if s.Op == model.From {
			c.Program[id].FirstRead = time
		}
	}
}

// firstRead returns the event time at which the app is started.
func (c Case) firstRead() (time int64) {
	for _, s := range c.Program {
		time = max(time, s.FirstRead)
	}
	return time
}
