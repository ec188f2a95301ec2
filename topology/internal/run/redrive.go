package run

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/leatlog/leat/internal/app/plan"
	"github.com/leatlog/leat/topology/internal/graph"
)

// A redrive processes dead letters again. The operators before the failed one have already processed
// the record, and some of their results were written. So a letter starts at its source, which can
// decode it, but takes only the path to the failed operator. From there it continues like any other
// record.

// The kinds of the stores of processors.
const (
	KindStore          graph.Kind = "store"
	KindVersionedStore graph.Kind = "versioned-store"
)

// again is a dead letter that is processed again.
type again struct {
	// operator is the node that failed.
	operator int
	// path has the nodes from the source to the operator, both included.
	path map[int]bool
	// elements has, for each node on the path that makes several records of one, the index of the
	// one that failed.
	elements map[int]int
	// redrives counts how often the letter was processed again, including this time.
	redrives int
}

// leaves reports whether the edge between two nodes leads away from the path.
func (a *again) leaves(from, to int) bool {
	return a != nil && from != a.operator && a.path[from] && !a.path[to]
}

// skips reports whether a node made the element of a record that did not fail.
func (a *again) skips(node, element int) bool {
	if a == nil {
		return false
	}
	failed, several := a.elements[node]
	return several && failed != element
}

// redrive processes dead letters of a source again.
func (i *Instance) redrive(source int, letters []plan.Record) (int, error) {
	defer func() { i.again = nil }()
	for j := range letters {
		record, err := i.openLetter(source, &letters[j])
		processed := 1
		if err != nil {
			err = i.returnLetter(&letters[j], err)
		} else {
			processed, err = i.sources[source]([]plan.Record{record})
		}
		if err != nil || processed == 0 {
			return j, err
		}
		if i.Ctx.Interrupted() {
			return j + 1, nil
		}
	}
	return len(letters), nil
}

// openLetter returns the source record of a letter and sets the path that it takes.
func (i *Instance) openLetter(source int, letter *plan.Record) (record plan.Record, err error) {
	own, about := plan.SplitLetter(letter.Headers)
	operator := string(about[plan.HeaderOperator])
	id := slices.IndexFunc(i.Graph.Nodes, func(n *graph.Node) bool { return n.Name == operator })
	if id < 0 {
		return record, fmt.Errorf("the topology has no operator %q any more, which failed on the record before: give the operator that name with Named", operator)
	}
	path := i.pathTo(id, source)
	offset, wrongOffset := strconv.ParseInt(string(about[plan.HeaderOffset]), 10, 64)
	timestamp, wrongTime := strconv.ParseInt(string(about[plan.HeaderTimestamp]), 10, 64)
	redrives, wrongCount := strconv.Atoi(string(about[plan.HeaderRedrives]))
	switch err := errors.Join(wrongOffset, wrongTime, wrongCount); {
	case err != nil:
		return record, fmt.Errorf("the headers of the dead letter are damaged: %w", err)
	case path == nil:
		return record, fmt.Errorf("operator %q, which failed on the record before, does not get the records of this topic any more, or only behind an operator that keeps state", operator)
	}
	i.again = &again{operator: id, path: path, redrives: redrives + 1, elements: map[int]int{}}
	several := i.multipliers(path, id)
	for k, text := range strings.Split(string(about[plan.HeaderElement]), ",") {
		if element, err := strconv.Atoi(text); err == nil && k < len(several) {
			i.again.elements[several[k]] = element
		}
	}
	record = *letter
	record.Headers, record.Offset, record.Timestamp = own, offset, timestamp
	return record, nil
}

// returnLetter writes a letter that cannot be processed again to a dead-letter topic, with the
// reason as its error.
func (i *Instance) returnLetter(letter *plan.Record, reason error) error {
	own, about := plan.SplitLetter(letter.Headers)
	operator, returned := string(about[plan.HeaderOperator]), *letter
	returned.Headers, returned.Timestamp = own[:len(own):len(own)], i.Ctx.WallTime()
	for _, h := range letter.Headers[len(own):] {
		switch h.Key {
		case plan.HeaderApp: // the task adds it
			continue
		case plan.HeaderError:
			h.Value = []byte(reason.Error())
		}
		returned.Headers = append(returned.Headers, h)
	}
	topics := slices.Sorted(maps.Keys(i.deadLetters))
	if err := i.Ctx.Emit(i.deadLetters[topics[0]], &returned); err != nil {
		return err
	}
	i.Ctx.Dropped(operator, plan.DropDeadLetter, reason)
	return nil
}

// pathTo returns the nodes through which records of a source reach an operator, both included. It
// returns nil if an operator on the path keeps state, because that would count the record twice.
func (i *Instance) pathTo(operator, source int) map[int]bool {
	path, stateful := map[int]bool{}, false
	from := i.part.Sources[source]
	var visit func(id int)
	visit = func(id int) {
		if id == from {
			path[id] = true
			return
		}
		n := i.Graph.Nodes[id]
		for _, input := range n.Flows() {
			if visit(input); path[input] {
				path[id] = true
			}
		}
		stateful = stateful || path[id] && id != operator && i.keepsState(n)
	}
	visit(operator)
	if stateful || !path[operator] {
		return nil
	}
	return path
}

// keepsState reports whether an operator has a store or is a processor that declares one.
func (i *Instance) keepsState(n *graph.Node) bool {
	return n.Store != nil || slices.ContainsFunc(n.Inputs[len(n.Flows()):], func(lookup int) bool {
		kind := i.Graph.Nodes[lookup].Kind
		return kind == KindStore || kind == KindVersionedStore
	})
}

// multipliers returns the nodes before an operator that make several records of one, in order.
func (i *Instance) multipliers(path map[int]bool, operator int) []int {
	var several []int
	for _, id := range i.part.Nodes {
		if _, counts := i.elements[id]; counts && path[id] && id != operator {
			several = append(several, id)
		}
	}
	return several
}

// element returns the variable in which a node that makes several records of one keeps the index of
// the current one.
func (i *Instance) element(node int) *int {
	at := new(int)
	i.elements[node] = at
	return at
}

// redriveHeaders returns the headers that a dead letter of the current record needs to be processed
// again. It returns none if that is impossible.
func (i *Instance) redriveHeaders(operator int) []plan.Header {
	path := i.pathTo(operator, i.source)
	if path == nil {
		return nil
	}
	redrives := 0
	if i.again != nil {
		redrives = i.again.redrives
	}
	headers := []plan.Header{{Key: plan.HeaderRedrives, Value: strconv.AppendInt(nil, int64(redrives), 10)}}
	var elements []string
	for _, id := range i.multipliers(path, operator) {
		elements = append(elements, strconv.Itoa(*i.elements[id]))
	}
	if len(elements) > 0 {
		headers = append(headers, plan.Header{Key: plan.HeaderElement, Value: []byte(strings.Join(elements, ","))})
	}
	return headers
}
