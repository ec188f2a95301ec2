package eventsource_test

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/backups"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/eventsource"
	"github.com/leatlog/leat/stream/personal"
)

// The process holds newer events and vault keys than the backup. It must not wait for an export, as it would after a loss.
func TestEntityContinuesOnARestoredCluster(t *testing.T) {
	slow.Test(t)
	backup := t.TempDir()
	c := newCluster(t, backups.To(backup))
	top := topologyOf(plainWallets())
	vault, err := personal.OpenVault(c.ctx, c.config, "people")
	c.must(err)
	defer vault.Close()
	running := c.prepare("bank", c.config.StateDir, top)
	ended := make(chan error, 1)
	go func() { ended <- running.Run(c.ctx) }()
	await.True(t, "the process runs", func() bool { return running.State() == stream.Running })
	wallets := c.client(plainWallets(), nil)
	c.pay(wallets, 1, Paid{1})
	instant := backups.Await(t, c.broker.Addr())
	c.pay(wallets, 3, Paid{2})
	_, err = vault.Seal(c.ctx, "ada", "Ada")
	c.must(err)

	backups.Restore(t, c.broker, backup, instant)
	c.expectError(<-ended, "restored from a backup")
	await.True(t, "the vault notices the restore", func() bool {
		_, err := vault.Seal(c.ctx, "ada", "Ada")
		return strings.Contains(fmt.Sprint(err), "restored from a backup: start the process again")
	})
	vault.Close()

	p := c.runProcess(c.prepare("bank", c.config.StateDir, top))
	c.pay(c.client(plainWallets(), nil), 5, Paid{4})
	c.pay(wallets, 13, Paid{8}) // a client that was running works too
	if problems := p.Health().Problems; len(problems) != 1 || problems[0].Kind != "set-aside-events" {
		t.Errorf("the problems are %+v", problems)
	}
	files, err := filepath.Glob(filepath.Join(c.config.StateDir, "set-aside", "*"))
	if len(files) != 1 {
		t.Fatalf("the files that were set aside are %v (%v)", files, err)
	}
	if events, err := os.ReadFile(files[0]); strings.Count(string(events), "\n") != 1 || !strings.Contains(string(events), `"version":2`) {
		t.Errorf("the events that were set aside are %s (%v)", events, err)
	}
}

// restoreWithout replaces the broker with one that has lost a topic's records to damage in the backup.
func (c *cluster) restoreWithout(backup, topic string) {
	instant := backups.Await(c.t, c.broker.Addr())
	partitions, err := c.admin.Partitions(c.ctx, topic)
	c.must(err)
	for _, p := range partitions {
		backups.Damage(c.t, c.broker.Addr(), backup, p)
	}
	c.broker.Kill()
	c.broker = backups.Restore(c.t, c.broker, backup, instant, backups.AcceptingLoss(c.t, backup, instant))
}

func TestEntityRefusesEventsThatARestoreHasCut(t *testing.T) {
	slow.Test(t)
	backup := t.TempDir()
	c := newCluster(t, backups.To(backup))
	top := topologyOf(plainWallets())
	c.use(plainWallets(), 3, Paid{1}, Paid{2})
	c.restoreWithout(backup, "accounts-events")

	survivor := c.config.StateDir
	c.config.StateDir = t.TempDir()
	_, err := c.runTopology(top, "--accept-lost-records")
	c.expectError(err, "topic accounts-events", "--export-events")

	lines, err := c.exportFrom(survivor)
	c.must(err)
	c.liftProtection("accounts-events")
	_, err = c.importLines(lines)
	c.must(err)
	c.use(plainWallets(), 7, Paid{4})
}

// The key "w" is missing from all that remains, so nothing but the start offsets shows the loss.
func TestExportOfCutEventsNeedsConsentIfTheSnapshotsAreLostToo(t *testing.T) {
	slow.Extra(t)
	for name, isDeleted := range map[string]bool{"cut": false, "deleted": true} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t)
			wallets, stop := c.start(plainWallets(eventsource.Partitions(1)))
			c.pay(wallets, 1, Paid{1})
			const snapshots = "bank-accounts-states-changelog"
			lost := []string{"accounts-events", "accounts-outcomes", snapshots}
			partitions, err := c.admin.Partitions(c.ctx, lost...)
			c.must(err)
			ends, err := c.admin.ListOffsets(c.ctx, partitions, client.LatestOffset, false)
			c.must(err)
			_, err = wallets.Send(c.ctx, "other", Paid{2})
			c.must(err)
			stop()
			for _, topic := range lost {
				c.liftProtection(topic)
				c.must(c.admin.AlterConfigs(c.ctx, client.TopicResource(topic), map[string]string{"cleanup.policy": "delete"}))
			}
			c.must(c.admin.DeleteRecords(c.ctx, ends))
			if isDeleted {
				c.must(c.admin.DeleteTopics(c.ctx, snapshots))
			}

			lines, err := c.exportFrom(t.TempDir())
			c.expectError(err, "incomplete", "whole keys may be missing")
			_, err = c.importLines(lines)
			c.expectError(err, "whole keys may be missing", "--accept-lost-records")
			c.config.AcceptLostRecords = true
			_, err = c.importLines(lines)
			c.must(err)
		})
	}
}

func TestVaultRefusesToOpenIfARestoreHasLostItsKeys(t *testing.T) {
	slow.Test(t)
	backup := t.TempDir()
	c := newCluster(t, backups.To(backup))
	vault, err := personal.OpenVault(c.ctx, c.config, "people")
	c.must(err)
	_, err = vault.Seal(c.ctx, "ada", "Ada")
	c.must(err)
	vault.Close()
	var export bytes.Buffer
	_, err = personal.Export(c.ctx, c.config, "people", &export)
	c.must(err)
	c.restoreWithout(backup, "people")

	_, err = personal.OpenVault(c.ctx, c.config, "people")
	c.expectError(err, "people", "--import-events")

	c.liftProtection("people")
	c.config.AcceptLostRecords = true // the export is from before the loss
	_, err = personal.Import(c.ctx, c.config, "people", &export)
	c.must(err)
	vault, err = personal.OpenVault(c.ctx, c.config, "people")
	c.must(err)
	vault.Close()
}
