package longevity

import (
	"fmt"
	"maps"
	"strings"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// keyedStream is a further branch, like watchTime. It has no store, and writes each key's latest value to a compacted topic.
type keyedStream struct {
	name string
	// version is 0 while the branch has no output.
	version int
}

func (k keyedStream) accepts(value string) bool {
	return k.version == 1 || strings.HasSuffix(value, "0")
}

func (k keyedStream) convert(value string) string { return fmt.Sprint(k.version, ":", value) }

func (k keyedStream) addTo(top *topology.Topology) {
	in := top.From(topology.NewTopic(k.name+"-in", serde.String, serde.String)).Peek(func(string) {})
	if k.version > 0 {
		version := topology.Version(k.version)
		if k.version > 1 {
			version = version.FromRetained() // consents to deleting the rejected rows
		}
		in.Filter(k.accepts, version).MapValues(k.convert).
			To(topology.NewTopic(k.name+"-out", serde.String, serde.String, topology.Compacted()))
	}
}

// changeKeyedStream adds the output, changes its functions and undoes that change, all while input arrives.
func changeKeyedStream(l *life) {
	l.names++
	name := fmt.Sprint(l.prefix, "keyed", l.names)
	for _, suffix := range []string{"-in", "-out"} {
		l.must(l.client.CreateTopics(l.t.Context(), client.NewTopic{Name: name + suffix, Partitions: tallyPartitions, Replication: -1, Config: keepsAll}))
	}
	var input []inputRecord
	for _, version := range []int{0, 1, 2, 1} {
		before := len(input)
		for range loadSize / 2 {
			r := keyedRecord(name+"-in", tallyPartitions, fmt.Sprint(l.IntN(loadSize/2)), int64(len(input)+1))
			r.Value = fmt.Append(nil, len(input))
			input = append(input, r)
		}
		branch := keyedStream{name, version}
		next := l.program
		next.Extend = branch.addTo
		l.say("the keyed stream becomes %+v", branch)
		l.whileFlowing(input[before:], false, func() { l.must(l.deploy(next)) })
		if version > 0 {
			branch.awaitRows(l, input)
		}
	}
	l.keepPlanForAMove() // the output's store is retired, but not dropped
	next := l.program
	next.Extend = nil
	l.must(l.deploy(next))
}

func (k keyedStream) awaitRows(l *life, input []inputRecord) {
	want := map[string]string{}
	for _, r := range input {
		if k.accepts(string(r.Value)) {
			want[string(r.Key)] = k.convert(string(r.Value))
		}
	}
	l.await("the keyed stream's output is right", func() bool {
		got := map[string]string{}
		for _, r := range l.read(k.name+"-out", nil) {
			got[string(r.Key)] = string(r.Value)
		}
		maps.DeleteFunc(got, func(_, value string) bool { return value == "" })
		l.differs = fmt.Errorf("the output has %v, and should have %v", got, want)
		return maps.Equal(got, want)
	})
}
