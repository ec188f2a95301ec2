package cli

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/admin"
	"github.com/leatlog/leat/stream/internal/manifest"
	"github.com/leatlog/leat/stream/report"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

func TestTopologyACLsLetAnAppWaitForUpstream(t *testing.T) {
	t.Parallel()
	slow.Test(t)
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	l := leatAt(t, "")
	settings, audit := l.startSecured()
	asAdmin := func(stdin string, args ...string) string {
		return l.Run(stdin, append(args, "--command-config", settings("admin"))...)
	}
	text := func(name string) topology.Topic[string, string] {
		asAdmin("", "topic", "create", name, "--partitions", "1")
		return topology.NewTopic(name, serde.String, serde.String)
	}
	cities := text("cities")
	crm, shop := topology.New(), topology.New()
	crm.From(text("signups")).SelectKey(strings.TrimSpace).Repartition("by-name").To(cities)
	shop.From(text("orders")).JoinTable(shop.From(cities).ToTable("city"), func(_, city string) string { return city }).To(text("parcels"))

	// deploy grants a program's permissions, and runs it. It returns the arguments of the grant, and a function that describes the plan.
	deploy := func(top *topology.Topology, id, user string) (app *stream.App, stop func(), grant []string, compare func() string) {
		p, err := top.Build()
		check(err)
		data, err := manifest.New(plan.Open(p).For(id), id, nil).Encode()
		check(err)
		file := filepath.Join(t.TempDir(), "plan.json")
		check(os.WriteFile(file, data, 0o600))
		grant = []string{"topology", "acls", "--file", file, "--principal", "User:" + user}
		asAdmin("", append(grant, "--apply")...)
		config, err := stream.LoadProperties(settings(user))
		check(err)
		config.AppID = id
		app, err = stream.New(p, config)
		check(err)
		ctx, cancel := context.WithCancel(context.Background())
		ended := make(chan error, 1)
		go func() { ended <- app.Run(ctx) }()
		stop = sync.OnceFunc(func() { cancel(); check(<-ended) })
		t.Cleanup(stop)
		await.True(t, "the app starts", func() bool { return app.State() == stream.Running || len(ended) > 0 })
		return app, stop, grant, func() string {
			compared, err := admin.ComparePlan(t.Context(), p, config)
			check(err)
			return compared.String()
		}
	}
	_, stopCRM, _, _ := deploy(crm, "crm", "eve")
	reader, _, grant, compare := deploy(shop, "shop", "app")
	reports := func(kind, subject string) bool {
		return slices.ContainsFunc(reader.Health().Problems, func(p report.Problem) bool { return p.Kind == kind && p.Subject == subject })
	}
	asAdmin("ann\n", "produce", "signups")
	await.True(t, "health points out the missing grant", func() bool { return reports("hidden-upstream", "cities") })
	if got := compare(); !strings.Contains(got, "another Leat app writes topic cities") || !strings.Contains(got, "--upstream") {
		t.Errorf("the plan doesn't ask for the grant:\n%s", got)
	}
	if got := asAdmin("", grant...); !strings.Contains(got, "add --upstream crm") {
		t.Errorf("the script doesn't name the upstream app:\n%s", got)
	}

	asAdmin("", append(grant, "--upstream", "crm", "--apply")...)
	if got := compare(); strings.Contains(got, "--upstream") {
		t.Errorf("the plan still asks for a grant:\n%s", got)
	}
	stopCRM()
	asAdmin("ben\n", "produce", "signups")
	await.True(t, "the reader waits, without a restart", func() bool {
		asAdmin("tea\n", "produce", "orders")
		return reports("awaited-upstream", "crm") && !reports("hidden-upstream", "cities")
	})
	entries, err := os.ReadFile(audit)
	check(err)
	for entry := range strings.Lines(string(entries)) {
		if strings.Contains(entry, "denied") {
			t.Errorf("a request was denied: %s", entry)
		}
	}
}
