package eventsource_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream/eventsource"
	"github.com/leatlog/leat/stream/internal/entity/catalog"
	"github.com/leatlog/leat/stream/internal/lifecycle/offline"
	"github.com/leatlog/leat/stream/personal"
)

func (c *cluster) alter(topic string, settings map[string]string) {
	c.t.Helper()
	c.liftProtection(topic)
	c.must(c.admin.AlterConfigs(c.ctx, client.TopicResource(topic), settings))
}

func TestLossySettingsAreReported(t *testing.T) {
	slow.Test(t)
	c := newCluster(t)
	p := c.runProcess(c.prepare("bank", "", topologyOf(plainWallets())))
	vault, err := personal.OpenVault(c.ctx, c.config, "people")
	c.must(err)
	defer vault.Close()
	for _, change := range []struct{ topic, name, wrong, right string }{
		{"accounts-events", "retention.ms", "604800000", "-1"},
		{"people", "cleanup.policy", "delete", "compact"},
	} {
		c.alter(change.topic, map[string]string{change.name: change.wrong})
		await.True(t, "the problem has the remedy", func() bool {
			problem, _ := p.problem("lossy-settings")
			return strings.Contains(problem.Detail, fmt.Sprintf("alter %s --config %s=%s", change.topic, change.name, change.right))
		})
		c.alter(change.topic, map[string]string{change.name: change.right})
		await.True(t, "the problem ends", func() bool {
			problem, found := p.problem("lossy-settings")
			return !found || problem.Ending
		})
	}
}

// The test can't wait for the log cleaner, so it makes the gap by committing only a key's second event.
func TestEventsWithGapsAreLost(t *testing.T) {
	slow.Extra(t)
	for _, finder := range []string{"process", "export"} {
		t.Run(finder, func(t *testing.T) {
			c := newCluster(t)
			p := c.runProcess(c.prepare("bank", "", topologyOf(plainWallets())))
			c.pay(c.client(plainWallets(), nil), 3, Paid{1}, Paid{2})
			write := func(transactionalID, key string) {
				w, err := offline.NewWriter(c.ctx, c.admin, offline.WriterConfig{TransactionalID: transactionalID})
				c.must(err)
				defer w.Close()
				r := &plan.Record{Key: []byte(key), Value: []byte(paidLine(key, 2, 1)), Timestamp: 1}
				c.must(w.Write(c.ctx, "accounts-events", r, r.Value, client.PartitionOf(r.Key, 2)))
				c.must(w.Commit(c.ctx))
			}
			write("", "v")
			c.must(catalog.FindGaps(c.ctx, c.admin, "accounts")) // a stray record is no loss
			write("app", "v")
			c.liftProtection("accounts-events")
			if finder == "process" {
				c.alter("accounts-events", map[string]string{"cleanup.policy": "compact"})
				c.awaitLoss(p)
			}
			lines, err := c.exportFrom("")
			c.expectError(err, "the export is incomplete")
			c.awaitLoss(p)
			p.stop()
			c.expectRefusal(plainWallets(), "has gaps")
			c.expectError(c.resetApp("bank"), "has gaps")
			if added, err := c.importLines(lines + paidLine("v", 1, 1)); added != 4 || err != nil {
				t.Fatalf("%d events were added (%v)", added, err)
			}
			c.use(plainWallets(), 7, Paid{4})
		})
	}
}

func (c *cluster) acceptLostStores(entity eventsource.AnyEntity) {
	_, err := c.run(entity, "--import-events", "accounts="+os.DevNull, "--accept-lost-records")
	c.must(err)
}

func TestLostCommandIDsAndPendingWorkMustBeAccepted(t *testing.T) {
	slow.Extra(t)
	c := newCluster(t)
	c.use(plainWallets(), 1, Paid{1})
	c.deleteTopics("accounts-outcomes", "accounts-decided", "accounts-pending")
	c.createTopic("accounts-decided", nil)
	c.expectError(c.newApp(plainWallets()).Run(c.ctx), "accounts-outcomes", "accounts-decided", "accounts-pending", "--accept-lost-records")
	_, err := c.importLines("")
	c.expectError(err, "accounts-outcomes", "--accept-lost-records")
	_, err = c.run(plainWallets(), "--import-events", "accounts="+os.DevNull, "--accept-lost-records")
	c.expectError(err, "leat topic alter accounts-decided --config cleanup.policy=compact")
	c.must(c.admin.AlterConfigs(c.ctx, client.TopicResource("accounts-decided"), map[string]string{"cleanup.policy": "compact"}))
	c.acceptLostStores(plainWallets())
	c.use(plainWallets(), 3, Paid{2})
	c.use(plainWallets(), 3)
}

func TestAppRemembersAVaultWhoseCatalogIsDeleted(t *testing.T) {
	slow.Extra(t)
	c := newCluster(t)
	open := func(app, dir string) error {
		config := c.config
		config.AppID = app
		config.StateDir = dir
		vault, err := personal.OpenVault(c.ctx, config, "people")
		if err == nil {
			t.Cleanup(vault.Close)
		}
		return err
	}
	dir := c.config.StateDir
	vault, err := personal.OpenVault(c.ctx, c.config, "people")
	c.must(err)
	p := c.runProcess(c.prepare("bank", dir, topologyOf(plainWallets())))
	await.True(t, "the app has marked the vault", func() bool {
		_, err := os.Stat(filepath.Join(dir, "people.vault"))
		return err == nil
	})
	p.stop()
	vault.Close()
	c.deleteTopics("people", "people-vault-catalog")
	c.expectError(open("bank", ""), "topic people was deleted")
	c.expectError(open("", dir), "topic people was deleted")
	c.createTopic("people", nil)
	c.expectError(open("bank", dir), "topic people was replaced")

	c.deleteTopics("people")
	_, err = c.run(plainWallets(), "--import-events", "vault:people="+os.DevNull, "--accept-lost-records")
	c.must(err)
	c.deleteTopics("people-vault-catalog") // a savepoint also moves a vault without its catalog
	c.must(open("bank", dir))
}
