package cli

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/leatlog/leat/internal/app/plan"
)

func TestCommandsProtectEvents(t *testing.T) {
	l := newLeat(t)
	app, commands, events := name("bank"), name("commands"), name("events")
	l.run("", "topic", "create", commands, events, "--partitions", "2", "--replication-factor", "1")
	m := &plan.Manifest{Format: plan.ManifestFormat, App: app, Stores: []plan.ManifestStore{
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
		if out, err := l.try(t.Context(), "", args...); !strings.Contains(fmt.Sprint(err), "nothing was changed") || strings.Contains(out, "app reset") {
			t.Errorf("%v: it says %q and fails with %v", args, out, err)
		}
	}
	l.run("", "topic", "alter", events, "--config", "retention.ms=-1")
	l.run("", "topic", "delete", events, "--yes")
	for _, p := range permissionsOf(m, others{admin: true}) {
		if slices.Contains(p.Names, events) && slices.Contains(p.Operations, "Delete") {
			t.Errorf("the app may delete its events: %+v", p)
		}
	}
}
