//go:build linux

package main

import (
	"cmp"
	"slices"
	"time"

	"github.com/anishathalye/porcupine"
)

// linearizationTime is the timeout for Porcupine's linearizability check. A check that times out is reported as
// undecided.
const linearizationTime = 30 * time.Second

// checkAppends checks that the offsets of acknowledged appends match the order of the calls. It models the
// partition as a register of its last offset. Appends with an unknown outcome only leave gaps, so they are
// ignored.
func checkAppends(v *violations, ops []operation, topic string) {
	model := porcupine.Model{
		Init:  func() any { return int64(-1) },
		Step:  func(state, _, output any) (bool, any) { return output.(int64) > state.(int64), output },
		Equal: func(a, b any) bool { return a == b },
	}
	var history []porcupine.Operation
	for _, op := range ops {
		if op.Kind == produced && op.Topic == topic && op.Outcome == succeeded {
			history = append(history, porcupine.Operation{Call: op.Call, Output: op.Offset, Return: op.Return})
		}
	}
	decide(v, model, history, "appends to "+topic)
}

// answer is the outcome of a request to create or delete a topic.
type answer int

const (
	done answer = iota
	existed
	missing
	unsure
)

type topicRequest struct {
	kind  kind
	topic string
}

// Like Apache Kafka, a broker retries a forwarded request if the controller moves or doesn't answer. The retry
// happens between forwardPause and forwardTime after the first attempt. If another request undid the first attempt in
// the meantime, the request takes effect twice.
const (
	forwardPause = 20 * time.Millisecond
	forwardTime  = 30 * time.Second
)

// checkTopics checks that topic creations and deletions are linearizable. A request that may have been retried is
// allowed to take effect twice.
func checkTopics(v *violations, ops []operation) {
	possible := porcupine.NondeterministicModel{
		Init:  func() []any { return []any{false} },
		Step:  stepTopic,
		Equal: func(a, b any) bool { return a == b },
	}
	model := possible.ToModel()
	histories := map[string][]porcupine.Operation{}
	last := int64(0)
	for _, op := range ops {
		last = max(last, op.Return)
	}
	for _, op := range ops {
		if (op.Kind != created && op.Kind != deleted) || op.Outcome == failed {
			continue
		}
		told := done
		end := op.Return
		switch {
		case op.Outcome == unknown:
			told, end = unsure, last+1
		case op.Existed:
			told = existed
		case op.Missing:
			told = missing
		}
		request := porcupine.Operation{Input: topicRequest{op.Kind, op.Topic}, Call: op.Call, Output: told, Return: end}
		histories[op.Topic] = append(histories[op.Topic], request)
		if told == unsure || end-op.Call >= int64(forwardPause) {
			request.Output = unsure
			request.Return = min(end, op.Call+int64(forwardTime))
			histories[op.Topic] = append(histories[op.Topic], request)
		}
	}
	for _, name := range sortedKeys(histories) {
		decide(v, model, histories[name], "requests for topic "+name)
	}
}

// stepTopic returns the model's possible states after a request. A state is a bool that is true if the topic exists.
func stepTopic(state, input, output any) []any {
	there := state.(bool)
	told := output.(answer)
	effect := input.(topicRequest).kind == created
	switch told {
	case existed:
		if effect && there {
			return []any{there}
		}
	case missing:
		if !effect && !there {
			return []any{there}
		}
	case done:
		if there != effect {
			return []any{effect}
		}
	case unsure:
		if there != effect {
			return []any{there, effect}
		}
		return []any{there}
	}
	return nil
}

func decide(v *violations, model porcupine.Model, history []porcupine.Operation, what string) {
	switch porcupine.CheckOperationsTimeout(model, history, linearizationTime) {
	case porcupine.Illegal:
		v.add("%s (%d) are not linearizable", what, len(history))
	case porcupine.Unknown:
		v.add("%s (%d): not decided in %v", what, len(history), linearizationTime)
	}
}

func sortedKeys[K cmp.Ordered, V any](m map[K]V) []K {
	keys := make([]K, 0, len(m))
	for k := range m {
		keys = append(keys, k)
	}
	slices.Sort(keys)
	return keys
}
