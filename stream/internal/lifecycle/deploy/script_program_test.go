package deploy

import (
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/manifest"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
	"github.com/leatlog/leat/topology/sink/sinktest"
)

// scriptProgram builds a topology from a script. Each line is a chain of steps, such as "from orders | total sums v2 | to out":
//
//	from TOPIC         reads a topic
//	use NAME           continues after an earlier step
//	filter NAME        filters a stream or a table
//	table NAME         keeps each key's latest record
//	total NAME         aggregates all of a key's records
//	hours NAME         counts by the hour
//	stream             turns a table into its updates
//	lookup TABLE       joins a stream with a table
//	regroup NAME       counts a table's rows under another key, in the stores NAME-groups and NAME
//	join NAME TABLE    joins two tables by a foreign key
//	to TOPIC           writes a topic
//	upsert TOPIC       writes a compacted topic, which is a keyed output
//	sink NAME TABLE    writes a table's rows to a database table
//
// Options follow the name: v2 is Version(2), which from-now can follow. migrate is Migrate(2, ...), and history is WithHistory.
type scriptProgram struct {
	*testing.T
	topology *topology.Topology
	// named has the result of each step that has a name.
	named map[string]any
}

type (
	scriptStream  = *topology.Stream[string, string]
	scriptTable   = *topology.Table[string, string]
	scriptWindows = *topology.WindowedTable[string, int64]
)

// databaseTable is a target that upserts, and names its destination.
type databaseTable struct {
	sinktest.Target[string, string]
	name string
}

func (*databaseTable) Upserts() bool         { return true }
func (d *databaseTable) Destination() string { return d.name }

// describeScript returns a script's program as the app "app", in which every topic has one partition.
func describeScript(t *testing.T, text string) *manifest.Manifest {
	p := scriptProgram{T: t, topology: topology.New(), named: map[string]any{}}
	for line := range strings.Lines(text) {
		var last any
		for step := range strings.SplitSeq(line, "|") {
			words := append(strings.Fields(step), "")
			last = p.add(last, words[0], words[1], words[2:])
			if p.named[words[1]] == nil {
				p.named[words[1]] = last
			}
		}
	}
	built, err := p.topology.Build()
	if err != nil {
		t.Fatal(err)
	}
	physical := plan.Open(built)
	partitions := map[string]int32{}
	read, _, _ := physical.Topics("app")
	for _, topic := range read {
		partitions[topic] = 1
	}
	return manifest.New(physical, "app", partitions)
}

// add adds a step behind another step's result, and returns its own result.
func (p scriptProgram) add(input any, verb, name string, rest []string) any {
	switch verb {
	case "from":
		return p.topology.From(scriptTopic(name))
	case "use":
		return p.named[name]
	}
	accept := func(string) bool { return true }
	first := func(a, _ string) string { return a }
	switch in := input.(type) {
	case scriptStream:
		switch verb {
		case "filter":
			return in.Filter(accept, topology.Named(name), scriptVersion(rest))
		case "table":
			return in.ToTable(name, scriptOptions[topology.TableOption](rest)...)
		case "total":
			return in.GroupByKey().Reduce(name, first, scriptOptions[topology.TableOption](rest)...)
		case "hours":
			return in.GroupByKey().Window(topology.Tumbling(time.Hour).Grace(0)).Count(name, scriptVersion(rest))
		case "lookup":
			return in.JoinTable(p.named[name].(scriptTable), first)
		case "to":
			in.To(scriptTopic(name), scriptOptions[topology.Option](rest)...)
			return nil
		case "upsert":
			in.To(topology.NewTopic(name, serde.String, serde.String, topology.Compacted()))
			return nil
		}
	case scriptTable:
		switch verb {
		case "filter":
			return in.Filter(accept, topology.Named(name), scriptVersion(rest))
		case "stream":
			return in.Stream()
		case "regroup":
			return in.GroupBy(name+"-groups", strings.ToUpper).Count(name, scriptVersion(rest))
		case "join":
			return in.JoinForeign(name, p.named[rest[0]].(scriptTable), strings.ToUpper, first)
		case "to":
			in.To(scriptTopic(name))
			return nil
		case "sink":
			in.ToSink(name, &databaseTable{name: rest[0]})
			return nil
		}
	case scriptWindows:
		switch verb {
		case "regroup":
			withoutWindow := func(key topology.WindowedKey[string], n int64) (string, int64) { return key.Key, n }
			return in.GroupRows(name+"-groups", withoutWindow).Count(name, scriptVersion(rest))
		case "upsert":
			in.To(topology.NewTopic(name, serde.Windowed(serde.String, time.Hour), serde.Int64, topology.Compacted()))
			return nil
		}
	}
	p.Fatalf("the step %q can't follow a %T", verb, input)
	return nil
}

func scriptTopic(name string) topology.Topic[string, string] {
	return topology.NewTopic(name, serde.String, serde.String)
}

func scriptVersion(words []string) topology.VersionOption {
	version := topology.Version(1)
	for _, word := range words {
		if number, err := strconv.Atoi(strings.TrimPrefix(word, "v")); err == nil {
			version = topology.Version(number)
		} else if word == "from-now" {
			version = version.FromNow()
		}
	}
	return version
}

func scriptOptions[O any](words []string) []O {
	var option any = scriptVersion(words)
	switch words[0] {
	case "migrate":
		option = topology.Migrate(2, strings.ToUpper)
	case "history":
		option = topology.WithHistory()
	}
	return []O{option.(O)}
}
