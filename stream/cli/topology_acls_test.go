package cli

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/clitest"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/admin"
	"github.com/leatlog/leat/stream/console"
	"github.com/leatlog/leat/stream/eventsource"
	"github.com/leatlog/leat/stream/internal/manifest"
	"github.com/leatlog/leat/stream/internal/rollup/rules"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
	"github.com/leatlog/leat/topology/sink/sinktest"
)

type (
	door    struct{}
	knock   struct{}
	knocked struct{}
)

var doors = eventsource.New[door]("doors", eventsource.Partitions(2)).Event(func(d door, _ knocked) door { return d }).
	Command(func(_ door, d *eventsource.Decision, _ knock) error { return d.Record(knocked{}) })

// guarded is a topology that needs every kind of permission.
func guarded(t *testing.T, target *sinktest.Target[string, int64]) *topology.Plan {
	t.Helper()
	top := topology.New(topology.OnError(topology.DeadLetter("letters")))
	words := top.From(topology.NewTopic("words", serde.String, serde.String, topology.AppendTime()))
	byWord := words.GroupBy("by-word", strings.ToUpper)
	names := top.Global(topology.NewTopic("names", serde.String, serde.String))
	counts := byWord.Count("counts").Stream()
	named := counts.LeftJoinGlobal(names, func(n int64) string { return fmt.Sprint(n) }, func(n int64, _ string, _ bool) int64 { return n })
	named.To(topology.NewTopic("totals", serde.String, serde.Int64))
	counts.ToSink("stored", target)
	byWord.Window(topology.Tumbling(time.Hour)).Count("hourly")
	eventsource.Add(top, doors)
	top.Declare(topology.NewTopic("notes", serde.String, serde.String, topology.Partitions(2)))
	p, err := top.Build()
	if err != nil {
		t.Fatal(err)
	}
	return p
}

// startSecured starts a broker with the super user admin, and with the users app and eve, who have no permissions. It returns a
// function that writes the client.properties of a user, and the file of the audit log.
func (l *leat) startSecured() (settings func(user string) string, audit string) {
	t := l.T
	dir := t.TempDir()
	users, audit := filepath.Join(dir, "users"), filepath.Join(dir, "audit")
	if err := os.WriteFile(users, []byte("admin=secret\napp=secret\neve=secret\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	l.Addr = brokertest.Start(t, brokertest.InMemoryDisk(), brokertest.Set("listener.security.protocol.map", "PLAINTEXT:SASL_PLAINTEXT"),
		brokertest.Set("sasl.initial.users.file", users), brokertest.Set("transaction.state.log.num.partitions", "1"),
		clitest.EnableACLs, brokertest.Set("super.users", "User:admin"), brokertest.Set("audit.log.file", audit)).Addr()
	settings = func(user string) string {
		name := filepath.Join(t.TempDir(), user+".properties")
		text := fmt.Sprintf("bootstrap.servers=%s\nsecurity.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-256\nsasl.jaas.config=M required username=%s password=secret;", l.Addr, user)
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return name
	}
	return settings, audit
}

// TestTopologyACLs runs an exactly-once app with the permissions that `leat topology acls` prints, on a
// broker that allows nothing else.
func TestTopologyACLs(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	var target sinktest.Target[string, int64]
	p := guarded(t, &target)
	data, err := manifest.New(plan.Open(p), "shop", nil).Encode()
	if err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(t.TempDir(), "plan.json")
	if err := os.WriteFile(file, data, 0o600); err != nil {
		t.Fatal(err)
	}
	l := leatAt(t, "127.0.0.1:1") // the command needs no broker
	text := l.Run("", "topology", "acls", "--file", file, "--principal", "User:CN=the app", "--write", "words,more", "--read", "totals", "--timeout=100ms")
	for _, want := range []string{"# read the inputs\nkafka-acls.sh --bootstrap-server 127.0.0.1:1 --add --allow-principal 'User:CN=the app' --operation Read --operation DescribeConfigs --topic doors-commands --topic words --topic names --topic totals\n",
		" --operation Write --resource-pattern-type prefixed --transactional-id shop- --transactional-id shop:\n",
		" --topic totals --topic words --topic more\n", " --resource-pattern-type prefixed --topic shop-\n", "# note: the cluster wasn't checked"} {
		if !strings.Contains(text, want) {
			t.Errorf("no %q in\n%s", want, text)
		}
	}
	settings, audit := l.startSecured()
	for _, topic := range []string{"words", "doors-commands"} {
		l.Run("", "topic", "create", topic, "--partitions", "2", "--config", "message.timestamp.type=LogAppendTime", "--command-config", settings("admin"))
	}
	l.Run("", "topic", "create", "doors-replies", "--config", "segment.ms=900000", "--command-config", settings("admin"))
	for _, topic := range []string{"names", "totals", "letters", "notes"} {
		l.Run("", "topic", "create", topic, "--partitions", "2", "--command-config", settings("admin"))
	}
	var permissions []permission
	if err := json.Unmarshal([]byte(l.Run("", "topology", "acls", "--file", file, "--principal", "User:app", "--json", "--command-config", settings("admin"))), &permissions); err != nil {
		t.Fatal(err)
	}
	for _, p := range permissions {
		for _, name := range p.Names {
			l.Run("", "acl", "add", "--principal", "User:app", "--operation", strings.Join(p.Operations, ","), "--"+p.Type, name,
				fmt.Sprint("--prefixed=", p.Pattern == "prefixed"), "--command-config", settings("admin"))
		}
	}
	printed := l.Run("", "acl", "list", "--json", "--command-config", settings("admin"))
	l.Run("", "acl", "remove", "--principal", "User:app", "--command-config", settings("admin"))
	if applied := l.Run("", "topology", "acls", "--file", file, "--principal", "User:app", "--apply", "--json", "--command-config", settings("admin")); applied != printed {
		t.Errorf("the command applies\n%s\nbut prints\n%s", applied, printed)
	}
	run := func(ctx context.Context, user string) error {
		config, err := stream.LoadProperties(settings(user))
		if err != nil {
			t.Fatal(err)
		}
		config.AppID = "shop"
		app, err := stream.New(p, config)
		if err != nil {
			t.Fatal(err)
		}
		return app.Run(ctx)
	}
	if err := run(t.Context(), "eve"); err == nil || !strings.Contains(err.Error(), "leat topology acls") {
		t.Errorf("without permissions: %v", err)
	}

	ctx, stop := context.WithTimeout(t.Context(), await.Timeout)
	defer stop()
	ended := make(chan error, 1)
	go func() {
		err := run(ctx, "app")
		stop()
		ended <- err
	}()
	l.Run("a\nb\n", "produce", "words", "--command-config", settings("admin"))
	if out, err := l.Try(ctx, "", "consume", "totals", "--count", "2", "--command-config", settings("admin")); err != nil || out == "" {
		t.Errorf("the app has written %q, error %v", out, err)
	}
	await.True(t, "the sink has written", func() bool { return len(target.Records()) == 2 })
	config, err := stream.LoadProperties(settings("app"))
	if err != nil {
		t.Fatal(err)
	}
	config.AppID = "shop"
	if _, err := admin.CreateTopics(ctx, p, config, admin.CreateTopicsOptions{}); err != nil {
		t.Errorf("the user of the app cannot look for its topics: %v", err)
	}
	caller := doors.Client(config, nil)
	defer caller.Close()
	if _, err := caller.Send(ctx, "front", knock{}); err != nil {
		t.Errorf("the user of the app cannot use its entity: %v", err)
	}
	checkOwnConsole(t, p, config)
	stop()
	if err := <-ended; err != nil {
		t.Error(err)
	}
	if log, _ := os.ReadFile(audit); strings.Contains(string(log), `"denied","principal":"User:app"`) || !strings.Contains(string(log), `"denied","principal":"User:eve"`) {
		t.Errorf("only eve should be denied:\n%s", log)
	}
	checkChangesByTheUserOfAnApp(l, p, settings)
	w, err := stream.NewWriter(config, topology.NewTopic("words", serde.String, serde.String))
	if err != nil {
		t.Fatal(err)
	}
	defer w.Close()
	if err := w.Write(t.Context(), "", "c"); err == nil || !strings.Contains(err.Error(), "leat topology acls --write words") {
		t.Errorf("a write to an input returns %v", err)
	}
}

// checkOwnConsole checks that the running app shop can show its own dead letters, although it may not read its outputs.
func checkOwnConsole(t *testing.T, p *topology.Plan, config stream.Config) {
	pages, err := console.New(p, config, console.Options{User: func(*http.Request) string { return "ann" }})
	if err != nil {
		t.Fatal(err)
	}
	defer pages.Close()
	response := httptest.NewRecorder()
	pages.ServeHTTP(response, httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/api/apps/shop/dead-letters", nil))
	if response.Code != http.StatusOK {
		t.Errorf("the app's console answers %d: %s", response.Code, response.Body)
	}
}

// checkChangesByTheUserOfAnApp needs the stopped app shop, which has run the plan p with the permissions of the user app.
func checkChangesByTheUserOfAnApp(l *leat, p *topology.Plan, settings func(user string) string) {
	t := l.T
	asApp := "--command-config=" + settings("app")
	asAdmin := "--command-config=" + settings("admin")
	config, err := stream.LoadProperties(settings("app"))
	if err != nil {
		t.Fatal(err)
	}
	config.AppID = "shop"

	// With the ACLs of Leat 0.2, the user may delete only some of the topics. A reset or a restore that began would leave an app
	// that cannot start.
	deny := []string{"--principal", "User:app", "--deny", "--operation", "delete", "--topic", "shop-counts-changelog", asAdmin}
	l.Run("", append([]string{"acl", "add"}, deny...)...)
	savepoint := filepath.Join(t.TempDir(), "savepoint")
	topics := l.Run("", "topic", "list", "--json", asAdmin)
	l.Run("", "app", "save", "shop", savepoint, asApp)
	const refusal = "nothing was changed: not authorized to delete the topics shop-counts-changelog"
	l.Refused(refusal, "app", "reset", "shop", "--yes", asApp)
	l.Refused(refusal, "app", "restore", savepoint, "--yes", asApp)
	l.Run("", "app", "reset", "shop", "--dry-run", asApp)
	if now := l.Run("", "topic", "list", "--json", asAdmin); strings.Count(now, `"shop-`) != strings.Count(topics, `"shop-`) {
		t.Errorf("the topics were\n%s\nand are\n%s", topics, now)
	}
	if compared, err := admin.ComparePlan(t.Context(), p, config); err != nil || !compared.Compatible() {
		t.Errorf("the app would not start: %v, %v", compared, err)
	}

	l.Run("", append([]string{"acl", "remove"}, deny...)...)

	// A new store needs no grant, but a new input does.
	withInput := func(topic string) *topology.Plan {
		next := topology.New()
		next.From(topology.NewTopic(topic, serde.String, serde.String)).GroupByKey().Count("new")
		built, err := next.Build()
		if err != nil {
			t.Fatal(err)
		}
		return built
	}
	if _, err := admin.ComparePlan(t.Context(), withInput("words"), config); err != nil {
		t.Errorf("the comparison of a plan with a new store returns %v", err)
	}
	_, compareErr := admin.ComparePlan(t.Context(), withInput("verbs"), config)
	_, createErr := admin.CreateTopics(t.Context(), withInput("verbs"), config, admin.CreateTopicsOptions{})
	for _, err := range []error{compareErr, createErr} {
		if text := fmt.Sprint(err); !strings.Contains(text, `"verbs"`) || !strings.Contains(text, "leat topology acls --file") {
			t.Errorf("a plan with a new input fails with %v", err)
		}
	}

	// Another app gets no permissions for the events of shop, unless it takes them over.
	other := manifest.New(plan.Open(p), "store", nil)
	file := filepath.Join(t.TempDir(), "plan.json")
	grant := func() []string {
		data, err := other.Encode()
		if err = errors.Join(err, os.WriteFile(file, data, 0o600)); err != nil {
			t.Fatal(err)
		}
		return []string{"topology", "acls", "--file", file, "--principal", "User:eve", "--apply", asAdmin}
	}
	l.Refused(`the entity doors belongs to the app "shop"`, grant()...)
	if all := l.Run("", "acl", "list", asAdmin); strings.Contains(all, "User:eve") {
		t.Errorf("the other app has got permissions:\n%s", all)
	}
	other.Entities[0].FormerApp = "shop"
	l.Refused("add --accept-overlap=User:app", grant()...)
	l.Run("", append(grant(), "--accept-overlap=User:app")...)

	l.Run("", "app", "redrive", "letters", "--app", "shop", "--yes", asApp)
	l.Run("", "app", "prune", "shop", asApp)
	l.Run("", "app", "restore", savepoint, "--yes", asApp)
	if report, err := admin.Rescale(t.Context(), p, config, admin.RescaleOptions{Partitions: 4}); err != nil || len(report.Topics) == 0 {
		t.Errorf("the rescale has returned %v, %v", report, err)
	}
	l.Run("", "app", "reset", "shop", "--yes", asApp)
	l.Refused("not authorized", "topic", "delete", "doors-events", "--yes", asApp)
}

// The command leat rollup also uses its topics outside its topology.
func TestTopologyACLsOfARollup(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	l := leatAt(t, "")
	dir := t.TempDir()
	address := brokertest.FreeAddress(t)
	settings, audit := l.startSecured()
	asAdmin := "--command-config=" + settings("admin")
	text := fmt.Sprintf("rules: [{name: r, match: up, by: [job], every: 30s, outputs: sum}]\nreceive: {listen: %q}\nsamples: {partitions: 1}\n"+
		"send: {page: true, remote_write: [{url: 'http://127.0.0.1:1'}]}\n", address)
	file, exported := filepath.Join(dir, "rules.yaml"), filepath.Join(dir, "plan.json")
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, topic := range []string{"rollup-samples", "rollup-pass", "rollup-results"} {
		l.Run("", "topic", "create", topic, "--partitions", "1", asAdmin)
	}
	rollup := func(ctx context.Context, out io.Writer, args ...string) error {
		loaded, err := rules.Load(file, os.Getenv)
		if err != nil {
			return err
		}
		p := loaded.Program()
		p.Args = append(args, "--data-dir", dir, "--http=")
		p.Stdout = out
		p.Stderr = io.Discard
		return p.Run(ctx)
	}
	var out bytes.Buffer
	if err := rollup(t.Context(), &out, "--plan=export", asAdmin); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(exported, out.Bytes(), 0o600); err != nil {
		t.Fatal(err)
	}
	printed := l.Run("", "topology", "acls", "--file", exported, "--principal", "User:app", asAdmin)
	for _, want := range []string{" --operation Describe --cluster\n", " --topic rollup-\n"} {
		if !strings.Contains(printed, want) {
			t.Errorf("no %q in\n%s", want, printed)
		}
	}
	l.Run("", "topology", "acls", "--file", exported, "--principal", "User:app", "--apply", asAdmin)

	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	asApp := "--command-config=" + settings("app")
	go func() { ended <- rollup(ctx, io.Discard, "--create-topics=false", asApp) }()
	defer func() {
		stop()
		if err := <-ended; err != nil {
			t.Error(err)
		}
		if log, _ := os.ReadFile(audit); strings.Contains(string(log), `"denied"`) {
			t.Errorf("the command lacks a permission:\n%s", log)
		}
	}()
	await.True(t, "the command takes a sample", func() bool {
		sample := fmt.Sprintf(`{"resourceMetrics":[{"scopeMetrics":[{"metrics":[{"name":"up","gauge":{"dataPoints":[{"asDouble":1,"timeUnixNano":"%d"}]}}]}]}]}`, time.Now().UnixNano())
		response, err := http.Post("http://"+address+"/v1/metrics", "application/json", strings.NewReader(sample))
		return err == nil && response.Body.Close() == nil && response.StatusCode == http.StatusOK
	})
	await.True(t, "the command has changed the settings of its samples", func() bool {
		return strings.Contains(l.Run("", "config", "get", "topic", "rollup-samples", "--changed", asAdmin), "segment.bytes")
	})
}

// An app's own permissions are enough to save and to rescale it while it runs.
func TestTopologyACLsOfChangesToARunningApp(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	l := leatAt(t, "")
	settings, _ := l.startSecured()
	asAdmin := "--command-config=" + settings("admin")
	top := topology.New()
	top.From(topology.NewTopic("words", serde.String, serde.String)).GroupBy("by-word", strings.ToUpper).Count("counts").
		To(topology.NewTopic("totals", serde.String, serde.Int64))
	p, err := top.Build()
	if err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(t.TempDir(), "plan.json")
	data, err := manifest.New(plan.Open(p), "shop", nil).Encode()
	if err = errors.Join(err, os.WriteFile(file, data, 0o600)); err != nil {
		t.Fatal(err)
	}
	for _, topic := range []string{"words", "totals"} {
		l.Run("", "topic", "create", topic, "--partitions", "1", asAdmin)
	}
	grant := []string{"topology", "acls", "--file", file, "--principal", "User:app", "--apply", asAdmin}
	l.Run("", grant...)
	start := func(rescale int32) (app *stream.App, stop func() error) {
		config, err := stream.LoadProperties(settings("app"))
		if err != nil {
			t.Fatal(err)
		}
		config.AppID = "shop"
		config.Rescale = rescale
		app, err = stream.New(p, config)
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithCancel(context.Background())
		ended := make(chan error, 1)
		go func() { ended <- app.Run(ctx) }()
		stop = sync.OnceValue(func() error {
			cancel()
			return <-ended
		})
		t.Cleanup(func() { _ = stop() })
		await.True(t, "the process is ready or has failed", func() bool { return app.Ready() == nil || app.State() == stream.Failed })
		return app, stop
	}
	_, stopOld := start(0)
	l.Run("a\n", "produce", "words", asAdmin)
	l.Run("", "consume", "totals", "--count", "1", asAdmin)

	var sending sync.WaitGroup
	busy, calm := context.WithCancel(t.Context())
	sending.Go(func() {
		for busy.Err() == nil {
			_, _ = leatAt(t, l.Addr).Try(busy, "b\n", "produce", "words", asAdmin) // the next check shows whether it has worked
		}
	})
	await.True(t, "a save has paused the app", func() bool {
		l.Run("", "app", "save", "shop", filepath.Join(t.TempDir(), "savepoint"), "--command-config="+settings("app"))
		return strings.Contains(l.Run("", "consume", "shop-plan", "--until-end", asAdmin), `"phase":"pause"`)
	})
	calm()
	sending.Wait()

	next, stop := start(2)
	if err := stopOld(); err != nil {
		t.Error(err)
	}
	l.Run("c\n", "produce", "words", asAdmin)
	await.True(t, "the app goes on with three tasks", func() bool {
		return len(next.Health().Tasks) == 3 && strings.Contains(l.Run("", "consume", "totals", "--until-end", "--json", asAdmin), `"C"`)
	})
	if err := stop(); err != nil {
		t.Error(err)
	}
}
