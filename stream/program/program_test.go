package program_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/maintenance"
	"github.com/leatlog/leat/stream/program"
	"github.com/leatlog/leat/stream/report"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
	"github.com/leatlog/leat/topology/source/file"
)

var (
	lines  = topology.NewTopic("lines", serde.String, serde.String, topology.Partitions(2), topology.Retention(topology.Unlimited))
	counts = topology.NewTopic("counts", serde.String, serde.Int64, topology.Compacted())
)

func countWords() *topology.Topology {
	t := topology.New()
	words := t.From(lines).FlatMapValues(strings.Fields)
	byWord := words.GroupBy("by-word", strings.ToLower)
	byWord.Count("counts").To(counts)
	return t
}

func fromStdin(t *topology.Topology) *topology.Stream[string, string] {
	return t.FromSource("stdin", file.Lines(file.Stdin), topology.Partitions(2))
}

// countStdin counts the words of standard input.
func countStdin() *topology.Topology {
	t := topology.New()
	fromStdin(t).FlatMapValues(strings.Fields).GroupBy("by-word", strings.ToLower).Count("counts").To(counts)
	return t
}

// withStdin copies standard input to the topic lines.
func withStdin(t *topology.Topology) *topology.Topology {
	fromStdin(t).To(lines)
	return t
}

// run runs a program with an input that ends, and returns its output.
func run(t *testing.T, input string, t2 *topology.Topology, arguments []string, parts ...program.Part) (string, error) {
	t.Helper()
	var out, log bytes.Buffer
	p := program.New("words", t2, append(parts, program.Print(counts))...)
	p.Args = arguments
	p.Stdin = strings.NewReader(input)
	p.Stdout = &out
	p.Stderr = &log
	ctx, cancel := context.WithTimeout(t.Context(), await.Timeout)
	defer cancel()
	err := p.Run(ctx)
	if ctx.Err() != nil {
		t.Fatalf("the program did not end within a minute: %s", &log)
	}
	return out.String(), err
}

// A program whose input ends works like a filter: equal inputs give equal results.
func TestFilter(t *testing.T) {
	t.Parallel()
	for range 2 {
		out, err := run(t, "To be or\nnot to be", countStdin(), nil)
		if want := "be 2\nnot 1\nor 1\nto 2\n"; out != want || err != nil {
			t.Errorf("printed %q, %v, want %q", out, err, want)
		}
	}
}

// A program ends when it is interrupted, although its input stays open. Like other filters, it then fails.
func TestInterruptedInput(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	input, w := io.Pipe()
	defer w.Close()
	ctx, interrupt := context.WithCancel(t.Context())
	p := program.New("words", countStdin(), program.Go(func(context.Context, *program.Running) error {
		_, err := io.WriteString(w, "a line\n") // returns when the program reads its input
		interrupt()
		return err
	}))
	p.Args = []string{}
	p.Stdin = input
	p.Stdout = io.Discard
	p.Stderr = io.Discard
	if err := p.Run(ctx); err == nil || !strings.Contains(err.Error(), "stopped before the end of the input") {
		t.Errorf("the error is %v", err)
	}
}

// A deploy script must not conclude that the plan is compatible, or that the drain is complete.
func TestInterruptedCommandFails(t *testing.T) {
	t.Parallel()
	for _, command := range []string{"--plan", "--drain"} {
		ctx, interrupt := context.WithCancel(t.Context())
		p := program.New("words", countWords(), program.Configure(func(*stream.Config) { interrupt() }))
		p.Args = []string{command, "--data-dir", t.TempDir(), "--listen=127.0.0.1:0", "--http="}
		p.Stdout = io.Discard
		p.Stderr = io.Discard
		if err := p.Run(ctx); err == nil || !strings.Contains(err.Error(), "was interrupted") {
			t.Errorf("%s: the error is %v", command, err)
		}
	}
}

func TestConfigureCannotReplaceTheEmbeddedBroker(t *testing.T) {
	t.Parallel()
	_, err := run(t, "", countStdin(), nil, program.Configure(func(c *stream.Config) { c.Bootstrap = []string{"kafka:9092"} }))
	if err == nil || !strings.Contains(err.Error(), "name the cluster with --bootstrap") {
		t.Errorf("the error is %v", err)
	}
}

// With a data directory the program continues from its last state, and --reset computes the state again.
func TestDataDir(t *testing.T) {
	t.Parallel()
	dir := "--data-dir=" + t.TempDir()
	for _, c := range []struct {
		input, want string
		arguments   []string
	}{
		{"a b", "a 1\nb 1\n", []string{dir}},
		{"b c", "b 2\nc 1\n", []string{dir}},
		{"c", "a 1\nb 2\nc 2\n", []string{dir, "--reset"}},
	} {
		if out, err := run(t, c.input, countStdin(), c.arguments); out != c.want || err != nil {
			t.Errorf("%v with the input %q printed %q, %v, want %q", c.arguments, c.input, out, err, c.want)
		}
	}
}

// A program with another topology starts at once, although the session of the last run has not ended.
func TestChangedTopology(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	dir := []string{"--data-dir=" + t.TempDir()}
	longSession := program.Configure(func(c *stream.Config) { c.SessionTimeout = 10 * time.Minute })
	if _, err := run(t, "a", countStdin(), dir, longSession); err != nil {
		t.Fatal(err)
	}
	changed := topology.New()
	lengths := fromStdin(changed).MapValues(func(line string) int64 { return int64(len(line)) })
	lengths.To(counts)
	if out, err := run(t, "four", changed, dir, longSession); out != " 4\n" || err != nil {
		t.Errorf("printed %q, %v", out, err)
	}
}

func TestMissingTopics(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	b := brokertest.Start(t, brokertest.InMemoryDisk())
	arguments := []string{"--bootstrap", b.Addr(), "--data-dir", t.TempDir()}
	_, err := run(t, "", withStdin(countWords()), append(arguments, "--create-topics=false"))
	for _, command := range []string{
		"leat topic create lines --bootstrap " + b.Addr() + " --partitions 2 --config retention.ms=-1",
		"leat topic create counts --bootstrap " + b.Addr() + " --config cleanup.policy=compact",
	} {
		if err == nil || !strings.Contains(err.Error(), command) {
			t.Errorf("the error is %v, and lacks %q", err, command)
		}
	}
	if out, err := run(t, "a", withStdin(countWords()), arguments); out != "a 1\n" || err != nil {
		t.Errorf("with topics it printed %q, %v", out, err)
	}
	if _, err := run(t, "", withStdin(countWords()), append(arguments, "--create-topics=false")); err != nil {
		t.Errorf("all topics exist, but the program fails: %v", err)
	}
}

// An administrator creates the topics with the commands of --plan, so these must be all that a start needs, and each must come once.
func TestThePlanNamesAllMissingTopics(t *testing.T) {
	t.Parallel()
	b := brokertest.Start(t, brokertest.InMemoryDisk())
	top := countWords()
	more := topology.NewTopic("more", serde.String, serde.String)
	names := top.Global(topology.NewTopic("names", serde.String, serde.String, topology.Compacted()))
	top.From(more).JoinGlobal(names, strings.ToLower, func(_, name string) string { return name }).To(lines)
	arguments := []string{"--bootstrap", b.Addr(), "--data-dir", t.TempDir(), "--plan"}
	_, err := run(t, "", top, arguments)
	if err == nil || strings.Count(err.Error(), "leat topic create lines") != 1 || strings.Count(err.Error(), "leat topic create more") != 1 {
		t.Errorf("without inputs, the error is %v", err)
	}
	c, err := client.New(client.Config{Bootstrap: []string{b.Addr()}})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if err := c.CreateTopics(t.Context(), client.NewTopic{Name: "lines", Partitions: 2, Replication: -1}, client.NewTopic{Name: "more", Partitions: 2, Replication: -1}); err != nil {
		t.Fatal(err)
	}
	if out, err := run(t, "", top, arguments); err != nil || !strings.Contains(out, "leat topic create counts") || !strings.Contains(out, "leat topic create names") {
		t.Errorf("with inputs, it prints %q, %v", out, err)
	}
}

// The topology knows the topic of its dead letters by name only. The part that prints it has the declaration.
func TestTopicOfDeadLetters(t *testing.T) {
	t.Parallel()
	b := brokertest.Start(t, brokertest.InMemoryDisk())
	invalid := topology.NewTopic("invalid", serde.String, serde.String, topology.Retention(topology.Unlimited))
	parse := topology.New()
	numbers := fromStdin(parse).MapRecord(func(r *topology.Record[string, string]) (string, int64, error) {
		n, err := strconv.ParseInt(r.Value, 10, 64)
		return r.Value, n, err
	}, topology.Named("parse"), topology.OnError(topology.DeadLetter(invalid.Name)))
	numbers.To(counts)
	arguments := []string{"--bootstrap", b.Addr(), "--data-dir", t.TempDir(), "--create-topics=false"}
	_, err := run(t, "", parse, arguments, program.Print(invalid))
	if want := "leat topic create invalid --bootstrap " + b.Addr() + " --config retention.ms=-1"; err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("the error is %v, and lacks %q", err, want)
	}
}

// --plan tells whether the program can use the state of the last one.
func TestPlan(t *testing.T) {
	t.Parallel()
	dir := "--data-dir=" + t.TempDir()
	if out, err := run(t, "", countStdin(), []string{dir, "--plan"}); !strings.Contains(out, "has not run yet") || err != nil {
		t.Errorf("before the first run: %q, %v", out, err)
	}
	if _, err := run(t, "a", countStdin(), []string{dir}); err != nil {
		t.Fatal(err)
	}
	if out, err := run(t, "", countStdin(), []string{dir, "--plan"}); !strings.Contains(out, "is the one that ran last") || err != nil {
		t.Errorf("the same program: %q, %v", out, err)
	}
	other := topology.New()
	byLength := fromStdin(other).GroupBy("by-word", func(line string) int64 { return int64(len(line)) })
	byLength.Count("counts").To(topology.NewTopic(counts.Name, serde.Int64, serde.Int64))
	if out, err := run(t, "", other, []string{dir, "--plan"}); !strings.Contains(out, "incompatible") || !errors.Is(err, maintenance.ErrIncompatiblePlan) {
		t.Errorf("another program: %q, %v", out, err)
	}

	var log bytes.Buffer
	refused := program.New("words", other)
	refused.Args = []string{dir}
	refused.Stdin = strings.NewReader("")
	refused.Stderr = &log
	err := refused.Run(t.Context())
	if _, ok := errors.AsType[*report.PlanError](err); !ok || strings.Contains(log.String(), "incompatible") {
		t.Errorf("only the error should explain the refusal: %v\n%s", err, &log)
	}
}

// A service runs until it is interrupted. It serves its health, metrics and pages, and its parts can use the app.
func TestService(t *testing.T) {
	t.Parallel()
	ctx, interrupt := context.WithCancel(t.Context())
	get := func(url string) string {
		resp, err := http.Get(url)
		if err != nil {
			t.Error(err)
			return ""
		}
		defer resp.Body.Close()
		body, err := io.ReadAll(resp.Body)
		if err != nil || resp.StatusCode != http.StatusOK {
			t.Errorf("%s: %s, %v", url, resp.Status, err)
		}
		return string(body)
	}
	var out bytes.Buffer
	top := countWords()
	dir := t.TempDir()
	p := program.New("service", top, program.PrintFunc(counts, func(r *topology.Record[string, int64]) string { return r.Key + "!" }),
		program.Configure(func(c *stream.Config) { c.Workers = 1 }),
		program.Go(func(ctx context.Context, r *program.Running) error {
			defer interrupt()
			r.Mux.HandleFunc("GET /hello", func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, "hello") })
			w := r.App.Writer(lines)
			if err := w.Write(ctx, "", "x"); err != nil {
				return err
			}
			for r, err := range stream.Read(ctx, r.Config, counts) {
				if err != nil {
					return err
				}
				if r.Key == "x" {
					break
				}
			}
			if err := r.AwaitReady(ctx); err != nil { // a result does not prove that all tasks have started
				return err
			}
			if body := get(r.URL + "/hello"); body != "hello" {
				t.Errorf("/hello: %q", body)
			}
			if body := get(r.URL + "/health"); !strings.Contains(body, `"state":"running"`) {
				t.Errorf("/health: %s", body)
			}
			if body := get(r.URL + "/metrics"); !strings.Contains(body, "leat_") || !strings.Contains(body, "go_goroutines") {
				t.Errorf("/metrics: %s", body)
			}
			return os.WriteFile(filepath.Join(r.DataDir, "mine"), nil, 0o600)
		}))
	p.Args = []string{"--data-dir", dir, "--http", "127.0.0.1:0", "--listen", "127.0.0.1:0"}
	p.Stdin = strings.NewReader("")
	p.Stdout = &out
	p.Stderr = io.Discard
	if err := p.Run(ctx); err != nil {
		t.Error(err)
	}
	if _, err := os.Stat(filepath.Join(dir, "mine")); err != nil {
		t.Error(err)
	}
}

func TestFailures(t *testing.T) {
	t.Parallel()
	broken := errors.New("broken")
	_, err := run(t, "", countStdin(), nil, program.Go(func(context.Context, *program.Running) error { return broken }))
	if !errors.Is(err, broken) || !strings.HasPrefix(err.Error(), "words: ") {
		t.Errorf("a part failed: %v", err)
	}
	for _, arguments := range [][]string{{"--plan=else"}, {"more"}, {"--bootstrap", "nowhere"}, {"--unknown"}} {
		if _, err := run(t, "", countStdin(), arguments); err == nil {
			t.Errorf("%q: no error", arguments)
		}
	}
}

func TestChangedProgramNeedsNoOption(t *testing.T) {
	t.Parallel()
	dir := "--data-dir=" + t.TempDir()
	if _, err := run(t, "a", countStdin(), []string{dir}); err != nil {
		t.Fatal(err)
	}
	changed := func() *topology.Topology { // its store has other keys
		top := topology.New()
		fromStdin(top).GroupBy("by-line", strings.ToLower).Count("counts").To(counts)
		return top
	}
	if out, err := run(t, "a", changed(), []string{dir}); err != nil || !strings.Contains(out, "2") {
		t.Errorf("the changed program prints %q, error %v", out, err)
	}
}

func TestResetComesLast(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()
	dir := "--data-dir=" + t.TempDir()
	if _, err := run(t, "a", countStdin(), []string{dir}); err != nil {
		t.Fatal(err)
	}
	for _, option := range []string{"--http=", "--query-listen="} {
		if _, err := run(t, "", countStdin(), []string{dir, "--reset", option + taken.Addr().String()}); !errors.Is(err, syscall.EADDRINUSE) {
			t.Errorf("%s with a port that is in use: %v", option, err)
		}
	}
	if out, err := run(t, "ignored", countStdin(), []string{dir, "--drain"}); out != "" || err != nil {
		t.Errorf("--drain printed %q, %v", out, err)
	}
	// After a reset, the program would print the count of a again.
	if out, err := run(t, "b", countStdin(), []string{dir}); out != "b 1\n" || err != nil {
		t.Errorf("the next run printed %q, %v", out, err)
	}
}
