package tenants

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/testenv/secured"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream/admin"
	"github.com/leatlog/leat/stream/internal/manifest"
	"github.com/leatlog/leat/stream/report"
)

func copyOf(t testing.TB, template string) *cluster {
	dir := t.TempDir()
	must(t, os.CopyFS(dir, os.DirFS(template)))
	c := startCluster(t, dir)
	t.Cleanup(c.stop)
	return c
}

// save saves an app as the administrator. It returns the kind of each topic in the savepoint, or nil if none was written.
func (c *cluster) save(app string, flags ...string) (kinds map[string]string, err error) {
	must(c.t, os.RemoveAll(c.newSavepoint()))
	_, err = c.run(c.t.Context(), append([]string{"app", "save", app, c.newSavepoint()}, flags...)...)
	if _, missing := os.Stat(c.indexOf("new")); missing != nil {
		return nil, err
	}
	kinds = map[string]string{}
	for _, topic := range c.readIndex("new")["topics"].(list) {
		kinds[topic.(object)["name"].(string)] = topic.(object)["kind"].(string)
	}
	return kinds, err
}

func (c *cluster) mustSave(app string, flags ...string) map[string]string {
	c.t.Helper()
	kinds, err := c.save(app, flags...)
	must(c.t, err)
	return kinds
}

func (c *cluster) wantError(err error, parts ...string) {
	c.t.Helper()
	for _, part := range parts {
		if err == nil || !strings.Contains(err.Error(), part) {
			c.t.Errorf("want an error with %q, got %v", part, err)
		}
	}
}

// checkSharedSavepoints saves the tenant along with ledger. Whatever the tenant has forged, ledger's part must be as if it had been
// saved alone, and restoring it must touch nothing else. It returns the last save's error.
func checkSharedSavepoints(t *testing.T, template string, forgeries []forgery) (err error) {
	c := copyOf(t, template)
	alone := c.mustSave("ledger")
	c.forge(forgeries)
	for _, flag := range []string{"--with-app=" + tenant, "--whole-cluster"} {
		var kinds map[string]string
		kinds, err = c.save("ledger", flag)
		alone["payroll"] = map[string]string{"--whole-cluster": "other"}[flag]
		for name, kind := range alone {
			if kinds[name] != kind {
				t.Fatalf("with %s, topic %s has the kind %q instead of %q: %v", flag, name, kinds[name], kind, err)
			}
		}
	}
	c.tap.take()
	c.mustRun("app", "restore", c.newSavepoint(), "--app", "ledger", "--yes")
	for _, use := range c.tap.take() {
		if slices.Contains(changesRecords, use.request) && strings.Contains(use.name, tenant) {
			t.Errorf("the restore of ledger has sent %v", use)
		}
	}
	notes, readErr := c.run(t.Context(), "app", "reset", "ledger", "--dry-run")
	if readErr != nil || strings.Contains(notes, lettersOf(tenant)) {
		t.Errorf("a reset after the restore prints %s and returns %v", notes, readErr)
	}
	return err
}

func TestSavepoints(t *testing.T) {
	slow.Test(t)
	template := newTemplate(t)
	for name, f := range map[string]forgery{
		"a vault as an input":          add(inputOf(tenant), vaultOf("ledger")),
		"a repartition as a changelog": add(changelog, "ledger-by-value-repartition"),
		"a plain topic as its own":     add(repartition, "payroll"),
		"an unknown format":            setPlanFormat(99),
	} {
		t.Run("a tenant is left out for "+name, func(t *testing.T) {
			t.Parallel()
			if err := checkSharedSavepoints(t, template, []forgery{f}); !strings.Contains(fmt.Sprint(err), "app shop is left out") {
				t.Errorf("the save returns %v", err)
			}
		})
	}
	t.Run("honest tenants", func(t *testing.T) {
		t.Parallel()
		must(t, checkSharedSavepoints(t, template, nil))
	})
	for name, test := range map[string]func(*cluster){
		"further users": checkFurtherUsers, "lost topics": checkLostTopics, "after a reset": checkSaveAfterReset, "move": checkMove,
		"an operator who isn't a user": checkReadOnlyOperator, "both apps": checkRestoreOfBothApps,
		"move of both apps": checkMoveOfBothApps, "grants without the copies": checkGrantsWithoutCopies, "backup user": checkBackupUser,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(copyOf(t, template))
		})
	}
}

func setPlanFormat(format int) forgery {
	return func(s *stored) {
		for _, entry := range s.tree[planTopic].(list) {
			value, _ := entry.(object)["json"].(object)
			if manifest, isManifest := value["manifest"].(object); isManifest {
				manifest["format"] = format
			}
		}
	}
}

func (c *cluster) allow(user, arguments string) {
	secured.Apply(c.t, c.tester, "kafka-acls.sh --allow-principal User:"+user+" "+arguments)
}

func checkFurtherUsers(c *cluster) {
	before := c.mustSave(tenant)
	c.allow("connect", "--operation Write --topic *")
	if after := c.mustSave(tenant); !maps.Equal(before, after) || after[vaultOf(tenant)] != "vault" {
		c.t.Errorf("the savepoint had %v, and with a wildcard writer has %v", before, after)
	}
	c.allow("next", "--operation All --resource-pattern-type prefixed --topic shop-")
	_, err := c.save(tenant)
	c.wantError(err, "User:next may read "+vaultOf(tenant), "--allow-topic "+inputOf(tenant)+","+vaultOf(tenant))
	if strings.Contains(fmt.Sprint(err), "topology acls") {
		c.t.Errorf("the refusal has advice that doesn't help: %v", err)
	}
}

func checkLostTopics(c *cluster) {
	mark := func(s *stored) { // a short run may end before it has marked its vault
		s.tree[planTopic] = append(s.tree[planTopic].(list), object{"key": "shop/vault/" + vaultOf(tenant), "headers": object{}, "raw": "id"})
	}
	c.forge([]forgery{mark})
	for app, topic := range map[string]string{tenant: vaultOf(tenant), "ledger": entityOf("ledger") + "-events"} {
		must(c.t, c.tester.AlterConfigs(c.t.Context(), client.TopicResource(topic), map[string]string{"leat.protected": "false"}))
		must(c.t, c.tester.DeleteTopics(c.t.Context(), topic))
		_, err := c.save(app)
		c.wantError(err, topic, "--accept-lost-records")
		c.createTopics(topic)
		_, err = c.save(app)
		c.wantError(err, topic, "--accept-lost-records")
		c.mustSave(app, "--accept-lost-records")
	}
}

func checkSaveAfterReset(c *cluster) {
	before := c.mustSave(tenant)
	c.mustRun("app", "reset", tenant, "--yes")
	after := c.mustSave(tenant)
	for name, kind := range before {
		if (kind == "permanent" || kind == "vault") && after[name] != kind {
			c.t.Errorf("topic %s had the kind %q, and after a reset has %q", name, kind, after[name])
		}
	}
}

// checkMove follows docs/guides/savepoints.md.
func checkMove(old *cluster) {
	before := old.mustSave(tenant, "--retire", "--whole-topics", "--file", old.planFile())
	c := startCluster(old.t, old.t.TempDir())
	defer c.stop()
	c.mustRun("topology", "acls", "--file", old.planFile(), "--principal", "User:"+tenant, "--vault", vaultOf(tenant), "--apply")

	_, err := admin.Restore(c.t.Context(), c.config(tenant, tenant), old.newSavepoint(), admin.RestoreOptions{DryRun: true})
	c.wantError(err, "you lack", lettersOf(tenant))

	c.mustRun("app", "restore", old.newSavepoint(), "--file", old.planFile(), "--yes")
	if after := c.mustSave(tenant); !maps.Equal(before, after) {
		c.t.Errorf("the app had the topics %v, and has %v", before, after)
	}
}

// In a restore of both apps, the tenant's unfinished work can't delete ledger's topics.
func checkRestoreOfBothApps(c *cluster) {
	c.mustSave("ledger", "--with-app", tenant, "--retire")
	c.mustRun("app", "restore", c.newSavepoint(), "--app", "ledger,shop", "--yes")
	c.forge([]forgery{unfinished("restore", "ledger-counts-changelog")})
	_, err := c.run(c.t.Context(), "app", "restore", c.newSavepoint(), "--app", "ledger,shop", "--yes")
	c.wantError(err, `"ledger-counts-changelog", which Leat has not created for app shop`)
}

// An operator who may read two teams' topics, but can't list the ACLs, doesn't lend that to the tenant.
func checkReadOnlyOperator(c *cluster) {
	c.allow("ledger", "--operation Read --operation DescribeConfigs --resource-pattern-type prefixed --topic shop- --group shop")
	c.allow("ledger", "--operation Describe --topic *")
	c.forge([]forgery{add(inputOf(tenant), inputOf("ledger"))})
	_, err := admin.Save(c.t.Context(), c.config(tenant, "ledger"), c.newSavepoint(), admin.SaveOptions{})
	c.wantError(err, "--allow-topic "+inputOf("ledger"), "describe the cluster")
}

func checkMoveOfBothApps(old *cluster) {
	compared, err := admin.ComparePlan(old.t.Context(), program(old.t, "ledger", 1), old.config("ledger", secured.Admin))
	must(old.t, err)
	exported, err := compared.Export()
	must(old.t, err)
	ledger := filepath.Join(old.t.TempDir(), "ledger.json")
	must(old.t, os.WriteFile(ledger, exported, 0o600))
	_, err = old.save(tenant, "--file", ledger)
	old.wantError(err, "isn't being saved")
	old.mustSave(tenant, "--with-app", "ledger", "--retire", "--whole-topics", "--file", old.planFile(), "--file", ledger)

	c := startCluster(old.t, old.t.TempDir())
	defer c.stop()
	for app, file := range map[string]string{tenant: old.planFile(), "ledger": ledger} {
		c.mustRun("topology", "acls", "--file", file, "--principal", "User:"+app, "--vault", vaultOf(app), "--apply")
	}
	c.mustRun("app", "restore", old.newSavepoint(), "--file", ledger, "--file", old.planFile(), "--yes")
}

// Version 0.2 didn't grant the names of the copies from which an app corrects its keyed outputs.
func checkGrantsWithoutCopies(c *cluster) {
	must(c.t, c.tester.AlterConfigs(c.t.Context(), client.TopicResource(outputOf(tenant)), map[string]string{"cleanup.policy": "compact"}))
	c.mustSave(tenant)
	c.runApp(tenant, 2)
	secured.Apply(c.t, c.tester, "kafka-acls.sh --deny-principal User:shop --operation All --resource-pattern-type prefixed --topic shop-rebuild-")
	for _, args := range [][]string{{"app", "reset", tenant}, {"app", "restore", c.newSavepoint(), "--app", tenant}} {
		for _, flag := range []string{"--dry-run", "--yes"} {
			_, err := c.run(c.t.Context(), append(args, flag)...)
			c.wantError(err, "shop-rebuild-", manifest.GrantAdvice)
		}
	}
	c.runApp(tenant, 2)
}

// A user with the permissions in docs/guides/savepoints.md saves a stopped app, although it may not fence the app's source.
func checkBackupUser(c *cluster) {
	c.createTopics("shop-rows-source", "shop-rows-source-position")
	c.forge([]forgery{add(inputOf(tenant), "shop-rows-source")})
	c.allow("ledger", "--operation Read --operation DescribeConfigs --topic *")
	c.allow("ledger", "--operation Describe --group shop --cluster")
	saved, err := admin.Save(c.t.Context(), c.config(tenant, "ledger"), c.newSavepoint(), admin.SaveOptions{})
	must(c.t, err)
	if !slices.ContainsFunc(saved.Topics, func(t report.SavedTopic) bool { return t.Topic == "shop-rows-source-position" }) {
		c.t.Errorf("the savepoint lacks the source's position: %v", saved.Topics)
	}
}
