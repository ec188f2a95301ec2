package generate

import (
	"math/rand/v2"
	"slices"

	"github.com/leatlog/leat/stream/internal/testenv/model"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// In the model, ToTopics with two topics is four steps: a Route, its Side, and a To for each of them.

// addRoute sometimes writes one of the streams with ToTopics. It has its own random numbers, so the rest of a seed's program
// doesn't depend on it.
func (g *generator) addRoute(seed uint64) {
	random := &generator{Rand: rand.New(rand.NewPCG(seed, 79)), p: slices.Clone(g.p)}
	from := random.existing(aStream)
	if from < 0 || !random.oneIn(6) {
		return
	}
	route := random.push(model.Step{Op: model.Route, In: []int{from}, Fails: random.oneIn(3)})
	side := random.push(model.Step{Op: model.Side, In: []int{route}})
	random.push(model.Step{Op: model.To, In: []int{route}})
	random.push(model.Step{Op: model.To, In: []int{side}})
	if shapes(random.p) != nil {
		g.p = random.p
	}
}

// routeOf returns the Route whose ToTopics call includes a step.
func routeOf(p model.Program, id int) (route int, found bool) {
	for p[id].Op == model.To || p[id].Op == model.Side {
		id = p[id].In[0]
	}
	return id, p[id].Op == model.Route
}

// hasWholeRoutes reports whether each Route is followed by its other three steps, and has no other readers.
func hasWholeRoutes(p model.Program) bool {
	g := graph{steps: p}
	for _, route := range g.all(g.isA(model.Route)) {
		side := route + 1
		isWired := slices.Equal(g.receivers(route), []int{side, route + 2}) && slices.Equal(g.receivers(side), []int{route + 3})
		if !isWired || !g.is(side, model.Side) || !g.is(route+2, model.To) || !g.is(route+3, model.To) {
			return false
		}
	}
	return true
}

// route builds all four steps. A record for which the step fails asks for an unknown topic.
func (s *step) route(in *stream) {
	var topics []topology.Topic[string, string]
	for _, to := range []int{s.id + 2, s.id + 3} {
		output := &step{builder: s.builder, Step: &s.Program[to], id: to}
		if output.isKeyed() {
			topics = append(topics, keyedTopic(output.topic().Name, serde.String, serde.String))
		} else {
			topics = append(topics, output.topic())
		}
	}
	in.ToTopics(topics, func(r *record) string {
		switch {
		case s.FailsOn(r.Value):
			return "unknown"
		case s.Accepts(r.Value):
			return topics[0].Name
		}
		return topics[1].Name
	}, s.options()...)
}
