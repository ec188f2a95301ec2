package eventsource_test

import (
	"context"
	"fmt"

	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/eventsource"
	"github.com/leatlog/leat/stream/program"
	"github.com/leatlog/leat/topology"
)

func ExampleNewClaims() {
	type User struct{ Status string }
	type Join struct{ Name string }

	names := eventsource.NewClaims("names", eventsource.Partitions(1))
	users := eventsource.New[User]("users", eventsource.Partitions(1)).
		Command(func(_ User, d *eventsource.Decision, c Join) error {
			d.Send(c.Name, eventsource.Claim{For: d.Key})
			return nil
		}).
		Outcome(names, func(_ User, d *eventsource.Decision, o eventsource.Outcome[eventsource.Claim]) error {
			if o.Err != nil {
				return d.Record(Became{"refused: " + o.Err.Error()})
			}
			return d.Record(Became{"welcome"})
		}).
		Event(func(_ User, e Became) User { return User(e) })
	t := topology.New()
	eventsource.Add(t, names, users)

	run(t, func(ctx context.Context, p *program.Running) error {
		client := users.Client(p.Config, p.App)
		defer client.Close()
		for _, key := range []string{"u-1", "u-2"} {
			if _, err := client.Send(ctx, key, Join{"ada"}); err != nil {
				return err
			}
			user, _, err := client.Await(ctx, key, func(u User) bool { return u.Status != "" })
			fmt.Println(key, user.Status, err)
		}
		return nil
	})
	// Output:
	// u-1 welcome <nil>
	// u-2 refused: the value is taken <nil>
}

func ExampleEntity_States() {
	accounts := newAccounts(Account.Deposited, eventsource.Partitions(1))
	t := topology.New()
	eventsource.Add(t, accounts)
	rich := accounts.States("all-accounts", t.From(accounts.Events())).Filter(func(a Account) bool { return a.Balance >= 100 })

	run(t, func(ctx context.Context, p *program.Running) error {
		client := accounts.Client(p.Config, p.App)
		defer client.Close()
		for range 2 {
			reply, err := client.Send(ctx, "1001", Deposit{60})
			if err != nil {
				return err
			}
			_, found, err := p.App.Table(rich).Get(ctx, "1001", stream.After(reply.Position))
			fmt.Println(found, err)
		}
		return nil
	})
	// Output:
	// false <nil>
	// true <nil>
}

func ExampleWithMetadata() {
	accounts := newAccounts(Account.Deposited, eventsource.Partitions(1))
	t := topology.New()
	eventsource.Add(t, accounts)

	run(t, func(ctx context.Context, p *program.Running) error {
		client := accounts.Client(p.Config, p.App)
		defer client.Close()

		ctx = eventsource.WithMetadata(ctx, "user", "u-17")
		reply, err := client.Send(ctx, "1001", Deposit{10}, eventsource.Meta(eventsource.Correlation, "visit-4"))

		if err == nil {
			fmt.Println(reply.Events[0].Metadata)
		}
		return err
	})
	// Output: map[correlation:visit-4 user:u-17]
}
