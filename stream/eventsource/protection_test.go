package eventsource_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream/admin"
)

func (c *cluster) liftProtection(topic string) {
	c.must(c.admin.AlterConfigs(c.ctx, client.TopicResource(topic), map[string]string{"leat.protected": "false"}))
}

func (c *cluster) expectProtection(want string, topics ...string) {
	c.t.Helper()
	settings, err := c.admin.TopicConfigs(c.ctx, topics...)
	c.must(err)
	for _, topic := range topics {
		if got := settings[topic]["leat.protected"].Value; got != want {
			c.t.Errorf("topic %s has leat.protected=%q, want %q", topic, got, want)
		}
	}
}

func TestAppProtectsWhatItCannotRecompute(t *testing.T) {
	c := newCluster(t)
	c.createTopic("accounts-events", forEver)
	accounts, stop := c.start(newAccounts(Account.Deposited))
	c.send(accounts, "ann", Deposit{10})
	c.expectProtection("true", "accounts-events", "accounts-catalog", "accounts-decided", "accounts-pending")
	c.expectProtection("", "accounts-outcomes", "accounts-commands", "bank-accounts-states-changelog")
	stop()

	c.liftProtection("accounts-events")
	accounts, _ = c.start(newAccounts(Account.Deposited))
	c.expectState(accounts, "ann", 10, 1)
	c.expectProtection("false", "accounts-events")
}

func TestImportProtectsEvents(t *testing.T) {
	slow.Extra(t)
	c := newCluster(t)
	_, err := plainWallets().Import(c.ctx, c.config, strings.NewReader(paidLine("w", 1, 5)))
	c.must(err)
	c.expectProtection("true", "accounts-events", "accounts-catalog", "accounts-decided")
}

func TestResetDoesNotBeginIfAChangelogIsProtected(t *testing.T) {
	slow.Extra(t)
	const changelog = "bank-accounts-states-changelog"
	c := newCluster(t)
	accounts, stop := c.start(newAccounts(Account.Deposited))
	c.send(accounts, "ann", Deposit{10})
	stop()
	c.must(c.admin.AlterConfigs(c.ctx, client.TopicResource(changelog), map[string]string{"leat.protected": "true"}))
	_, err := admin.Reset(c.ctx, c.config, admin.ResetOptions{})
	for _, want := range []string{"nothing was changed", changelog + " --config leat.protected=false"} {
		if !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("the error is %v, want %q", err, want)
		}
	}
	c.liftProtection(changelog)
	_, err = admin.Reset(c.ctx, c.config, admin.ResetOptions{})
	c.must(err)
}
