package cli

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/testenv/clitest"
	"github.com/leatlog/leat/internal/tool/command"
	"github.com/leatlog/leat/internal/tool/inspect"
)

// join adds a member that has partition 0 of a topic until the test ends.
func (l *leat) join(topic, group string) *client.Group {
	l.T.Helper()
	return l.JoinWith(topic, group, "test", 0)
}

func TestProduceAndConsume(t *testing.T) {
	l := newLeat(t)
	topic := clitest.Name("greetings")
	if out := l.Run("", "topic", "create", topic, "--partitions", "2", "--replication-factor", "1", "--config", "retention.ms=86400000"); out != "created topic "+topic+"\n" {
		t.Errorf("create says %q", out)
	}
	l.Run("alice:hello\nbob:hi\nalice:how are you\nbob:\n", "produce", topic, "--key-separator", ":", "--compression", "zstd", "--header", "from=cli", "--null-value")
	out := l.Run("", "consume", topic, "--from", "start", "--until-end", "--format", `%t %k: %s (%K %S) %h\n`)
	got := strings.Split(strings.TrimSpace(out), "\n")
	slices.Sort(got)
	want := []string{
		topic + " alice: hello (5 5) from=cli", topic + " alice: how are you (5 11) from=cli",
		topic + " bob: NULL (3 -1) from=cli", topic + " bob: hi (3 2) from=cli",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
	if out := l.Run("", "consume", topic, "--count", "3"); strings.Count(out, "\n") != 3 {
		t.Errorf("--count 3 gave %q", out)
	}
	if out := l.Run(`{"value": "one"}`, "produce", topic, "--json", "--partition", "1"); !strings.Contains(out, `"records": 1`) {
		t.Errorf("produce says %q", out)
	}
	var record inspect.Record
	out = l.Run("", "consume", topic, "--partition", "1", "--from", "-1", "--until-end", "--json")
	if err := json.Unmarshal([]byte(out), &record); err != nil || *record.Value != "one" || record.Key != nil || record.Partition != 1 {
		t.Errorf("json %q, %v", out, err)
	}
	if out := l.Run("", "consume", topic, "--from", "end", "--until-end"); out != "" {
		t.Errorf("from the end came %q", out)
	}
	ctx, stop := context.WithTimeout(t.Context(), 300*time.Millisecond) // like Ctrl-C
	defer stop()
	if _, err := l.Try(ctx, "", "consume", topic, "--from", "end"); err != nil {
		t.Errorf("an interrupted consume says %v", err)
	}
	for _, args := range [][]string{{"consume", topic, "--until-end"}, {"topic", "delete", topic, "--yes"}} {
		if _, err := l.Try(ctx, "", args...); !errors.Is(err, command.ErrInterrupted) {
			t.Errorf("%v says %v after an interruption", args, err)
		}
	}
}

func TestTopicCommands(t *testing.T) {
	l := newLeat(t)
	topic := clitest.Name("orders")
	l.Run("", "topic", "create", topic, "--partitions", "3", "--replication-factor", "1", "--config", "cleanup.policy=compact")
	var topics []topicJSON
	if err := json.Unmarshal([]byte(l.Run("", "topic", "list", "--json")), &topics); err != nil {
		t.Fatal(err)
	}
	if !slices.ContainsFunc(topics, func(v topicJSON) bool { return v.Name == topic && len(v.Partitions) == 3 }) {
		t.Errorf("missing %s in %v", topic, topics)
	}
	if out := l.Run("", "topic", "list"); !strings.Contains(out, topic+" ") {
		t.Errorf("list: %s", out)
	}
	if out := l.Run("", "topic", "describe", topic); !strings.Contains(out, "cleanup.policy") || !strings.Contains(out, "PARTITION") {
		t.Errorf("describe: %s", out)
	}
	var view topicJSON
	if err := json.Unmarshal([]byte(l.Run("", "topic", "describe", topic, "--json")), &view); err != nil || len(view.Partitions) != 3 || *view.Partitions[2].End != 0 {
		t.Errorf("describe --json: %+v, %v", view, err)
	}
	if out := l.Run("", "topic", "delete", topic); out != "deleted topic "+topic+"\n" {
		t.Errorf("delete says %q", out)
	}
}

func TestGroupCommands(t *testing.T) {
	l := newLeat(t)
	topic, group := clitest.Name("in"), clitest.Name("group")
	l.Run("", "topic", "create", topic, "--partitions", "1", "--replication-factor", "1")
	l.Run("a\nb\nc\n", "produce", topic)
	g := l.join(topic, group)
	if err := g.Commit(t.Context(), map[client.Partition]client.Offset{{Topic: topic}: {Offset: 1, LeaderEpoch: -1}}); err != nil {
		t.Fatal(err)
	}
	if out := l.Run("", "group", "list"); !strings.Contains(out, group) {
		t.Errorf("list: %s", out)
	}
	var view inspect.Group
	if err := json.Unmarshal([]byte(l.Run("", "group", "describe", group, "--json")), &view); err != nil {
		t.Fatal(err)
	}
	if len(view.Members) != 1 || len(view.Offsets) != 1 || *view.Offsets[0].Lag != 2 || view.Offsets[0].Member != view.Members[0].ID {
		t.Errorf("describe: %+v", view)
	}
	if out := l.Run("", "group", "describe", group); !strings.Contains(out, "LAG") || !strings.Contains(out, topic) {
		t.Errorf("describe: %s", out)
	}
}

// TestGroupDescribeShowsAllAssignedPartitions checks that a member's partitions appear before anything is
// committed.
func TestGroupDescribeShowsAllAssignedPartitions(t *testing.T) {
	l := newLeat(t)
	topic := clitest.Name("in")
	l.Run("", "topic", "create", topic, "--partitions", "4", "--replication-factor", "1")
	for _, p := range []string{"0", "1", "3"} {
		l.Run("a\nb\nc\n", "produce", topic, "--partition", p)
	}
	for _, c := range []struct{ protocol, want string }{
		{"range", "0 1 3 2, 1 - 3 -, 2 - 0 0"}, // the consumers decide where they begin
		{"leat-sticky-x", "0 1 3 2, 1 - 3 3, 2 - 0 0"},
	} {
		group := clitest.Name(c.protocol)
		g := l.JoinWith(topic, group, c.protocol, 0, 1, 2)
		if err := g.Commit(t.Context(), map[client.Partition]client.Offset{{Topic: topic}: {Offset: 1, LeaderEpoch: -1}}); err != nil {
			t.Fatal(err)
		}
		var view inspect.Group
		if err := json.Unmarshal([]byte(l.Run("", "group", "describe", group, "--json")), &view); err != nil {
			t.Fatal(err)
		}
		var rows []string
		for _, o := range view.Offsets {
			var row strings.Builder
			command.Row(&row, o.Partition, o.Committed, o.End, o.Lag)
			rows = append(rows, strings.Join(strings.Fields(row.String()), " "))
			if o.Member != view.Members[0].ID {
				t.Errorf("%s: partition %d is of member %q, want %q", c.protocol, o.Partition, o.Member, view.Members[0].ID)
			}
		}
		if got := strings.Join(rows, ", "); got != c.want {
			t.Errorf("%s: partitions with committed offset, end and lag are %s, want %s", c.protocol, got, c.want)
		}
		if out := l.Run("", "group", "describe", group); strings.Count(out, topic+" ") != 3 {
			t.Errorf("%s: want a line for each of 3 partitions: %s", c.protocol, out)
		}
	}
}

func TestMistakesAreExplained(t *testing.T) {
	l := leatAt(t, brokertest.Start(t, brokertest.Set("auto.create.topics.enable", "false")).Addr())
	for _, c := range []struct {
		want string
		args []string
	}{
		{"`leat topic list` shows", []string{"consume", "nothing-here"}},
		{"`leat topic list` shows", []string{"topic", "describe", "nothing-here"}},
		{"`leat topic list` shows", []string{"topic", "delete", "nothing-here"}},
		{"`leat group list` shows", []string{"group", "describe", "nothing-here"}},
		{"create it first", []string{"produce", "nothing-here", "--timeout", "300ms"}},
		{`unknown directive %z`, []string{"consume", "t", "--format", "%z"}},
		{"use name=value", []string{"topic", "create", "t", "--config", "retention"}},
		{"use none, gzip", []string{"produce", "t", "--compression", "rar"}},
		{"or 0 for no limit", []string{"consume", "t", "--count", "-3"}},
	} {
		if out, err := l.Try(t.Context(), "", c.args...); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("leat %s: %v, want %q in it; output %q", strings.Join(c.args, " "), err, c.want, out)
		}
	}
	nobody := leatAt(t, "127.0.0.1:1")
	if _, err := nobody.Try(t.Context(), "", "topic", "list", "--timeout", "300ms"); err == nil || !strings.Contains(err.Error(), "leat broker") {
		t.Errorf("no broker: %v", err)
	}
}

// TestProduceCreatesTheTopic checks that produce creates topics, like Kafka's console producer.
func TestProduceCreatesTheTopic(t *testing.T) {
	l := newLeat(t)
	const topic = "made-by-produce"
	l.Run("one\ntwo\n", "produce", topic)
	if out := l.Run("", "consume", topic, "--until-end"); !strings.Contains(out, "one") || !strings.Contains(out, "two") {
		t.Errorf("%q", out)
	}
	l.Run("", "topic", "delete", topic)
	if _, err := l.Try(t.Context(), "", "produce", "no/name"); err == nil || !strings.Contains(err.Error(), "INVALID_TOPIC") {
		t.Errorf("%v", err)
	}
}

func TestFormats(t *testing.T) {
	r := &plan.Record{Offset: 7, Timestamp: 9, Key: []byte("k"), Headers: []plan.Header{{Key: "a", Value: []byte("1")}, {Key: "b"}}}
	for format, want := range map[string]string{
		"%t-%p@%o %T": "t-3@7 9", `%k\t%s\n`: "k\tNULL\n", "%K %S": "1 -1", "%h": "a=1,b=NULL", `100%% \x41\\\0`: "100% A\\\x00",
	} {
		f, err := parseFormat(format)
		if err != nil {
			t.Fatal(err)
		}
		if got := string(f.appendRecord(nil, "t", 3, r)); got != want {
			t.Errorf("%q gives %q, want %q", format, got, want)
		}
	}
	for _, wrong := range []string{"%", `\`, "%q", `\q`, `\x4`, `\xzz`} {
		if _, err := parseFormat(wrong); err == nil {
			t.Errorf("%q is taken", wrong)
		}
	}
	line, err := inspect.AppendJSON(nil, "t", 0, &plan.Record{Key: []byte{0xff}, Value: []byte("ü")}, nil, nil)
	if err != nil || !strings.Contains(string(line), `"key_base64":"/w=="`) || !strings.Contains(string(line), `"value":"ü"`) {
		t.Errorf("json %s, %v", line, err)
	}
}
