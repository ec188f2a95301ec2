package run

import (
	"runtime"
	"slices"
	"strconv"
	"strings"

	"github.com/leatlog/leat/internal/plan"
)

// When a user function hangs, another goroutine has to find out which operator and record the worker is stuck on. Publishing
// both with atomic stores would cost more than a simple operator does. But the answer is already on the worker's stack, and
// runtime.Stack takes a consistent snapshot of that, including the integer arguments of each call:
//
//	main.geocode(...)
//	run.(*Outlet[...]).Send(...)              on to the only reader of node 1
//	run.(*AnyOutlet).Send(...)                on to the only reader of the source, which is node 1
//	run.processRecord(0x0, 0x2e1, ...)        source 0, offset 737
//
// So a chain of stateless operators needs no bookkeeping at all. Wherever the next operator doesn't follow from the previous
// one, as at a fork, a timer or a flush, the call goes through a marker function whose first argument is the operator's node.
//
// A trace shows an argument reliably only if the function isn't inlined and still needs that argument. That is the purpose of
// the noinline directives and of runtime.KeepAlive in the markers.
//
// A trace has only names, so Locate matches functions by name. If you rename one of them, update Locate too.

// inOperator calls work, and leaves the operator's node ID on the stack for [Instance.Locate]. Use it for work that
// doesn't go through the operator's sink, such as a flush.
//
//go:noinline
func inOperator(node int, work func() error) error {
	err := work()
	runtime.KeepAlive(node)
	return err
}

// toOperator passes a record to an operator, and leaves the operator's node ID on the stack for [Instance.Locate].
//
//go:noinline
func toOperator(node int, to func(AnyRecord) error, r AnyRecord) error {
	err := to(r)
	runtime.KeepAlive(node)
	return err
}

// Locate implements plan.Processor. It reads only fields that never change after [New].
func (i *Instance) Locate(stack string) plan.Location {
	var at plan.Location
	var source, operator *node
	for _, line := range slices.Backward(strings.Split(stack, "\n")) {
		switch function, args := parseFrame(line); {
		case function == "run.processRecord" && len(args) >= 2, function == "run.decodeRecord" && len(args) >= 2:
			source = nil
			if args[0] < uint64(len(i.topics)) {
				source = i.nodes.byID[i.part.Sources[args[0]]]
				at = plan.Location{Topic: i.topics[args[0]], Offset: int64(args[1])}
			}
			operator = source
		case function == "run.inOperator", function == "run.toOperator":
			operator = nil
			if len(args) > 0 && args[0] < uint64(len(i.nodes.byID)) {
				operator = i.nodes.byID[args[0]].pastForwards()
			}
		case function == "run.(*Outlet[...]).Send", function == "run.(*AnyOutlet).Send":
			if operator != nil {
				operator = operator.onlyReader.pastForwards()
			}
		case function == "run.(*TimerService).Aside": // a timer is running, so the record isn't to blame
			at = plan.Location{}
		case function == "task.taskContext.Emit": // the task is waiting for the cluster, so no operator is stuck
			return plan.Location{}
		case strings.HasSuffix(line, "frames elided..."):
			operator = nil
		}
	}
	if operator == nil {
		return at
	}
	at.Operator = operator.Name
	if operator == source { // the record is still being read, so nothing has been cached or combined yet
		return at
	}
	if operator.Lags { // the operator is processing a cached result, which the current record has merely evicted
		at = plan.Location{Operator: operator.Name}
	}
	if operator.Combined { // a repartition that pre-aggregates runs the downstream aggregation's functions
		at.Operator = i.Graph.Nodes[operator.Aggregation].Name
	}
	return at
}

// pastForwards returns the first node at or downstream of n that isn't a [Forward] node, since those never appear in
// a stack trace. Both n and the result can be nil.
func (n *node) pastForwards() *node {
	for n != nil && n.forwards {
		n = n.onlyReader
	}
	return n
}

// parseFrame splits a stack trace line such as "example.com/a/b.f(0x1, 0x2?)" into "b.f" and its leading integer
// arguments. The runtime marks a possibly inaccurate value with "?". parseFrame accepts such values, because the
// runtime often marks accurate ones too.
func parseFrame(line string) (function string, args []uint64) {
	function, list, isCall := strings.CutLast(line, "(")
	if !isCall {
		return "", nil
	}
	for text := range strings.SplitSeq(strings.TrimSuffix(list, ")"), ", ") {
		arg, err := strconv.ParseUint(strings.TrimSuffix(text, "?"), 0, 64)
		if err != nil {
			break
		}
		args = append(args, arg)
	}
	return function[strings.LastIndexByte(function, '/')+1:], args
}
