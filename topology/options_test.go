package topology_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// optionValues has an expression for each option.
var optionValues = map[string]string{
	"Named":         `topology.Named("n")`,
	"Concurrency":   `topology.Concurrency(1)`,
	"CallTimeout":   `topology.CallTimeout(time.Second)`,
	"OnError":       `topology.OnError(topology.Skip())`,
	"EventTime":     `topology.EventTime(func(string) time.Time { return time.Time{} })`,
	"StartLatest":   `topology.StartLatest()`,
	"MaxAhead":      `topology.MaxAhead(time.Hour, topology.Skip())`,
	"LoadFirst":     `topology.LoadFirst()`,
	"MovesTime":     `topology.MovesTime(func(string) bool { return true })`,
	"TimeGuards":    `topology.TimeGuards(0, 0)`,
	"IdleTimeout":   `topology.IdleTimeout(time.Second)`,
	"PartitionedBy": `topology.PartitionedBy(topology.SaramaHash)`,
	"Partitions":    `topology.Partitions(3)`,
	"Formerly":      `topology.Formerly("f")`,
	"OnUpdate":      `topology.OnUpdate()`,
	"OnWindowClose": `topology.OnWindowClose()`,
	"Retention":     `topology.Retention(time.Hour)`,
	"TTL":           `topology.TTL(time.Hour)`,
	"InMemory":      `topology.InMemory()`,
	"Initial":       `topology.Initial(func() string { return "" })`,
	"Merger":        `topology.Merger(func(a, b string) string { return a + b })`,
	"Trace":         `topology.Trace(nil)`,
}

// operatorOptions has, for one operator of each family, a call without its closing parenthesis
// and the options that it takes.
var operatorOptions = []struct{ call, options string }{
	{`topology.New(`, "OnError"},
	{`topology.New().Build(`, "Trace"},
	{`topology.From(t, in, `, "Named OnError EventTime StartLatest MaxAhead MovesTime TimeGuards LoadFirst IdleTimeout PartitionedBy"},
	{`topology.To(s, in, `, "Named OnError"},
	{`s.Filter(nil, `, "Named OnError"},
	{`topology.Map(s, pair, `, "Named OnError"},
	{`topology.Process(s, topology.Processor[string, string]{}, `, "Named OnError"},
	{`topology.JoinTable(s, table, join, `, "Named OnError"},
	{`topology.JoinTables(table, table, join, `, "Named OnError"},
	{`topology.ProcessPair(s, s, topology.PairProcessor[string, string, string]{}, `, "Named OnError"},
	{`s.Distinct("n", time.Hour, `, "InMemory OnError Formerly"},
	{`topology.JoinTableWithin("n", s, table, time.Hour, join, `, "InMemory OnError Formerly"},
	{`topology.MapValuesAsync[string, string, string]("n", s, nil, `, "Concurrency CallTimeout InMemory OnError Formerly"},
	{`s.Repartition("n", `, "Partitions OnError Formerly"},
	{`topology.GroupBy("n", s, serde.String, same, `, "Partitions OnError Formerly"},
	{`topology.GroupTable("n", table, serde.String, serde.String, pair, `, "Partitions OnError Formerly"},
	{`s.GroupByKey(`, "Named Partitions OnError Formerly"},
	{`topology.Count("n", s.GroupByKey(), `, "OnUpdate OnWindowClose Retention TTL InMemory OnError Formerly"},
	{`topology.Reduce("n", s.GroupByKey(), join, `, "OnUpdate OnWindowClose Retention TTL InMemory OnError Formerly"},
	{`topology.Aggregate("n", s.GroupByKey(), serde.String, join, `, "OnUpdate OnWindowClose Retention TTL InMemory Initial Merger OnError Formerly"},
	{`topology.ToTable("n", s, `, "TTL InMemory OnError Formerly"},
	{`topology.Decide("n", s, serde.String, topology.Decider[string, string, string]{}, `, "InMemory OnError Formerly"},
	{`topology.CountTable("n", groups, `, "InMemory OnError Formerly"},
	{`topology.ReduceTable("n", groups, join, join, `, "InMemory OnError Formerly"},
	{`topology.AggregateTable("n", groups, serde.String, join, join, `, "InMemory Initial OnError Formerly"},
	{`topology.JoinStreams("n", s, s, topology.Within(time.Second), join, `, "InMemory OnError Formerly"},
	{`topology.JoinForeign("n", table, table, join, join, `, "OnError Formerly"},
	{`table.Suppress("n", topology.UntilWindowCloses(), `, "InMemory OnError Formerly"},
	{`topology.NewKeyValueStore("n", serde.String, serde.String, `, "TTL InMemory Formerly"},
	{`topology.NewVersionedStore("n", serde.String, serde.String, time.Hour, `, "InMemory Formerly"},
}

const optionsHeader = `package p

import (
	"time"

	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

func declare(t *topology.Topology, in topology.Topic[string, string], s *topology.Stream[string, string],
	table *topology.Table[string, string], groups *topology.GroupedTable[string, string],
	same func(string) string, join func(string, string) string, pair func(string, string) (string, string)) {
`

// An operator takes the options that fit it. Any other option does not compile.
func TestOptionsThatDoNotFitDoNotCompile(t *testing.T) {
	var source strings.Builder
	source.WriteString(optionsHeader)
	type use struct{ call, option string }
	uses := map[int]use{}
	for _, operator := range operatorOptions {
		for option, value := range optionValues {
			uses[strings.Count(source.String(), "\n")+1] = use{operator.call, option}
			fmt.Fprintf(&source, "\t%s%s)\n", operator.call, value)
		}
	}
	source.WriteString("}\n")
	failed := map[use]string{}
	for line, message := range compileErrors(t, source.String()) {
		u, known := uses[line]
		if !known {
			t.Fatalf("the snippets themselves do not compile: line %d: %s", line, message)
		}
		failed[u] = message
	}
	for _, operator := range operatorOptions {
		takes := strings.Fields(operator.options)
		for option := range optionValues {
			message, fails := failed[use{operator.call, option}]
			switch fits := slices.Contains(takes, option); {
			case fits && fails:
				t.Errorf("%s%s) does not compile: %s", operator.call, option, message)
			case !fits && !fails:
				t.Errorf("%s%s) compiles", operator.call, option)
			case !fits && !strings.Contains(message, "as topology."):
				t.Errorf("%s%s) does not compile for another reason: %s", operator.call, option, message)
			}
		}
	}
}

// compileErrors compiles a file that must have errors, and returns their messages by line.
func compileErrors(t *testing.T, source string) map[int]string {
	t.Helper()
	file := filepath.Join(t.TempDir(), "snippets.go")
	if err := os.WriteFile(file, []byte(source), 0o600); err != nil {
		t.Fatal(err)
	}
	out, err := exec.CommandContext(t.Context(), "go", "build", "-gcflags=-e", file).CombinedOutput()
	messages := map[int]string{}
	for _, match := range regexp.MustCompile(`snippets\.go:(\d+):\d+: (.*)`).FindAllStringSubmatch(string(out), -1) {
		line, _ := strconv.Atoi(match[1]) // it consists of digits
		messages[line] = match[2]
	}
	if len(messages) == 0 {
		t.Fatalf("go build found no errors in the file: %v\n%s", err, out)
	}
	return messages
}
