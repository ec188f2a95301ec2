package eventsource_test

import (
	"context"
	"fmt"
	"sync"
	"testing"

	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/eventsource"
	"github.com/leatlog/leat/topology"
)

// The topic of the events is the input of one task, and the changelog that another task restores at the same time.
func TestAppReadsItsOwnEventsAfterARestart(t *testing.T) {
	slow.Extra(t)
	c := newCluster(t)
	for start := int64(1); start <= 3; start++ {
		entity := newAccounts(Account.Deposited)
		top := topology.New()
		eventsource.Add(top, entity)
		counts := top.From(entity.Events(), topology.StartLatest()).GroupByKey().Count("counts")
		plan, err := top.Build()
		c.must(err)
		c.config.StateDir = t.TempDir()
		app, err := stream.New(plan, c.config)
		c.must(err)
		ctx, stop := context.WithCancel(c.ctx)
		var running sync.WaitGroup
		running.Go(func() {
			if err := app.Run(ctx); err != nil {
				t.Error(err)
			}
		})
		accounts := c.client(entity, nil)
		for i := range 4 {
			key := fmt.Sprint("account-", i)
			reply := c.send(accounts, key, Deposit{1})
			if n, _, err := app.Table(counts).Get(ctx, key, stream.After(reply.Position)); err != nil || n != start {
				t.Errorf("start %d: the table has counted %d events of %s: %v", start, n, key, err)
			}
		}
		stop()
		running.Wait()
	}
}
