package eventsource_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"os"

	"github.com/leatlog/leat/stream/eventsource"
	"github.com/leatlog/leat/stream/program"
	"github.com/leatlog/leat/topology"
)

func Example() {
	accounts := eventsource.New[Account]("accounts").
		Command(Account.Deposit).Command(Account.Withdraw).
		Event(Account.Deposited).Event(Account.Withdrawn)
	t := topology.New()
	eventsource.Add(t, accounts)

	run(t, func(ctx context.Context, p *program.Running) error {
		client := accounts.Client(p.Config, p.App)
		defer client.Close()

		for range 2 {
			if _, err := client.Send(ctx, "1001", Deposit{10}, eventsource.ID("salary-may")); err != nil {
				return err
			}
		}

		reply, err := client.Send(ctx, "1001", Withdraw{30}, eventsource.ID("request-17"), eventsource.IfVersion(1))
		if short, ok := errors.AsType[InsufficientFunds](err); ok {
			fmt.Println("at version", reply.Version, "the balance is", short.Balance)
		}

		for e, err := range client.History(ctx, "1001", 0) {
			if err != nil {
				return err
			}
			fmt.Println(e.Version, e.Type, e.Data)
		}
		return nil
	})
	// Output:
	// at version 1 the balance is 10
	// 1 Deposited {10}
}

// run runs a topology on a temporary broker until f returns. A real program would call program.Main.
func run(t *topology.Topology, f func(context.Context, *program.Running) error) {
	dir, err := os.MkdirTemp("", "bank")
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(dir)
	ctx, stop := context.WithCancel(context.Background())
	p := program.New("bank", t, program.Go(func(ctx context.Context, r *program.Running) error {
		defer stop()
		return f(ctx, r)
	}))
	p.Args = []string{"--data-dir", dir, "--http", ""}
	p.Stderr = io.Discard
	if err := p.Run(ctx); err != nil {
		fmt.Println(err)
	}
}

// printer stands in for a *testing.T.
type printer struct{}

func (printer) Helper()                                {}
func (printer) Fatalf(format string, arguments ...any) { fmt.Printf(format+"\n", arguments...) }

func ExampleEntity_Upgrade() {
	type Wallet struct{ Cents int64 }

	// The first version of the program recorded whole euros.
	type Credited struct{ Euros int64 }
	type Deposited struct{ Cents int64 }

	accounts := eventsource.New[Wallet]("accounts").
		Event(func(w Wallet, e Deposited) Wallet { return Wallet{w.Cents + e.Cents} }).
		Upgrade(func(old Credited) Deposited { return Deposited{100 * old.Euros} })

	fmt.Println(eventsource.Given(printer{}, accounts, Credited{2}, Deposited{50}).State())
	// Output: {250}
}
