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
	"time"

	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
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
	"KeySerde":      `topology.KeySerde(serde.String)`,
	"ValueSerde":    `topology.ValueSerde(serde.String)`,
	"Compacted":     `topology.Compacted()`,
	"OnWindowClose": `topology.OnWindowClose()`,
	"Retention":     `topology.Retention(time.Hour)`,
	"TTL":           `topology.TTL(time.Hour)`,
	"InMemory":      `topology.InMemory()`,
	"Merger":        `topology.Merger(func(a, b string) string { return a + b })`,
}

// operatorOptions has, for one operator of each family, a call without its closing parenthesis
// and the options that it takes.
var operatorOptions = []struct{ call, options string }{
	{`topology.New(`, "OnError"},
	{`topology.NewTopic("n", serde.String, serde.String, `, "Partitions Retention Compacted"},
	{`t.From(in, `, ofSources},
	{`t.FromSource[string, string]("n", nil, `, ofSources},
	{`s.To(in, `, "Named OnError"},
	{`s.ToSink("n", nil, `, "ValueSerde OnError"},
	{`s.Filter(nil, `, "Named OnError"},
	{`s.Map(pair, `, "Named OnError"},
	{`s.Process(topology.Processor[string, string]{}, `, "Named OnError"},
	{`s.JoinTable(table, join, `, "Named OnError"},
	{`table.Join(table, join, `, "Named OnError"},
	{`s.Repartition("n", `, ofRepartitions},
	{`s.GroupBy("n", same, `, ofRepartitions},
	{`table.GroupBy("n", same, `, ofRepartitions},
	{`table.GroupRows("n", pair, `, ofRepartitions},
	{`s.Distinct("n", time.Hour, `, ofStores},
	{`s.JoinTableWithin("n", table, time.Hour, join, `, ofStores},
	{`s.Join("n", s, topology.Within(time.Second), join, `, ofStores},
	{`groups.Aggregate("n", join, join, `, ofStores},
	{`table.JoinForeign("n", table, same, join, `, ofStores},
	{`table.Suppress("n", topology.UntilTimeLimit(0), `, ofStores},
	{`s.MapValuesAsync[string]("n", nil, `, ofStores + "Concurrency CallTimeout"},
	{`s.ToTable("n", `, ofStores + "TTL Merger"},
	{`s.GroupByKey().Count("n", `, ofStores + "TTL Merger"},
	{`s.GroupByKey().Window(topology.Tumbling(time.Hour)).Aggregate("n", join, `, ofStores + "OnWindowClose Retention Merger"},
}

const (
	ofSources      = "Named OnError EventTime StartLatest MaxAhead MovesTime TimeGuards LoadFirst IdleTimeout PartitionedBy Partitions Retention ValueSerde"
	ofStores       = "InMemory ValueSerde OnError Formerly "
	ofRepartitions = "Partitions KeySerde ValueSerde OnError Formerly"
)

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

// Related operators share an option type, so Build has to refuse the options that only fit the others.
func TestBuildRefusesOptionsOfRelatedOperators(t *testing.T) {
	type stream = topology.Stream[string, string]
	join := func(a, b string) string { return a + b }
	process := func(p topology.Processor[string, string]) func(*stream) {
		p.Process = func(*topology.ProcessorContext, *topology.Record[string, string]) error { return nil }
		return func(s *stream) { s.Process(p) }
	}
	expect := func(want string, source []topology.SourceOption, declare func(*stream)) {
		t.Helper()
		top := topology.New()
		declare(top.From(in, source...))
		if _, err := top.Build(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want a mistake with %q", err, want)
		}
	}

	write := func(s *stream) { s.To(out) }
	expect("pass them to NewTopic", []topology.SourceOption{topology.Partitions(3)}, write)
	expect("pass them to NewTopic", []topology.SourceOption{topology.Retention(time.Hour)}, write)
	expect("remove ValueSerde and Migrate", []topology.SourceOption{topology.ValueSerde(serde.String)}, write)
	expect("remove ValueSerde and Migrate", []topology.SourceOption{topology.Migrate(2, strings.ToUpper)}, write)

	merger := topology.Merger(join)
	store := topology.NewKeyValueStore("n", serde.String, serde.String, merger)
	expect("remove Merger", nil, func(s *stream) { s.ToTable("n", merger) })
	expect("remove Merger", nil, func(s *stream) { s.GroupByKey().Cogroup(join).Aggregate("n", merger) })
	expect("remove Merger", nil, process(topology.Processor[string, string]{Stores: []topology.ProcessorStore{store}}))
	expect("Count needs no Merger", nil, func(s *stream) { s.GroupByKey().Count("n", merger) })
	expect("Last needs no Merger", nil, func(s *stream) { s.GroupByKey().Last("n", merger) })

	tick := func(*topology.ProcessorContext, time.Time) error { return nil }
	every := topology.Every(time.Second, tick, topology.WallClock(0), topology.InMemory())
	expect("Every accepts only WallClock", nil, process(topology.Processor[string, string]{Punctuations: []topology.Punctuation{every}}))
}

// An operator takes the options of its kind. Any other option does not compile.
func TestOptionsThatDoNotFitDoNotCompile(t *testing.T) {
	slow.Extra(t)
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
