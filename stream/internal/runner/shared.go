package runner

import (
	"sync"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/stream/internal/intake"
	"github.com/leatlog/leat/stream/internal/worker"
)

// sharedBytes limits the buffer of a sharedFeed. All new tasks can have one at the same time.
const sharedBytes = 1 << 20

// sharedFeed has a fetcher of its own, because that of the process serves only one reader of a partition.
type sharedFeed struct {
	*intake.Feed
	intake *intake.Intake
	stop   func()
}

// FetchShared implements [worker.SharingCluster].
func (c *cluster) FetchShared(p client.Partition, topic [16]byte, from int64) worker.Feed {
	if !c.cfg.Topics.Fetches(p.Topic) {
		return emptyFeed{}
	}
	fetcher := c.cfg.Client.NewFetcher(client.FetcherConfig{TotalBytes: sharedBytes, ReadCommitted: true, AwaitTopics: true, Moved: c.cfg.Monitor.Lost})
	in, closed := intake.New(fetcher, nil), make(chan struct{})
	var waking sync.WaitGroup
	waking.Go(func() {
		for {
			select {
			case <-in.Ready():
				c.wake()
			case <-closed:
				return
			}
		}
	})
	return &sharedFeed{in.Add(p, topic, from, client.ResetNearest), in, func() {
		close(closed)
		waking.Wait()
		fetcher.Close()
	}}
}

func (f *sharedFeed) Next() (*worker.Chunk, error) {
	f.intake.Take()
	return f.Feed.Next()
}

func (f *sharedFeed) Close() {
	f.intake.Close()
	f.stop()
}
