package peers

import (
	"context"
	"path/filepath"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/eventsource"
)

var accounts = eventsource.New[account]("accounts", eventsource.Partitions(partitions)).
	Command(func(a account, d *eventsource.Decision, c deposit) error {
		e, err := a.decide(c)
		if err != nil {
			return err
		}
		return d.Record(e)
	}).
	Event(account.evolve)

// leatAccounts is an [eventStore] with a broker and an app, each in its own process.
type leatAccounts struct {
	broker *broker
	client *eventsource.Client[account]
}

// startAccounts also returns the process of the app.
func (t *trial) startAccounts(ctx context.Context) (eventStore, *process, error) {
	b, err := t.startLeat(ctx, "group.initial.rebalance.delay.ms=0")
	if err != nil {
		return nil, nil, err
	}
	for _, name := range []string{"accounts-commands", "accounts-replies"} {
		if _, err := b.createTopic(ctx, name, partitions); err != nil {
			return nil, nil, err
		}
	}
	engine, err := t.startEngine(t.system)
	if err != nil {
		return nil, nil, err
	}
	s := leatAccounts{b, accounts.Client(stream.Config{Bootstrap: []string{b.address}}, nil)}
	t.scope.onReset(s.client.Close)
	_, err = engine.ask(ctx, "start", accountsJob, app, b.address, filepath.Join(t.scope.dir, "state"))
	return s, engine, err
}

func (s leatAccounts) deposit(ctx context.Context, key, id string, c deposit) (int64, error) {
	reply, err := s.client.Send(ctx, key, c, eventsource.ID(id))
	return reply.Version, err
}

func (s leatAccounts) balance(ctx context.Context, key string) (int64, error) {
	a, _, err := s.client.State(ctx, key)
	return a.Balance, err
}

func (s leatAccounts) events(ctx context.Context, each func(storedDeposit)) error {
	topic := accounts.Events()
	for n := range int32(partitions) {
		p := client.Partition{Topic: topic.Name, Partition: n}
		end, err := s.broker.client.ListOffset(ctx, p, client.LatestOffset)
		if err != nil {
			return err
		}
		err = s.broker.client.ReadRange(ctx, p, 0, end, true, func(r *record.Record) error {
			e, err := topic.Value.Decode(r.Value)
			data, _ := e.Data.(deposited)
			each(storedDeposit{e.Key, e.Command, e.Version, data.Amount})
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}
