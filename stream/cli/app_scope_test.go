package cli

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/stream/internal/lifecycle/transition"
	"github.com/leatlog/leat/stream/internal/manifest"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// securedShop is a secured cluster on which the user "app" has the app "shop". Other teams have the app "shop-eu" and some topics.
type securedShop struct {
	*leat
	settings       func(user string) string
	asAdmin, asApp string
}

// othersTopics lists what commands for the app "shop" must leave alone.
var othersTopics = []string{"payroll", "shop-payments", "shop-eu-counts-changelog", "shop-eu-plan"}

// The arguments of `leat acl add` for the app's own names. Version 0.2 granted each topic by itself.
var ownGrants = map[string]string{
	"prefix":  "--operation all --prefixed --topic shop-",
	"literal": "--operation all --topic shop-plan --topic shop-plan-progress --topic shop-counts-changelog",
}

func newSecuredShop(t *testing.T, grant string) *securedShop {
	c := &securedShop{leat: leatAt(t, "")}
	c.settings, _ = c.startSecured()
	c.asAdmin = "--command-config=" + c.settings("admin")
	c.asApp = "--command-config=" + c.settings("app")
	for _, arguments := range []string{
		ownGrants[grant], "--operation read,delete --group shop", "--operation write --prefixed --transactional-id shop:",
		"--operation all --prefixed --topic shop-rebuild- --group shop-rebuild- --transactional-id shop-rebuild-",
		"--operation read,describe-configs --topic words", "--operation write,describe-configs --topic totals",
	} {
		c.admin("acl add --principal User:app " + arguments)
	}
	return c
}

// populate creates the topics, and runs both apps.
func (c *securedShop) populate() {
	for _, topic := range []string{"words", "totals", "payroll", "shop-payments"} {
		c.admin("topic create --partitions 1 " + topic)
		c.Run("a=1\n", "produce", topic, "--key-separator", "=", c.asAdmin)
	}
	c.must(c.runApp("shop", "app"))
	c.must(c.runApp("shop-eu", "admin"))
}

func (c *securedShop) must(err error) {
	c.T.Helper()
	if err != nil {
		c.T.Fatal(err)
	}
}

func (c *securedShop) admin(line string) string {
	c.T.Helper()
	return c.Run("", append(strings.Fields(line), c.asAdmin)...)
}

// refuses checks that an administrator's command is refused, and so is its dry run.
func (c *securedShop) refuses(line, want string) {
	c.T.Helper()
	c.Refused(want, append(strings.Fields(line), c.asAdmin, "--dry-run")...)
	c.Refused(want, append(strings.Fields(line), c.asAdmin)...)
}

// runApp runs an app until it has processed its input.
func (c *securedShop) runApp(id, user string) error {
	top := topology.New()
	counts := top.From(topology.NewTopic("words", serde.String, serde.String)).GroupByKey().Count("counts")
	counts.Stream().To(topology.NewTopic("totals", serde.String, serde.Int64))
	p, err := top.Build()
	c.must(err)
	config, err := stream.LoadProperties(c.settings(user))
	c.must(err)
	config.AppID = id
	app, err := stream.New(p, config)
	c.must(err)
	ctx, stop := context.WithTimeout(c.T.Context(), 2*time.Minute)
	defer stop()
	ended := make(chan error, 1)
	go func() { ended <- app.Run(ctx) }()
	await.True(c.T, "the app starts", func() bool { return app.State() == stream.Running || len(ended) > 0 })
	if len(ended) == 0 {
		err = app.EndInput(ctx)
	}
	stop()
	return cmp.Or(<-ended, err)
}

// forge edits shop's record with the credentials of its own user, calls check, and stores the original record again.
func (c *securedShop) forge(edit func(*transition.Record, *manifest.Manifest), check func()) {
	config, err := stream.LoadProperties(c.settings("app"))
	c.must(err)
	tenant, err := client.New(client.Config{Bootstrap: config.Bootstrap, SASL: config.SASL})
	c.must(err)
	defer tenant.Close()
	ctx := c.T.Context()
	log := plantopic.NewLog(tenant, "shop")
	original, err := log.Read(ctx)
	c.must(err)
	m, err := plantopic.ManifestOf(original)
	c.must(err)
	forged := original
	edit(&forged, m)
	forged.Manifest, err = m.Encode()
	c.must(err)
	forged.Revision += 100
	c.must(log.Swap(ctx, forged))
	check()
	original.Revision += 200
	c.must(log.Swap(ctx, original))
}

func leftUnfinished(kind transition.Kind, obsolete string) func(*transition.Record, *manifest.Manifest) {
	return func(r *transition.Record, _ *manifest.Manifest) {
		work := fmt.Sprintf(`{"obsolete": [%q], "detail": {}}`, obsolete)
		r.Operation = transition.Operation{Kind: kind, Phase: transition.Finish, Work: json.RawMessage(work)}
	}
}

// others returns the records that don't belong to shop.
func (c *securedShop) others() (records string) {
	for _, topic := range othersTopics {
		records += c.admin("consume --until-end --json " + topic)
	}
	return records
}

// editedSavepoint saves shop, replaces text in the savepoint's index, and corrects the checksum.
func (c *securedShop) editedSavepoint(oldAndNew ...string) string {
	dir := filepath.Join(c.T.TempDir(), "savepoint")
	c.Run("", "app", "save", "shop", dir, c.asApp)
	file := filepath.Join(dir, "savepoint.json")
	content, err := os.ReadFile(file)
	c.must(err)
	var envelope struct{ Savepoint json.RawMessage }
	c.must(json.Unmarshal(content, &envelope))
	index := strings.NewReplacer(oldAndNew...).Replace(string(envelope.Savepoint))
	c.must(os.WriteFile(file, fmt.Appendf(nil, `{"sha256": "%x", "savepoint": %s}`, sha256.Sum256([]byte(index)), index), 0o600))
	return dir
}

func TestStoredDataStaysInScope(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	for grant := range ownGrants {
		t.Run(grant, func(t *testing.T) {
			t.Parallel()
			c := newSecuredShop(t, grant)
			c.populate()
			before := c.others()
			c.checkForgedPlans(grant)
			c.checkEditedSavepoints()
			c.checkOrdinaryCommands()
			c.checkRemedyForAForgedPlan()
			if after := c.others(); after != before {
				t.Errorf("the other teams had\n%s\nand have\n%s", before, after)
			}
		})
	}
}

func (c *securedShop) checkForgedPlans(grant string) {
	for _, topic := range othersTopics {
		retired := func(_ *transition.Record, m *manifest.Manifest) {
			m.RetiredStores = []manifest.Store{{Name: "old", Changelog: topic}}
		}
		c.forge(retired, func() { c.refuses("app reset shop --yes", topic) })
		c.forge(leftUnfinished(transition.Prune, topic), func() { c.refuses("app prune shop", topic) })
	}
	c.forge(leftUnfinished(transition.Reset, "payroll"), func() {
		c.refuses("app reset shop --yes --allow-topic payroll", "payroll")
		if err := c.runApp("shop", "admin"); err == nil || !strings.Contains(err.Error(), "payroll") {
			c.T.Errorf("a process that finishes the forged reset returns %v", err)
		}
	})
	growing := func(r *transition.Record, _ *manifest.Manifest) {
		work := `{"detail": {"to": 2, "sources": [{"topic": "payroll", "from": 1}]}}`
		r.Operation = transition.Operation{Kind: transition.Rescale, Phase: transition.Finish, Work: json.RawMessage(work)}
	}
	c.forge(growing, func() {
		if err := c.runApp("shop", "admin"); err == nil || !strings.Contains(err.Error(), "doesn't fit the app's plan") {
			c.T.Errorf("a process that finishes the forged rescale returns %v", err)
		}
	})
	unreadable := []string{"payroll"}
	if grant == "literal" {
		unreadable = othersTopics
	}
	for _, topic := range unreadable {
		global := func(_ *transition.Record, m *manifest.Manifest) { m.Globals = []string{topic} }
		c.forge(global, func() { c.refuses("app save shop "+c.T.TempDir(), "--allow-topic "+topic) })
	}
	c.Run("shop/redriven/payroll={}\n", "produce", "shop-plan", "--key-separator", "=", c.asApp)
	c.refuses("app reset shop --yes", "--allow-topic payroll")
	c.Run("shop/redriven/payroll=\n", "produce", "shop-plan", "--key-separator", "=", "--null-value", c.asApp)
}

func (c *securedShop) checkEditedSavepoints() {
	for _, topic := range othersTopics {
		c.refuses("app restore --yes --app shop "+c.editedSavepoint("shop-counts-changelog", topic), topic)
	}
	c.refuses("app restore --yes --app shop "+c.editedSavepoint(`"words"`, `"planted"`), "--allow-topic planted")
	c.refuses("app restore --yes --app shop "+c.editedSavepoint(`"partition": 0`, `"partition": 7`), "has been edited")
	neighbours := c.editedSavepoint(`"shop`, `"shop-eu`)
	c.refuses("app restore --yes "+neighbours, "--app shop-eu")
	c.refuses("app restore --yes --app shop "+neighbours, "belongs to app")

	linked := c.editedSavepoint()
	files, err := filepath.Glob(filepath.Join(linked, "*.records"))
	c.must(err)
	outside := filepath.Join(c.T.TempDir(), "outside")
	c.must(cmp.Or(os.Rename(files[0], outside), os.Symlink(outside, files[0])))
	c.refuses("app restore --yes --app shop "+linked, "not complete")
}

func (c *securedShop) checkOrdinaryCommands() {
	c.admin("topic create --partitions 1 shop-rebuild-0123abcd-old-changelog")
	c.forge(leftUnfinished(transition.Prune, "shop-rebuild-0123abcd-old-changelog"), func() {
		planned := c.admin("app prune shop --dry-run")
		if done := c.admin("app prune shop"); strings.ReplaceAll(planned, "would delete", "deleted") != done {
			c.T.Errorf("the dry run prints\n%s\nand the prune\n%s", planned, done)
		}
	})
	for credentials, restore := range map[string]string{c.asApp: "app restore --yes", c.asAdmin: "app restore --yes --app shop"} {
		dir := c.T.TempDir()
		c.Run("", "app", "save", "shop", dir, credentials)
		c.Run("", "app", "reset", "shop", "--yes", credentials)
		c.Run("", append(strings.Fields(restore), dir, credentials)...)
		c.must(c.runApp("shop", "app"))
	}
}

func (c *securedShop) checkRemedyForAForgedPlan() {
	c.admin("topic delete shop-plan --yes")
	c.admin("app reset shop --yes")
	if err := c.runApp("shop", "app"); err == nil || !strings.Contains(err.Error(), "leat topic delete shop-counts-changelog") {
		c.T.Errorf("the next start returns %v", err)
	}
	c.admin("topic delete shop-counts-changelog --yes")
	c.must(c.runApp("shop", "app"))
}

// An administrator moves an app by following the refusals.
func TestMoveBetweenSecuredClusters(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	old := newSecuredShop(t, "prefix")
	old.populate()
	dir := t.TempDir()
	old.refuses("app save shop --retire --whole-topics "+dir, "--allow-topic totals ")
	old.admin("app save shop --retire --whole-topics --allow-topic totals " + dir)

	next := newSecuredShop(t, "prefix")
	next.refuses("app restore --yes "+dir, "--app shop ")
	next.refuses("app restore --yes --app shop "+dir, "--allow-topic totals,words ")
	next.admin("app restore --yes --app shop --allow-topic totals,words " + dir)
	next.must(next.runApp("shop", "app"))
	const results = "consume --until-end totals"
	if before, after := old.admin(results), next.admin(results); before != after {
		t.Errorf("the output was\n%s\nand is\n%s", before, after)
	}
}
