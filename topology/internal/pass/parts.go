package pass

import (
	"slices"

	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/topology/internal/graph"
)

// journal notes how to take back changes.
type journal struct{ undo []func() }

func (j *journal) note(undo func()) { j.undo = append(j.undo, undo) }

func (j *journal) mark() int { return len(j.undo) }

// undoTo takes back all changes since a mark.
func (j *journal) undoTo(mark int) {
	for _, undo := range slices.Backward(j.undo[mark:]) {
		undo()
	}
	j.undo = j.undo[:mark]
}

// parts tracks the sub-topologies that some nodes form, and the topics between them. It notes all changes in a journal.
type parts struct {
	journal *journal
	// running has the part in which each node runs, and results has the part in which its results are read. They differ only
	// for a repartition.
	running, results map[int]*part
}

// part is a sub-topology, or a piece of one that has been joined to its parent.
type part struct {
	parent *part
	nodes  int
	// readers lists the parts that read this one's topics, and writers lists the parts whose topics this one reads.
	readers, writers []*part
}

func newParts(j *journal) *parts { return &parts{j, map[int]*part{}, map[int]*part{}} }

func (p *part) whole() *part {
	for p.parent != nil {
		p = p.parent
	}
	return p
}

// add adds a node to the sub-topology of its inputs. sinks lists the writers of a source's topic. The inputs and the sinks
// must have been added.
func (all *parts) add(n *graph.Node, inputs, sinks []*graph.Node) {
	own := &part{nodes: 1}
	all.running[n.ID] = own
	all.results[n.ID] = own
	for _, input := range inputs {
		all.join(own.whole(), all.results[input.ID].whole())
	}
	for _, sink := range sinks {
		all.connect(all.running[sink.ID].whole(), own.whole())
	}
	if n.Role == prop.Repartition {
		all.results[n.ID] = &part{nodes: 1}
		all.connect(own.whole(), all.results[n.ID])
	}
}

func (all *parts) join(small, large *part) {
	if small == large {
		return
	}
	if small.nodes > large.nodes {
		small, large = large, small
	}
	all.save(small)
	all.save(large)
	small.parent = large
	large.nodes += small.nodes
	large.readers = append(large.readers, small.readers...)
	large.writers = append(large.writers, small.writers...)
}

func (all *parts) connect(writer, reader *part) {
	all.save(writer)
	all.save(reader)
	writer.readers = append(writer.readers, reader)
	reader.writers = append(reader.writers, writer)
}

func (all *parts) save(p *part) {
	before := *p
	all.journal.note(func() { *p = before })
}

// feedsAnotherOf returns a function that reports whether the sub-topology of one of the inputs writes a topic that leads to
// another one's.
//
// In a chain of 1,000 joins, searching upstream from the stream would pass all earlier joins, but the search downstream from a
// new table ends at once. If all joins share one table, it is the other way round. So the function tries both directions,
// with more patience in each round.
func (all *parts) feedsAnotherOf(inputs []*graph.Node) func(input *graph.Node) bool {
	var distinct []*part
	isInput := map[*part]bool{}
	for _, input := range inputs {
		if p := all.results[input.ID].whole(); !isInput[p] {
			isInput[p] = true
			distinct = append(distinct, p)
		}
	}
	return func(input *graph.Node) bool {
		if len(distinct) == 1 {
			return false
		}
		own := all.results[input.ID].whole()
		isOwn := func(p *part) bool { return p == own }
		isOther := func(p *part) bool { return p != own && isInput[p] }
		for steps := 4; ; steps *= 2 {
			if found, ended := search([]*part{own}, func(p *part) []*part { return p.readers }, isOther, steps); ended {
				return found
			}
			if len(distinct) > steps {
				continue
			}
			others := slices.DeleteFunc(slices.Clone(distinct), isOwn)
			if found, ended := search(others, func(p *part) []*part { return p.writers }, isOwn, steps); ended {
				return found
			}
		}
	}
}

// search reports whether topics lead from some sub-topologies to a goal. ended is false if it has run out of steps.
func search(from []*part, next func(*part) []*part, isGoal func(*part) bool, steps int) (found, ended bool) {
	seen := map[*part]bool{}
	for queue := from; len(queue) > 0; queue = queue[1:] {
		for _, neighbor := range next(queue[0]) {
			steps--
			switch p := neighbor.whole(); {
			case isGoal(p):
				return true, true
			case steps < 0:
				return false, false
			case !seen[p]:
				seen[p] = true
				queue = append(queue, p)
			}
		}
	}
	return false, true
}
