package rollup

import (
	"maps"
	"slices"

	"github.com/leatlog/leat/internal/plan/metric"
)

// inbox sorts the messages that a merger has received but not applied yet.
//
// The order matters. Suppose that one collector releases a group, and another one finds a new series in it that is behind. If the
// release is applied first, the window closes and the new samples are late. The order in the repartition topic depends on which task
// happened to commit first, so a replay could decide differently.
//
// Therefore each message carries its collector's Clock, which depends only on the samples topic, and the merger applies messages in
// that order. A collector also publishes its Clock as its output watermark. So the engine tells the merger up to which Clock it has
// all messages, and a collector with nothing to say doesn't have to write to every merger.
type inbox map[int64][]message // a queue for each collector

// message is a record from a collector. See outbox.go for its contents.
type message struct {
	clock, collector int64
	body             []byte
}

func (m *message) append(dst []byte) []byte {
	return metric.AppendText(metric.AppendInts(dst, m.clock, m.collector), m.body)
}

func readMessage(d *metric.Decoder) message {
	return message{clock: d.Int(), collector: d.Int(), body: slices.Clone(d.Text())}
}

func (in inbox) add(m message) { in[m.collector] = append(in[m.collector], m) }

// earliest returns the earliest Clock among the messages, or the constant [never] if the inbox is empty.
func (in inbox) earliest() int64 {
	clock := int64(never)
	for _, queue := range in {
		if len(queue) > 0 {
			clock = min(clock, queue[0].clock)
		}
	}
	return clock
}

// take removes and returns the messages with the earliest Clock, unless that is after limit.
func (in inbox) take(limit int64) (taken []message) {
	limit = min(limit, in.earliest())
	for _, collector := range slices.Sorted(maps.Keys(in)) {
		queue := in[collector]
		for len(queue) > 0 && queue[0].clock <= limit {
			taken = append(taken, queue[0])
			queue[0] = message{}
			queue = queue[1:]
		}
		in[collector] = queue
	}
	return taken
}

func (in inbox) append(dst []byte, drain drain) []byte {
	all := slices.Concat(slices.Collect(maps.Values(in))...)
	return appendList(dst, all, func(m *message, dst []byte) []byte { return drain(m.append(dst)) })
}

func (in inbox) read(d *metric.Decoder) {
	for range d.Count() {
		in.add(readMessage(d))
	}
}
