package main

import (
	"strings"
	"time"

	"github.com/leatlog/leat/topology"
)

// load is a load test for an app that must stay within its memory budget. The app emits one result per input record,
// unless keys repeat.
type load struct {
	name                string
	build               func(*topology.Topology) *textStream
	inputs              []topology.Topic[string, string]
	partitions          int32
	records, valueBytes int // records per input topic, and the size of each value
	// keys is the number of distinct keys. Once they are used up, records pick one at random. 0 means that every key is
	// unique.
	keys  int
	idles bool
}

func stateless(t *topology.Topology) *textStream {
	return t.From(input).MapValues(strings.ToUpper)
}

func latest(_, v string) string { return v }

// manyKeys reads and writes the row of each record.
func manyKeys(t *topology.Topology) *textStream {
	return t.From(input).GroupByKey().Reduce("latest", latest).Stream()
}

func join(t *topology.Topology) *textStream {
	return t.From(input).Join("join", t.From(rows), topology.Within(time.Minute).Grace(0), latest)
}

// fourStores writes to two tables, to windows and to sessions.
func fourStores(t *topology.Topology) *textStream {
	in := t.From(input)
	in.GroupByKey().Count("counts")
	in.GroupByKey().Window(topology.Tumbling(time.Second).Grace(0)).Count("windows")
	in.GroupByKey().Window(topology.Session(time.Second).Grace(0)).Count("sessions")
	return in.GroupByKey().Reduce("latest", latest).Stream()
}

var (
	oneInput  = []topology.Topic[string, string]{input}
	twoInputs = []topology.Topic[string, string]{input, rows}
)

var loads = []load{
	{"stateless-4", stateless, oneInput, 4, 3_000_000, 300, 0, false},
	{"stateless-256", stateless, oneInput, 256, 3_000_000, 300, 0, false},
	{"join", join, twoInputs, 4, 1_500_000, 300, 0, false},
	{"keys-4", manyKeys, oneInput, 4, 4_000_000, 100, 0, false},
	{"keys-16", manyKeys, oneInput, 16, 4_000_000, 100, 0, false},
	{"updates", manyKeys, oneInput, 4, 4_000_000, 100, 2_000_000, false},
	{"idle", fourStores, oneInput, 64, 100_000, 100, 0, true},
}
