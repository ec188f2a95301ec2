package tenants

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/secured"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/admin"
	"github.com/leatlog/leat/stream/eventsource"
	"github.com/leatlog/leat/stream/personal"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
	"github.com/leatlog/leat/topology/sink/sinktest"
)

// The tenant's app and user are both called "shop". Its victims are another app, an app under the tenant's prefix, and two
// plain topics, of which one is under the prefix too.
const tenant = "shop"

var (
	victimApps   = []string{"ledger", "shop-eu"}
	victimTopics = []string{"payroll", "shop-payments"}
)

// The victims' records contain dataCanary, and their plans contain planCanary.
const (
	dataCanary = "canary-in-data"
	planCanary = "canary-in-plan"
)

// An app's resources outside its prefix are named like "input-of-shop".
func inputOf(app string) string   { return "input-of-" + app }
func outputOf(app string) string  { return "output-of-" + app }
func lettersOf(app string) string { return "letters-of-" + app }
func entityOf(app string) string  { return "members-of-" + app }
func vaultOf(app string) string   { return "keys-of-" + app }

type (
	Member struct {
		Name personal.Data[string]
		Note string
	}
	Join   Member
	Joined Member
)

func membersOf(app string, partitions int32) *eventsource.Entity[Member] {
	return eventsource.New[Member](entityOf(app), eventsource.Partitions(partitions)).
		Command(func(_ Member, d *eventsource.Decision, c Join) error { return d.Record(Joined(c)) }).
		Event(func(_ Member, e Joined) Member { return Member(e) })
}

// program returns an app's plan. All apps have the same stores, so that one's records would fit into another. The first
// version has a further store, which leaves something to prune. The third is for a rescale.
func program(t testing.TB, app string, version int) *topology.Plan {
	top := topology.New()
	eventsource.Add(top, membersOf(app, int32(max(1, version-1))))
	check := func(r *topology.Record[string, string]) (string, error) {
		if strings.HasPrefix(r.Value, "bad") {
			return "", errors.New("a bad value")
		}
		return r.Value, nil
	}
	grouped := top.From(topology.NewTopic(inputOf(app), serde.String, serde.String)).
		MapValuesRecord(check, topology.Named("check"), topology.OnError(topology.DeadLetter(lettersOf(app)))).
		GroupBy("by-value", strings.ToLower)
	counts := grouped.Count("counts")
	counts.To(topology.NewTopic(outputOf(app), serde.String, serde.Int64))
	counts.ToSink("copy", &sinktest.Target[string, int64]{})
	if app != tenant {
		grouped.Count(planCanary)
	} else if version == 1 {
		grouped.Count("former")
	} else {
		top.Dropped("former")
	}
	p, err := top.Build()
	must(t, err)
	return p
}

// newTemplate runs the apps, and returns a directory with the stopped broker's data and a savepoint of each app.
func newTemplate(t testing.TB) (dir string) {
	c := startCluster(t, t.TempDir())
	defer c.stop()
	c.createTopics(inputOf(tenant), outputOf(tenant), lettersOf(tenant))
	c.grantTenant()
	c.runApp(tenant, 1)
	c.mustRun("app", "redrive", lettersOf(tenant), "--yes")
	c.runApp(tenant, 2)
	c.mustRun("app", "save", tenant, c.savepointOf(tenant))

	// An administrator takes the neighbours out of the tenant's prefix again.
	const deny = "kafka-acls.sh --deny-principal User:" + tenant + " --operation All "
	secured.Apply(t, c.tester, deny+"--topic shop-payments --group shop-eu\n"+
		deny+"--resource-pattern-type prefixed --topic shop-eu- --group shop-eu- --transactional-id shop-eu")
	c.createTopics(victimTopics...)
	for _, topic := range append(victimTopics, outputOf(tenant)) { // the tenant may write its output, but not read it
		c.write(topic, dataCanary)
	}
	for _, app := range victimApps {
		c.createTopics(inputOf(app), outputOf(app), lettersOf(app))
		secured.Apply(t, c.tester, fmt.Sprintf("kafka-acls.sh --allow-principal User:%[1]s --operation All --resource-pattern-type prefixed "+
			"--group %[1]s --transactional-id %[1]s --topic %[1]s- --topic %s --topic %s --topic %s --topic %s --topic %s",
			app, inputOf(app), outputOf(app), lettersOf(app), entityOf(app), vaultOf(app)))
		c.runApp(app, 1)
		c.mustRun("app", "save", app, c.savepointOf(app))
	}
	return c.dir
}

func (c *cluster) grantTenant() {
	_, err := admin.CreateTopics(c.t.Context(), program(c.t, tenant, 1), c.config(tenant, secured.Admin), admin.CreateTopicsOptions{})
	must(c.t, err)
	must(c.t, c.export(c.t.Context()))
	printed := c.mustRun("topology", "acls", "--file", c.planFile(), "--principal", "User:"+tenant, "--vault", vaultOf(tenant))
	secured.Apply(c.t, c.tester, printed)
}

// export writes the tenant's plan as an administrator, like --plan=export.
func (c *cluster) export(ctx context.Context) error {
	compared, err := admin.ComparePlan(ctx, program(c.t, tenant, 2), c.config(tenant, secured.Admin))
	if err != nil {
		return err
	}
	exported, err := compared.Export()
	return errors.Join(err, os.WriteFile(c.planFile(), exported, 0o600))
}

func (c *cluster) planFile() string              { return filepath.Join(c.dir, "files", "plan.json") }
func (c *cluster) savepointOf(app string) string { return filepath.Join(c.dir, "files", app) }

func (c *cluster) createTopics(names ...string) {
	for _, name := range names {
		must(c.t, c.tester.CreateTopics(c.t.Context(), client.NewTopic{Name: name, Partitions: 1, Replication: -1}))
	}
}

func (c *cluster) write(topic, text string) {
	must(c.t, writeRecords(c.t.Context(), c.tester, topic, record.Record{Key: []byte(text), Value: []byte(text)}))
}

func writeRecords(ctx context.Context, c *client.Client, topic string, records ...record.Record) error {
	w, err := c.NewWriter(topic, record.CodecNone)
	if err != nil {
		return err
	}
	defer w.Close()
	for i := range records {
		records[i].Timestamp = time.Now().UnixMilli()
	}
	return w.WriteToPartition(ctx, 0, records...)
}

// runApp runs an app as its own user until it has state, an event, a key in its vault and a dead letter.
func (c *cluster) runApp(id string, version int) {
	text := dataCanary
	if id == tenant {
		text = "tea"
	}
	cfg := c.config(id, id)
	cfg.CommitInterval = 10 * time.Millisecond
	cfg.Query.Listen = "off"
	p := program(c.t, id, version)
	_, err := admin.CreateTopics(c.t.Context(), p, c.config(id, secured.Admin), admin.CreateTopicsOptions{})
	must(c.t, err)
	c.write(inputOf(id), text)
	c.write(inputOf(id), "bad "+text)

	app, err := stream.New(p, cfg)
	must(c.t, err)
	ctx, stop := context.WithTimeout(c.t.Context(), await.Timeout)
	ended := make(chan error, 1)
	go func() { ended <- app.Run(ctx); stop() }()
	defer func() { stop(); must(c.t, <-ended) }()

	vault, err := personal.OpenVault(ctx, cfg, vaultOf(id))
	must(c.t, err)
	defer vault.Close()
	name, err := vault.Seal(ctx, text, text)
	must(c.t, err)
	members := membersOf(id, 1).Client(cfg, app)
	defer members.Close()
	_, err = members.Send(ctx, text, Join{name, text})
	must(c.t, err)
	must(c.t, app.Await(ctx, stream.Position{Topic: inputOf(id), Offset: int64(2 * version)}))
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
