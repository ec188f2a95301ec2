package cli

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/leatlog/leat/internal/plan/entityinfo"
	"github.com/leatlog/leat/internal/testenv/clitest"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream/internal/manifest"
)

func TestCommandsProtectEvents(t *testing.T) {
	l := newLeat(t)
	app := clitest.Name("bank")
	commands := clitest.Name("commands")
	events := clitest.Name("events")
	l.Run("", "topic", "create", commands, events, "--partitions", "2", "--replication-factor", "1")
	m := &manifest.Manifest{Format: manifest.Format, App: app, Stores: []manifest.Store{
		{Name: "history", Kind: "events", Changelog: events, Permanent: true, Sources: []string{commands}},
	}}
	l.writePlan(app, m)
	for _, args := range [][]string{
		{"topic", "delete", events},
		{"topic", "alter", events, "--config", "retention.ms=1000"},
		{"topic", "alter", events, "--unset", "retention.ms"},
		{"config", "set", "topic", events, "cleanup.policy=compact"},
		{"topic", "add-partitions", commands, "--total", "4"},
	} {
		if out, err := l.Try(t.Context(), "", args...); !strings.Contains(fmt.Sprint(err), "nothing was changed") || strings.Contains(out, "app reset") {
			t.Errorf("%v: it says %q and fails with %v", args, out, err)
		}
	}
	l.Refused("with --yes", "topic", "alter", events, "--config", "retention.ms=1000")
	l.Run("", "topic", "alter", events, "--config", "retention.ms=1000", "--yes")
	l.Run("", "topic", "alter", events, "--config", "retention.ms=-1")
	l.Run("", "topic", "delete", events, "--yes")
	for _, r := range m.Resources() {
		if r.Name == events && slices.Contains(r.Operations, "Delete") {
			t.Errorf("the app may delete its events in order to %s", r.Purpose)
		}
	}
}

// A vault is never part of an app's plan, and neither is an entity after a reset.
func TestCommandsProtectVaultsAndEntitiesWithoutAPlan(t *testing.T) {
	slow.Extra(t)
	l := newLeat(t)
	vault := clitest.Name("people")
	entity := clitest.Name("accounts")
	table := clitest.Name("table")
	l.Run("", "topic", "create", vault, table, "--partitions", "1", "--replication-factor", "1",
		"--config", "cleanup.policy=compact", "--config", "message.timestamp.type=LogAppendTime")
	l.Run("", "topic", "create", entity+"-events", entity+"-catalog", "--partitions", "1", "--replication-factor", "1")
	for topic, key := range map[string]string{vault: entityinfo.VaultHeartbeat + "bank", table: "key", entity + "-catalog": entity} {
		l.Run(key+"=true\n", "produce", topic, "--key-separator", "=")
	}
	for _, topic := range []string{vault, entity + "-events", entity + "-catalog"} {
		l.Refused("cannot be recomputed", "topic", "delete", topic)
		l.Refused("cannot be recomputed", "topic", "alter", topic, "--config", "cleanup.policy=compact,delete")
		l.Refused("cannot be recomputed", "topic", "add-partitions", topic, "--total", "2")
	}
	l.Run("", "topic", "alter", vault, "--config", "segment.ms=600000")
	l.Run("", "topic", "delete", table)
	l.Run("", "topic", "delete", vault, "--yes")
}

func TestProtectionMustBeLifted(t *testing.T) {
	if os.Getenv("LEAT_TEST_KAFKA") != "" {
		t.Skip("only Leat brokers protect topics")
	}
	l := newLeat(t)
	vault := clitest.Name("people")
	l.Run("", "topic", "create", vault, "--partitions", "1", "--config", "leat.protected=true",
		"--config", "cleanup.policy=compact", "--config", "message.timestamp.type=LogAppendTime")
	l.Run(entityinfo.VaultHeartbeat+"bank=true\n", "produce", vault, "--key-separator", "=")
	if out := l.Run("", "topic", "describe", vault); !strings.Contains(out, ", protected\n") {
		t.Errorf("the description is %s", out)
	}
	lift := "topic alter " + vault + " --config leat.protected=false"
	l.Refused(lift, "topic", "delete", vault)
	l.Refused(lift, "topic", "delete", vault, "--yes")
	l.Refused(lift, "topic", "alter", vault, "--config", "cleanup.policy=delete")
	l.Refused(lift, "topic", "alter", vault, "--unset", "leat.protected")
	l.Run("", strings.Fields(lift)...)
	l.Run("", "topic", "delete", vault)
}
