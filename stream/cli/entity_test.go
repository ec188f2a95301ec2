package cli

import (
	"context"
	"errors"
	"regexp"
	"strings"
	"testing"

	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/clitest"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/eventsource"
	"github.com/leatlog/leat/topology"
)

func TestEntityCommands(t *testing.T) {
	t.Parallel()
	type Order struct{ Seats int }
	l := newLeat(t)
	orders := clitest.Name("orders")
	for _, topic := range []string{"-commands", "-replies"} {
		l.Run("", "topic", "create", orders+topic, "--partitions", "1", "--replication-factor", "1")
	}
	top := topology.New()
	eventsource.Add(top, eventsource.New[int](orders).Command(func(_ int, _ *eventsource.Decision, o Order) error {
		if 10/o.Seats < 1 {
			return errors.New("too many seats")
		}
		return nil
	}))
	p, err := top.Build()
	if err != nil {
		t.Fatal(err)
	}
	app, err := stream.New(p, stream.Config{AppID: clitest.Name("shop"), Bootstrap: []string{l.Addr}, StateDir: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	l.Run(`ann {"id":"first","type":"Order","data":{"Seats":0}}`+"\n"+`ann {"id":"second","type":"Order","data":{"Seats":11}}`+"\n",
		"produce", orders+"-commands", "--key-separator", " ")
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- app.Run(ctx) }()
	defer func() {
		cancel()
		if <-ended != nil {
			t.Error("the app has failed")
		}
	}()
	await.True(t, "the problem", func() bool { return len(app.Health().Problems) > 0 })
	lists := func(command, pattern string) {
		t.Helper()
		await.True(t, pattern, func() bool { return regexp.MustCompile(pattern).MatchString(l.Run("", "entity", command, orders)) })
	}
	lists("parked", `ann +first +command +Order .*divide by zero.*\nann +second `)
	l.Refused("has no parked message", "entity", "discard", orders, "ann", "third")
	if out := l.Run("", "entity", "discard", orders, "ann", "first"); !strings.HasPrefix(out, "Discarded first") {
		t.Errorf("discard prints %q", out)
	}
	lists("refused", `ann +first .*discarded it\nann +second .*\{"Seats":11\} +too many seats`)
	lists("parked", `ERROR\n$`)
}
