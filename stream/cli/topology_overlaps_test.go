package cli

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/leatlog/leat/internal/plan/entityinfo"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream/internal/manifest"
)

// exportedPlan writes a plan that has nothing but a description, and returns the flag that names its file.
func exportedPlan(t *testing.T, d manifest.Description) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), "plan.json")
	data, err := (&manifest.Manifest{Format: manifest.Format, Description: d}).Encode()
	if err = errors.Join(err, os.WriteFile(file, data, 0o600)); err != nil {
		t.Fatal(err)
	}
	return "--file=" + file
}

func TestOverlapsNeedConsent(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	l := leatAt(t, "")
	settings, _ := l.startSecured()
	asAdmin := "--command-config=" + settings("admin")
	l.Run("", "topic", "create", "shop-orders", "shop-totals", "shop-payments", "shop-audit-sink", "shop-eu-plan", "shop-eu-a-changelog",
		"shop-meal-plan", "shop-meal-times", "shopping", "--partitions", "1", asAdmin)
	l.Run("shop-eu/lifecycle/1/x|a later release's plan\n", "produce", "shop-eu-plan", "--key-separator", "|", asAdmin)
	l.Run("", "group", "reset-offsets", "shop-readers", "--topic", "shopping", "--to", "start", asAdmin)
	l.Run("", "acl", "add", "--principal", "User:eve", "--operation", "read", "--topic", "shop-totals", "--topic", "shop-later", asAdmin)
	shop := manifest.Description{App: "shop", Topics: []manifest.Topic{
		{Topic: "shop-orders", Role: "source", Value: "string"}, {Topic: "shop-totals", Role: "sink", Value: "string"},
	}}
	grant := func(d manifest.Description, principal string, more ...string) []string {
		return append([]string{"topology", "acls", exportedPlan(t, d), "--principal", principal, asAdmin}, more...)
	}

	const consent = "--accept-overlap=User:eve --accept-overlap=shop-audit-sink --accept-overlap=shop-eu --accept-overlap=shop-meal-plan " +
		"--accept-overlap=shop-meal-times --accept-overlap=shop-payments --accept-overlap=shop-readers"
	if printed := l.Run("", grant(shop, "User:app")...); !strings.Contains(printed, "add "+consent+"\n") {
		t.Errorf("the printed commands come without the overlaps:\n%s", printed)
	}
	l.Refused("add "+consent, grant(shop, "User:app", "--apply")...)
	l.Refused("shop-payments", grant(shop, "User:app", "--apply", "--accept-overlap=shop", "--accept-overlap=shop-eu")...)
	if all := l.Run("", "acl", "list", asAdmin); strings.Contains(all, "User:app") {
		t.Errorf("a refused command has added permissions:\n%s", all)
	}
	l.Run("", grant(shop, "User:app", strings.Fields("--apply "+consent)...)...)
	shop.Globals = []string{"prices"}
	l.Run("", grant(shop, "User:app", "--apply")...)

	// A second user takes one consent, and nothing that was accepted for the first user is asked again.
	l.Refused("another\nif both users should have access, add --accept-overlap=User:app", grant(shop, "User:next", "--apply")...)
	l.Run("", grant(shop, "User:next", "--apply", "--accept-overlap=User:app")...)
	l.Run("", "acl", "remove", "--principal", "User:next", asAdmin)

	// The prefix now covers a new app, and another app's new entity. A vault belongs to its first user.
	l.Refused("add --accept-overlap=User:app", grant(manifest.Description{App: "shop-us"}, "User:eve", "--apply")...)
	bank := manifest.Description{App: "bank"}
	l.Run("", grant(bank, "User:eve", "--apply")...)
	l.Run("", grant(bank, "User:eve", "--apply", "--vault", "people")...)
	l.Refused("add --accept-overlap=User:eve", grant(shop, "User:app", "--apply", "--vault", "people")...)
	bank.Entities = []entityinfo.Entity{{Name: "shop-accounts"}}
	l.Refused("add --accept-overlap=User:app", grant(bank, "User:eve", "--apply")...)
}

func TestPrivateTopicsNeedConsent(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	l := leatAt(t, "")
	settings, _ := l.startSecured()
	asAdmin := "--command-config=" + settings("admin")
	l.Run("", "topic", "create", "bank-plan", "bank-totals", "accounts-catalog", "payroll", "--partitions", "1", asAdmin)
	l.Run("", "topic", "create", "people", "--partitions", "1", "--config", "cleanup.policy=compact",
		"--config", "message.timestamp.type=LogAppendTime", asAdmin)
	for topic, key := range map[string]string{
		"bank-plan": "bank/lifecycle/1/x", "accounts-catalog": "accounts", "people": entityinfo.VaultHeartbeat + "bank",
	} {
		l.Run(key+"|x\n", "produce", topic, "--key-separator", "|", asAdmin)
	}
	l.Run("", "acl", "add", "--principal", "User:eve", "--operation", "write", "--topic", "payroll", asAdmin)
	l.Run("", "acl", "add", "--principal", "User:prometheus", "--operation", "describe", "--topic", "*", "--group", "shop", asAdmin)
	grant := func(d manifest.Description, more ...string) []string {
		d.App = "shop"
		return append([]string{"topology", "acls", exportedPlan(t, d), "--principal", "User:app", "--apply", asAdmin}, more...)
	}

	for _, topic := range []string{"people", "bank-counts-changelog", "bank-plan", "accounts-pending", "__consumer_offsets"} {
		l.Refused("add --accept-overlap="+topic, grant(manifest.Description{Globals: []string{topic}})...)
	}
	l.Refused("add --accept-overlap=accounts-events", grant(manifest.Description{}, "--write", "accounts-events")...)
	windows := manifest.Store{Name: "windows", Kind: "window", Permanent: true, Changelog: "payroll"}
	l.Refused("add --accept-overlap=User:eve", grant(manifest.Description{Stores: []manifest.Store{windows}})...)

	// It is normal to read what others write.
	l.Run("", grant(manifest.Description{Globals: []string{"payroll", "bank-totals", "accounts-events"}}, "--vault", "people")...)
}

func TestGrantsTakeOnlyLegalNamesFromTheOperator(t *testing.T) {
	t.Parallel()
	l := leatAt(t, "")
	settings, _ := l.startSecured()
	asAdmin := "--command-config=" + settings("admin")
	grant := func(args ...string) []string {
		return append([]string{"topology", "acls", "--principal", "User:app", "--apply", asAdmin}, args...)
	}
	for _, args := range [][]string{
		{"--app", "*"}, {"--app", "shop", "--read", "*"},
		{exportedPlan(t, manifest.Description{App: "shop", Globals: []string{"*"}})},
		{exportedPlan(t, manifest.Description{App: "shop", Entities: []entityinfo.Entity{{Name: "doors", FormerApp: "*"}}})},
	} {
		l.Refused(`"*"`, grant(args...)...)
	}

	// The app's ID is enough before the first deploy. Afterwards, the command doesn't look at what the app has stored.
	before := l.Run("", grant("--app", "shop")...)
	l.Run("", "topic", "create", "shop-plan", "--partitions", "1", "--command-config", settings("app"))
	l.Run("shop/lifecycle/1/x|no plan\n", "produce", "shop-plan", "--key-separator", "|", "--command-config", settings("app"))
	if after := l.Run("", grant("--app", "shop")...); after != before {
		t.Errorf("the command has granted\n%s\nand then\n%s", before, after)
	}
}
