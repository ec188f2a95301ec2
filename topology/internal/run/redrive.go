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

// A redrive processes dead letters again. The operators before the failed one have already processed the record: they have
// counted it, marked it as seen or sent it to other outputs. None of that may happen twice.
//
// So a letter has the record as it was at an entry, which is a place where the record can be decoded and passed on again. From
// the entry, the record takes only the path to the failed operator. From there it continues like any other record. There are two
// kinds of entries:
//
//	orders -> parse -> Distinct -> price -> sink
//	^ for errors of parse          ^ for errors of price
//
//   - The source, if every operator on the path can run twice without an effect, see pathTo. The letter is then the source
//     record. People recognize it, and the redrive also profits from a fix of an earlier operator.
//   - Otherwise the input of the failed operator, see [Inlet]. This covers everything behind a store, records that fail after they
//     have waited in a store, and timers. It also covers sinks: their topic has the records as they reached the operator, so
//     package sinks writes the same kind of letter.
//
// The alternative is to always begin at the source, and to let operators with state pass a redriven record on unchanged. That
// cannot work for a result that many records have led to, or for a call whose result is gone.

// The kinds of the stores of processors.
const (
	KindStore          graph.Kind = "store"
	KindVersionedStore graph.Kind = "versioned-store"
)

// again is a dead letter that is processed again.
type again struct {
	// operator is the node that failed.
	operator int
	// path has the nodes from the entry to the operator, both included.
	path map[int]bool
	// elements has, for each node on the path that makes several records of one, the index of the
	// one that failed.
	elements map[int]int
	// redrives counts how often the letter was processed again, including this time.
	redrives int
	// letter is the letter in its redrive topic.
	letter *plan.Record
}

// leaves reports whether the edge between two nodes leads away from the path.
func (a *again) leaves(from, to int) bool { return a.hasPassed(from) && !a.path[to] }

// hasPassed reports whether a node has processed the record without an error before.
func (a *again) hasPassed(node int) bool { return a != nil && node != a.operator && a.path[node] }

// skips reports whether a node made the element of a record that did not fail.
func (a *again) skips(node, element int) bool {
	if a == nil {
		return false
	}
	failed, several := a.elements[node]
	return several && failed != element
}

// count returns how often the current record was redriven.
func (a *again) count() int {
	if a == nil {
		return 0
	}
	return a.redrives
}

// redrive processes the dead letters from the redrive topic of a source.
func (i *Instance) redrive(source int, letters []plan.Record) (int, error) {
	defer func() { i.again = nil }()
	for j := range letters {
		processed := 1
		process, err := i.openLetter(source, &letters[j])
		switch {
		case errors.Is(err, plan.ErrTemporary): // of a serde
			err = Broken(i, i.Graph.Nodes[i.again.operator].Name, err)
		case err != nil:
			err = i.returnLetter(&letters[j], err)
		default:
			processed, err = process()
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

// openLetter sets the path that the record of a letter takes, and returns the function that processes it. That function returns
// 0 if timers have fired instead.
func (i *Instance) openLetter(source int, letter *plan.Record) (process func() (int, error), err error) {
	own, about := plan.SplitLetter(letter.Headers)
	operator := string(about[plan.HeaderOperator])
	id := slices.IndexFunc(i.Graph.Nodes, func(n *graph.Node) bool { return n.Name == operator })
	if id < 0 {
		return nil, fmt.Errorf("the topology has no operator %q any more, which failed on the record before: give the operator that name with Named", operator)
	}
	timestamp, wrongTime := strconv.ParseInt(string(about[plan.HeaderTimestamp]), 10, 64)
	redrives, wrongCount := strconv.Atoi(string(about[plan.HeaderRedrives]))
	if err := errors.Join(wrongTime, wrongCount); err != nil {
		return nil, fmt.Errorf("the headers of the dead letter are damaged: %w", err)
	}
	i.again = &again{operator: id, redrives: redrives + 1, letter: letter}
	record := *letter
	record.Headers, record.Timestamp = own, timestamp
	if about[plan.HeaderInput] != nil {
		return i.enterInput(&record, about)
	}
	return i.enterSource(source, &record, about)
}

// enterSource is the rest of openLetter for a letter with a source record.
func (i *Instance) enterSource(source int, record *plan.Record, about map[string][]byte) (process func() (int, error), err error) {
	a := i.again
	if record.Offset, err = strconv.ParseInt(string(about[plan.HeaderOffset]), 10, 64); err != nil {
		return nil, fmt.Errorf("the headers of the dead letter are damaged: %w", err)
	}
	if a.path = i.pathTo(a.operator, i.part.Sources[source]); a.path == nil {
		return nil, fmt.Errorf("operator %q, which failed on the record before, does not get the records of this topic any more, "+
			"or only through operators that would count the record twice: redrive it with the earlier version of the program", about[plan.HeaderOperator])
	}
	a.elements = map[int]int{}
	several := i.multipliers(a.path, a.operator)
	for k, text := range strings.Split(string(about[plan.HeaderElement]), ",") {
		if element, err := strconv.Atoi(text); err == nil && k < len(several) {
			a.elements[several[k]] = element
		}
	}
	return func() (int, error) { return i.sources[source]([]plan.Record{*record}) }, nil
}

// enterInput is the rest of openLetter for a letter with the input of an operator.
func (i *Instance) enterInput(record *plan.Record, about map[string][]byte) (process func() (int, error), err error) {
	a, input := i.again, i.entries[string(about[plan.HeaderInput])]
	if input.inlet != nil {
		a.path = i.pathTo(a.operator, input.node)
	}
	if a.path == nil {
		return nil, fmt.Errorf("the input %q, at which the record failed before, is gone or runs in other tasks now: "+
			"redrive the record with the earlier version of the program", about[plan.HeaderInput])
	}
	if err := checkTimestamp(record.Timestamp); err != nil {
		return nil, err
	}
	if n := i.Graph.Nodes[a.operator]; n.Kind == graph.Sink && n.Durable { // its target can reject the record again
		record.Headers = plan.WithRedrives(record.Headers, a.redrives)
	}
	defer recoverTo(&err) // of a serde
	send, err := input.inlet.decode(&encodedInput{
		key:       encodedField{bytes: record.Key, format: string(about[plan.HeaderKeyFormat])},
		value:     encodedField{bytes: record.Value, format: string(about[plan.HeaderValueFormat])},
		timestamp: record.Timestamp, headers: record.Headers,
	})
	return func() (int, error) {
		i.streaks[input.node].entered++
		i.record, i.Stamp = nil, i.Ctx.Advance(record, plan.NoTime)
		return 1, send()
	}, err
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
		case plan.HeaderID: // the next redrive would take it for a copy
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

// pathTo returns the nodes through which the records of a node reach an operator, both included. It returns nil if there is no
// such path, or if a record cannot take it twice.
func (i *Instance) pathTo(operator, from int) map[int]bool {
	path := map[int]bool{from: true}
	var visit func(id int)
	visit = func(id int) {
		if _, visited := path[id]; visited {
			return
		}
		path[id] = false
		for _, input := range i.Graph.Nodes[id].Flows() {
			if visit(input); path[input] {
				path[id] = true
			}
		}
	}
	if visit(operator); !path[operator] {
		return nil
	}
	for id, onPath := range path {
		if onPath && id != operator && !i.canRepeat(i.Graph.Nodes[id], id == from, path) {
			return nil
		}
	}
	return path
}

// canRepeat reports whether a node on a path can pass a record on again, to the failed operator only and only once. It cannot
// if it has state, if it is a processor, which may send any number of records, or if the path forks behind it.
func (i *Instance) canRepeat(n *graph.Node, first bool, path map[int]bool) bool {
	if i.keepsState(n) || len(i.operators[n.ID]) > 0 || i.Tables[n.ID] != nil {
		return false
	}
	readers, onPath := i.Graph.Readers(n.ID), 0
	if !first && (n.Kind == graph.Repartition || !slices.Contains(i.part.Nodes, n.ID)) {
		return len(readers) == 1 // a deploy has put a topic into the path, and the task behind it does not know the path
	}
	for _, reader := range readers {
		for _, input := range i.Graph.Nodes[reader].Flows() {
			if path[reader] && input == n.ID {
				onPath++
			}
		}
	}
	return onPath == 1 || n.Kind == graph.Split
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

// warnOfOverwrite reports that a redriven record replaces a newer row of a table.
func (i *Instance) warnOfOverwrite(table string, key any, row, record int64) {
	i.Ctx.Warn(table, fmt.Errorf("a redriven dead letter of %s replaces the newer value of key %s, which is of %s: "+
		"if that is wrong, write the current value to the input again", plan.TimeText(record), KeyText(key), plan.TimeText(row)))
}
