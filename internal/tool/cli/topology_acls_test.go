package cli

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/broker"
	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/app/plan"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/eventsource"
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
	p, err := top.Build()
	if err != nil {
		t.Fatal(err)
	}
	return p
}

// TestTopologyACLs runs an exactly-once app with the permissions that `leat topology acls` prints, on a
// broker that allows nothing else.
func TestTopologyACLs(t *testing.T) {
	t.Parallel()
	var target sinktest.Target[string, int64]
	p := guarded(t, &target)
	data, err := plan.Open(p).Manifest("shop", nil).Encode()
	if err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(t.TempDir(), "plan.json")
	if err := os.WriteFile(file, data, 0o600); err != nil {
		t.Fatal(err)
	}
	l := &leat{t: t, addr: "127.0.0.1:1"} // the command connects to no broker
	text := l.run("", "topology", "acls", "--file", file, "--principal", "User:CN=the app", "--write", "words,more", "--read", "totals")
	for _, want := range []string{"# read the inputs\nkafka-acls.sh --bootstrap-server 127.0.0.1:1 --add --allow-principal 'User:CN=the app' --operation Read --operation DescribeConfigs --topic doors-commands --topic names --topic words\n",
		" --operation Write --resource-pattern-type prefixed --transactional-id shop:\n",
		" --operation Write --operation DescribeConfigs --topic more --topic words\n", " --operation Read --topic totals\n"} {
		if !strings.Contains(text, want) {
			t.Errorf("no %q in\n%s", want, text)
		}
	}
	dir := t.TempDir()
	users, audit := filepath.Join(dir, "users"), filepath.Join(dir, "audit")
	if err := os.WriteFile(users, []byte("admin=secret\napp=secret\neve=secret\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	l.addr = brokertest.Start(t, brokertest.InMemoryDisk(), brokertest.Set("listener.security.protocol.map", "PLAINTEXT:SASL_PLAINTEXT"),
		brokertest.Set("sasl.initial.users.file", users), brokertest.Set("transaction.state.log.num.partitions", "1"), brokertest.Configure(func(c *broker.Config) {
			c.ACLs, c.AuditLog = broker.ACLSettings{Enable: true, SuperUsers: "User:admin"}, audit
		})).Addr()
	settings := func(user string) string {
		name := filepath.Join(t.TempDir(), user+".properties")
		text := fmt.Sprintf("bootstrap.servers=%s\nsecurity.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-256\nsasl.jaas.config=M required username=%s password=secret;", l.addr, user)
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return name
	}
	for _, topic := range []string{"words", "doors-commands"} {
		l.run("", "topic", "create", topic, "--partitions", "2", "--config", "message.timestamp.type=LogAppendTime", "--command-config", settings("admin"))
	}
	l.run("", "topic", "create", "doors-replies", "--config", "segment.ms=900000", "--command-config", settings("admin"))
	for _, topic := range []string{"names", "totals", "letters"} {
		l.run("", "topic", "create", topic, "--partitions", "2", "--command-config", settings("admin"))
	}
	var permissions []permission
	if err := json.Unmarshal([]byte(l.run("", "topology", "acls", "--file", file, "--principal", "User:app", "--json")), &permissions); err != nil {
		t.Fatal(err)
	}
	for _, p := range permissions {
		for _, name := range p.Names {
			l.run("", "acl", "add", "--principal", "User:app", "--operation", strings.Join(p.Operations, ","), "--"+p.Type, name,
				fmt.Sprint("--prefixed=", p.Pattern == "prefixed"), "--command-config", settings("admin"))
		}
	}
	printed := l.run("", "acl", "list", "--json", "--command-config", settings("admin"))
	l.run("", "acl", "remove", "--principal", "User:app", "--command-config", settings("admin"))
	if applied := l.run("", "topology", "acls", "--file", file, "--principal", "User:app", "--apply", "--json", "--command-config", settings("admin")); applied != printed {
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

	ctx, stop := context.WithTimeout(t.Context(), time.Minute)
	defer stop()
	ended := make(chan error, 1)
	go func() {
		err := run(ctx, "app")
		stop()
		ended <- err
	}()
	l.run("a\nb\n", "produce", "words", "--command-config", settings("admin"))
	if out, err := l.try(ctx, "", "consume", "totals", "--count", "2", "--command-config", settings("admin")); err != nil || out == "" {
		t.Errorf("the app has written %q, error %v", out, err)
	}
	await.True(t, "the sink has written", func() bool { return len(target.Records()) == 2 })
	config, err := stream.LoadProperties(settings("app"))
	if err != nil {
		t.Fatal(err)
	}
	caller := doors.Client(config, nil)
	defer caller.Close()
	if _, err := caller.Send(ctx, "front", knock{}); err != nil {
		t.Errorf("the user of the app cannot use its entity: %v", err)
	}
	stop()
	if err := <-ended; err != nil {
		t.Error(err)
	}
	if log, _ := os.ReadFile(audit); strings.Contains(string(log), `"denied","principal":"User:app"`) || !strings.Contains(string(log), `"denied","principal":"User:eve"`) {
		t.Errorf("only eve should be denied:\n%s", log)
	}
	w, err := stream.NewWriter(config, topology.NewTopic("words", serde.String, serde.String))
	if err != nil {
		t.Fatal(err)
	}
	defer w.Close()
	if err := w.Write(t.Context(), "", "c"); err == nil || !strings.Contains(err.Error(), "leat topology acls --write words") {
		t.Errorf("a write to an input returns %v", err)
	}
}
