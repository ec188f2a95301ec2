package eventsource_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/admin"
	"github.com/leatlog/leat/stream/eventsource"
	"github.com/leatlog/leat/stream/report"
	"github.com/leatlog/leat/stream/streamtest"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
	"github.com/leatlog/leat/topology/sink/sinktest"
)

// The function for Noted changes a map in place. The count must still take each account out of its former group.
func TestStatesCanBeAggregated(t *testing.T) {
	accounts := newAccounts(Account.Deposited)
	top := topology.New()
	eventsource.Add(top, accounts)
	accounts.States("all", top.From(accounts.Events())).
		GroupRows("by-notes", func(key string, a Account) (int64, string) { return int64(a.Notes["x"]), key }).Count("counts")
	d := streamtest.New(t, top, streamtest.Partitions(2))
	for i, key := range []string{"ann", "bob", "ann", "ann"} {
		d.Input(accounts.Commands()).Send(key, eventsource.Command{ID: string(rune('a' + i)), Data: Misbehave{"x"}}, d.Now())
		d.Crash()
	}
	for notes, want := range []int64{0, 1, 0, 1} {
		if got, _ := d.Store("counts", serde.Int64, serde.Int64).Get(int64(notes)); got != want {
			t.Errorf("%d accounts have %d notes, want %d", got, notes, want)
		}
	}
}

// runReport runs an app that only reads the events, until f has returned. It returns the error of the app.
func (c *cluster) runReport(build func(*topology.Topology), f func(context.Context, *stream.App)) error {
	top := topology.New(topology.OnError(topology.Skip()))
	config := c.config
	build(top)
	plan, err := top.Build()
	c.must(err)
	config.AppID = "report"
	config.StateDir = ""
	config.RestartTask = func(report.TaskFailure) bool { return false }
	app, err := stream.New(plan, config)
	c.must(err)
	ctx, stop := context.WithCancel(c.ctx)
	var running sync.WaitGroup
	running.Go(func() {
		defer stop()
		err = app.Run(ctx)
	})
	await.True(c.t, "the app runs or has ended", func() bool { return app.State() == stream.Running || ctx.Err() != nil })
	f(ctx, app)
	stop()
	running.Wait()
	return err
}

func TestStatesAreRightOrRefused(t *testing.T) {
	slow.Extra(t)
	c := newCluster(t)
	first := newAccounts(Account.Deposited)
	accounts, _ := c.start(first)
	c.send(accounts, "ann", Deposit{5})
	position := c.send(accounts, "ann", Withdraw{1}).Position
	balanceWith := func(entity *eventsource.Entity[Account], name string) (balance int64, err error) {
		var table *topology.Table[string, Account]
		err = c.runReport(func(t *topology.Topology) { table = entity.States(name, t.From(entity.Events())) }, func(ctx context.Context, app *stream.App) {
			a, _, _ := app.Table(table).Get(ctx, "ann", stream.After(position))
			balance = a.Balance
		})
		return balance, err
	}
	if balance, err := balanceWith(first, "all"); balance != 4 || err != nil {
		t.Fatalf("the balance is %d: %v", balance, err)
	}

	// More partitions for the table would be more partitions for the entity.
	config := c.config
	config.AppID = "report"
	top := topology.New()
	first.States("all", top.From(first.Events()))
	plan, err := top.Build()
	c.must(err)
	rescaled, err := admin.Rescale(c.ctx, plan, config, admin.RescaleOptions{Partitions: 4, AddToInputs: true})
	c.must(err)
	if len(rescaled.Topics) > 0 || !strings.Contains(strings.Join(rescaled.Warnings, ""), "has the events of an entity") {
		t.Fatalf("the rescale reports %+v", *rescaled)
	}

	doubled := newAccounts(func(a Account, e Deposited) Account { a.Balance += 2 * e.Amount; return a }, eventsource.Version(2))
	for _, name := range []string{"all", "renamed"} {
		if balance, err := balanceWith(doubled, name); balance != 9 || err != nil {
			t.Errorf("after the rebuild of %s, the balance is %d: %v", name, balance, err)
		}
	}
	type wider struct{ Balance, Limit int64 }
	reshaped := eventsource.New[wider]("accounts") // it knows no events
	top = topology.New(topology.OnError(topology.Skip()))
	reshaped.States("all", top.From(reshaped.Events()))
	reports := *c
	reports.config = config
	waiting, stop := reports.startTopology(top)
	await.True(t, "the rebuild reports its wait", func() bool { return strings.Contains(fmt.Sprint(waiting.Health().Problems), "unknown type") })
	if waiting.Ready() == nil {
		t.Error("the process is ready although its rebuild waits")
	}
	stop()
	if balance, err := balanceWith(doubled, "renamed"); balance != 9 || err != nil {
		t.Errorf("after the abandoned rebuild, the balance is %d: %v", balance, err)
	}
	unrebuildable := c.runReport(func(t *topology.Topology) {
		first.States("renamed", t.From(first.Events(), topology.StartLatest()))
	}, func(ctx context.Context, _ *stream.App) { <-ctx.Done() })
	if unrebuildable == nil || !strings.Contains(unrebuildable.Error(), "start the app over with `leat app reset report`") {
		t.Errorf("the start has ended with %v", unrebuildable)
	}
	_, err = admin.Reset(c.ctx, config, admin.ResetOptions{})
	c.must(err)
	if balance, err := balanceWith(doubled, "all"); balance != 9 || err != nil {
		t.Errorf("after the reset, the balance is %d: %v", balance, err)
	}

	_, err = admin.Reset(c.ctx, config, admin.ResetOptions{})
	c.must(err)
	err = c.runReport(func(t *topology.Topology) {
		first.States("all", t.From(first.Events()).Filter(func(e eventsource.Event) bool { return e.Type != "Deposited" }))
	}, func(ctx context.Context, _ *stream.App) { <-ctx.Done() })
	if err == nil || errors.Is(err, context.Canceled) || !strings.Contains(err.Error(), `event 1 of key "ann" has not reached the table`) {
		t.Errorf("without the first event, the app has ended with %v", err)
	}
}

// wallet is the state of the second version in TestStateGainsAFieldInARollingDeploy, and the row type of both versions.
type wallet struct{ Balance, Deposits int64 }

// walletProcess is a process that runs an entity, and writes its table of states to a sink.
type walletProcess[S any] struct {
	app    *stream.App
	client *eventsource.Client[S]
	states *stream.View[string, S]
	stop   func()
}

func (c *cluster) startWallets[S any](rows *sinktest.Target[string, wallet], apply func(S, Deposited) S, toRow func(S) wallet) walletProcess[S] {
	entity := eventsource.New[S]("accounts").
		Command(func(_ S, d *eventsource.Decision, c Deposit) error { return d.Record(Deposited(c)) }).
		Event(apply)
	top := topologyOf(entity)
	states := entity.States("all", top.From(entity.Events()))
	states.MapValues(toRow).ToSink("rows", rows)
	plan, err := top.Build()
	c.must(err)
	config := c.config
	config.StateDir = c.t.TempDir()
	app, err := stream.New(plan, config)
	c.must(err)
	client, stop := c.startApp(entity, app)
	return walletProcess[S]{app, client, app.Table(states), stop}
}

// deposit deposits 10, and returns the table's row once the sink has received it too.
func (p walletProcess[S]) deposit(c *cluster, key string) S {
	c.t.Helper()
	await.True(c.t, "the process runs", func() bool { return p.app.State() == stream.Running })
	reply, err := p.client.Send(c.ctx, key, Deposit{10})
	c.must(err)
	c.must(p.app.Await(c.ctx, reply.Position))
	state, _, err := p.states.Get(c.ctx, key, stream.After(reply.Position))
	c.must(err)
	return state
}

func TestStateGainsAFieldInARollingDeploy(t *testing.T) {
	slow.Extra(t)
	c := newCluster(t)
	c.createTopic("accounts-events", map[string]string{"retention.ms": "-1"})
	rows := &sinktest.Target[string, wallet]{}
	type narrow struct{ Balance int64 }
	old := c.startWallets(rows,
		func(s narrow, e Deposited) narrow { return narrow{s.Balance + e.Amount} },
		func(s narrow) wallet { return wallet{Balance: s.Balance} })
	for _, key := range []string{"ann", "bob", "ann", "bob"} {
		old.deposit(c, key)
	}

	var rebuilds atomic.Bool
	held, release := context.WithCancel(c.ctx)
	defer release()
	next := c.startWallets(rows, func(s wallet, e Deposited) wallet {
		rebuilds.Store(true)
		<-held.Done()
		return wallet{s.Balance + e.Amount, s.Deposits + 1}
	}, func(s wallet) wallet { return s })
	await.True(t, "the rebuild runs", rebuilds.Load)
	if got := old.deposit(c, "ann"); got.Balance != 30 {
		t.Errorf("during the rebuild, the previous version answers %+v", got)
	}
	if next.app.Ready() == nil {
		t.Error("the new process is ready although its rebuild is behind")
	}

	release()
	await.True(t, "the new process is ready", func() bool { return next.app.Ready() == nil })
	old.stop()
	if got := next.deposit(c, "ann"); got != (wallet{40, 4}) {
		t.Errorf("after the cutover, the new version answers %+v", got)
	}
	for key, want := range map[string][]wallet{
		"ann": {{10, 0}, {20, 0}, {30, 0}, {30, 3}, {40, 4}},
		"bob": {{10, 0}, {20, 0}, {20, 2}},
	} {
		var got []wallet
		await.True(t, "the sink has the last row of "+key, func() bool {
			got = nil
			for _, r := range rows.Records() {
				if r.Key == key {
					got = append(got, r.Value)
				}
			}
			return slices.Contains(got, want[len(want)-1])
		})
		if !slices.Equal(got, want) {
			t.Errorf("the sink has received %v for %s, want %v", got, key, want)
		}
	}
}
