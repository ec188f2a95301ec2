package generate

import (
	"math/rand/v2"
	"slices"
	"strings"

	"github.com/leatlog/leat/stream/internal/testenv/model"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// Load returns n additional records to write after a fence, and postpones the remaining input accordingly. In half of the
// loads, most records have one key, so that one partition has nearly all the traffic.
func (f *Feed) Load(random *rand.Rand, n int) []Write {
	g := &generator{Rand: random, unit: f.c.unit()}
	steps := graph{steps: f.c.Program}
	sources := steps.all(func(id int) bool { return steps.is(id, model.From) && !steps.steps[id].LoadFirst })
	if len(sources) == 0 {
		return nil
	}
	keys := pick(g, model.Keys, append(slices.Repeat([]string{pick(g, model.Keys...)}, 10), model.Keys...))
	// Later input may be processed at the time of its partition's last record, so it stays out of the way until all
	// partitions have reached the end of the load.
	rest := f.rest
	f.rest = nil
	began := f.reached
	now := began
	for i := range n {
		now += g.span(1, 1, 2, 3)
		e := model.Event{Source: pick(g, sources...), Partition: g.Int32N(60), Key: pick(g, keys...), Time: now}
		e.Value = "w" + model.Text(int64(len(f.written)+i))
		s := &f.c.Program[e.Source]
		for s.MovesTime && !s.Accepts(f.c.written(e).Value) {
			e.Value += "."
		}
		if !s.MovesTime && g.oneIn(12) {
			e.Value = ""
		}
		grown := f.c
		grown.Partitions = f.partitions[e.Source]
		f.rest = append(f.rest, grown.written(e))
	}
	writes := slices.Concat(f.Rest(), f.Fence())
	f.end += f.reached - began
	for _, e := range rest {
		f.rest = append(f.rest, f.postponed(e, f.reached-began))
	}
	f.sort()
	return writes
}

// postponed returns an event with a later time. It moves its partition's time if the original event does.
func (f *Feed) postponed(e model.Event, by int64) model.Event {
	e.Time += by
	name, _, hasTime := strings.Cut(e.Value, "@")
	if !hasTime {
		return e
	}
	s := &f.c.Program[e.Source]
	suffix := "@" + model.Text(e.Time)
	for s.MovesTime && s.Accepts(name+suffix) != s.Accepts(e.Value) {
		name += "."
	}
	e.Value = name + suffix
	return e
}

// IsCheap reports whether the program has few enough results for a life.
func (c Case) IsCheap() bool {
	const limit = 3000 // counting any further can take minutes in a sliding window
	return model.Volume(c.Program, c.Events(), limit) < limit
}

// unit returns the generator's unit of time for the case.
func (c Case) unit() int64 {
	if hour := int64(3_600_000); c.endTime()-c.Input[0].Time > hour {
		return 3 * hour
	}
	return 1
}

// Malformed is a value that [Strict] can't decode. The sources of editable programs skip such a record, or send it to the
// topic of the same name. It doesn't move event time, so the model needn't know about it.
const Malformed = "malformed"

// Strict is a serde for all strings except [Malformed].
var Strict topology.Serde[string] = strict{serde.String}

type strict struct{ topology.Serde[string] }

func (s strict) Decode(src []byte) (string, error) {
	if string(src) == Malformed {
		return "", serde.ErrFormat
	}
	return s.Serde.Decode(src)
}

// fromTopic builds a From step.
func (s *step) fromTopic() *stream {
	if !s.Editable {
		return s.top.From(s.topic(), s.sourceOptions()...)
	}
	policy := topology.Skip()
	if s.Salt%2 == 0 {
		policy = topology.DeadLetter(s.prefix + Malformed)
	}
	return s.top.From(topology.NewTopic(s.topic().Name, serde.String, Strict), append(s.sourceOptions(), topology.OnError(policy))...)
}
