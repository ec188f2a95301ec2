package peers

import (
	"context"
	"time"
)

const (
	fetchConsumers = 4
	fetchBatch     = 16 << 10
	fetchBatches   = 4096 // in each partition
)

// fetch is a workload in which each consumer reads its own partition from the page cache again and again.
type fetch struct{ size int }

func (w fetch) run(ctx context.Context, t *trial) error {
	b, err := t.startBrokers(ctx, 1, false)
	if err != nil {
		return err
	}
	from, err := b.createTopic(ctx, "", fetchConsumers)
	if err != nil {
		return err
	}
	defer from.delete()
	batch := randomBatch(fetchBatch)
	err = parallel(ctx, fetchConsumers, func(ctx context.Context, p int) error {
		c, err := dial(ctx, b.address)
		request := encode(produceRequest(from.name, p, batch))
		for i := 0; i < fetchBatches && err == nil; i++ {
			err = c.produce(request)
		}
		return err
	})
	if err != nil {
		return err
	}
	t.syncDisks()
	return t.warmAndRecord(ctx, b.process, t.measureBroker(b, time.Second, func(ctx context.Context, d time.Duration) (int64, time.Duration, error) {
		return from.repeat(ctx, d, func(c *conn, p int) step {
			offset := 0
			return func() (int, error) {
				records, size, err := c.fetch(ctx, from, p, offset, w.size)
				offset = (offset + records) % (fetchBatches * int(batch.Count()))
				return size, err
			}
		})
	}))
}
