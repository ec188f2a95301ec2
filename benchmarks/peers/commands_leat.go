package peers

import (
	"context"
	"fmt"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/eventsource"
)

func accountsWith(partitions int32) *eventsource.Entity[account] {
	return eventsource.New[account]("accounts", eventsource.Partitions(partitions)).
		Command(func(a account, d *eventsource.Decision, c deposit) error {
			e, err := a.decide(c)
			if err != nil {
				return err
			}
			return d.Record(e)
		}).
		Event(account.evolve)
}

// leatAccounts is an [eventStore] with a broker and an app, each in its own process.
type leatAccounts struct {
	*job
	entity *eventsource.Entity[account]
	client *eventsource.Client[account]
	// topicsOnly makes new clients read replies from the topic instead of directly from the app.
	topicsOnly bool
}

// startAccounts starts the Leat event store, and returns it with the app's process.
func (t *trial) startAccounts(ctx context.Context) (eventStore, *process, error) {
	s, err := t.startAccountsWith(ctx, partitions)
	if err != nil {
		return nil, nil, err
	}
	return s, s.engine, nil
}

// startAccountsWith starts a broker and an app whose replies topic has this number of partitions.
func (t *trial) startAccountsWith(ctx context.Context, replyPartitions int32) (leatAccounts, error) {
	b, err := t.startLeat(ctx, "group.initial.rebalance.delay.ms=0")
	if err != nil {
		return leatAccounts{}, err
	}
	s, err := t.newAccounts(ctx, b, partitions, replyPartitions)
	if err != nil {
		return s, err
	}
	return s, s.startApp(ctx)
}

// startApp runs the entity in one process.
func (s leatAccounts) startApp(ctx context.Context) (err error) {
	s.engine, err = s.startEngine(leat, 0)
	if err != nil {
		return err
	}
	return s.start(ctx, s.engine, 0)
}

// commandsOnKafka measures eight callers and then one, with a Leat app on one Apache Kafka broker.
func commandsOnKafka(ctx context.Context, t *trial) error {
	b, err := t.startKafka(ctx, 1, nil)
	if err != nil {
		return err
	}
	t.jvms = b.nodes
	t.cold = true
	s, err := t.newAccounts(ctx, b, partitions, partitions)
	if err != nil {
		return err
	}
	if err := s.startApp(ctx); err != nil {
		return err
	}
	name := t.row
	var all []call
	t.nextSample = func(ctx context.Context) error {
		for _, callers := range []int{8, 1} { // eight callers warm up the JVM sooner
			t.row = fmt.Sprint(name, "-", callers)
			if err := (commands{callers: callers, keys: 10_000}).record(ctx, t, s, s.engine, &all); err != nil {
				return err
			}
			t.cold = false
		}
		return checkEvents(ctx, s, all)
	}
	return t.nextSample(ctx)
}

// newAccounts creates the topics that a client needs.
func (t *trial) newAccounts(ctx context.Context, b *broker, partitions, replyPartitions int32) (s leatAccounts, err error) {
	s = leatAccounts{job: &job{trial: t, name: fmt.Sprint(accountsJob, " ", partitions), app: app, broker: b}, entity: accountsWith(partitions)}
	commands, err := b.createTopic(ctx, "accounts-commands", partitions)
	if err == nil {
		s.in = []*topic{commands}
		s.out, err = b.createTopic(ctx, "accounts-replies", replyPartitions)
	}
	return s.withNewClient(), err
}

func (s leatAccounts) withNewClient() leatAccounts {
	config := stream.Config{Bootstrap: []string{s.broker.address}}
	if s.topicsOnly {
		config.Query.Listen = "off"
	}
	s.client = s.entity.Client(config, nil)
	s.scope.onReset(s.client.Close)
	return s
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
	topic := s.entity.Events()
	for _, n := range s.in[0].partitions {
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
