package client

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"sync"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/errgroup"
)

// EndWatch keeps the end offsets of a [Standing] up to date, at a cost proportional to the number of partitions that
// changed. It is not safe for concurrent use.
//
// The watch keeps a fetch session with each broker, positioned at the known end offsets. A non-blocking fetch then
// returns exactly the partitions whose high watermark has moved. Unlike [Client.Standing], the watch doesn't reread
// the metadata, so it must detect two events in other ways:
//
//   - A deposed leader may still answer with a stale end offset. So the sessions cover all replicas, each with the
//     known leader epoch. The new leader is one of those replicas, and will reject the old epoch.
//   - Partitions may have been added. So the sessions also ask for the partition after each topic's last one, and
//     expect to hear that it doesn't exist.
//
// In either case the watch returns an error, and the caller starts over with a new Standing.
type EndWatch struct {
	client  *Client
	topics  map[string]*Topic
	ends    map[Partition]int64
	brokers map[int32]*watchedBroker
}

// watchedBroker is an EndWatch's session with one broker.
type watchedBroker struct {
	connection fetchConnection
	session    *fetchSession
}

// changeBytes is roughly what a changed partition adds to a response and to the next request.
const changeBytes = 70

// NewEndWatch returns a watch without partitions. Call Close when you no longer need it.
func (c *Client) NewEndWatch() *EndWatch {
	return &EndWatch{client: c, brokers: map[int32]*watchedBroker{}}
}

// Reset replaces the watched partitions and their end offsets with the ones in s. It sends no request. If Reset
// fails, don't call Poll.
func (w *EndWatch) Reset(s Standing) error {
	w.topics = s.Topics
	w.ends = maps.Clone(s.Ends)
	for _, b := range w.brokers {
		for p := range b.session.wanted {
			b.session.forget(p)
		}
	}
	for name, topic := range s.Topics {
		beyondLast := Partition{name, int32(len(topic.Partitions))}
		for i, state := range topic.Partitions {
			p := Partition{name, int32(i)}
			end, known := s.Ends[p]
			switch {
			case !known:
				return fmt.Errorf("client: no leader has reported the end of partition %s", p)
			case state.LeaderEpoch < 0:
				return fmt.Errorf("client: the cluster reports no leader epoch for partition %s", p)
			case len(state.ISR) < max(1, len(state.Replicas)): // a missing replica could catch up and take over unnoticed
				return fmt.Errorf("client: partition %s has only %d of its %d replicas in sync", p, len(state.ISR), len(state.Replicas))
			}
			w.moveTo(p, end)
			w.broker(state.Leader).session.want(beyondLast, fetchPosition{topic: topic.ID, leaderEpoch: -1, maxBytes: 1})
		}
	}
	return nil
}

func (w *EndWatch) broker(id int32) *watchedBroker {
	if w.brokers[id] == nil {
		w.brokers[id] = &watchedBroker{connection: fetchConnection{client: w.client, broker: id}, session: newFetchSession()}
	}
	return w.brokers[id]
}

// moveTo records a partition's end offset, and moves each replica's fetch session to that offset.
func (w *EndWatch) moveTo(p Partition, end int64) {
	w.ends[p] = end
	topic := w.topics[p.Topic]
	state := &topic.Partitions[p.Partition]
	for _, replica := range state.ISR {
		w.broker(replica).session.want(p, fetchPosition{topic: topic.ID, offset: end, leaderEpoch: state.LeaderEpoch, maxBytes: 1})
	}
}

// Ends returns the high watermarks. The next Poll changes the map.
func (w *EndWatch) Ends() map[Partition]int64 { return w.ends }

// Poll queries each broker once and updates the end offsets. After an error, call Reset before polling again.
//
// It returns the approximate number of bytes transferred. A broker always sends the first new batch, however large,
// so listing all end offsets may be cheaper for a busy topic.
func (w *EndWatch) Poll(ctx context.Context) (bytes int, err error) {
	var (
		mu     sync.Mutex
		moved  = map[Partition]int64{}
		asking errgroup.Group
	)
	for id, b := range w.brokers {
		if len(b.session.wanted) == 0 {
			continue
		}
		asking.Go(func() error {
			listsAll := b.session.epoch == openEpoch
			resp, err := b.fetch(ctx)
			if err == nil {
				mu.Lock()
				defer mu.Unlock()
				bytes += bytesOfChanges(resp, listsAll)
				err = w.collect(id, resp, moved)
			}
			if err != nil {
				b.session.restart()
				return fmt.Errorf("client: watch the partitions on broker %d: %w", id, err)
			}
			return nil
		})
	}
	if err := asking.Wait(); err != nil {
		return 0, err
	}
	for p, end := range moved {
		w.moveTo(p, end)
	}
	return bytes, nil
}

// fetch sends the session's next request. If it succeeds, any partition missing from the response is unchanged.
func (b *watchedBroker) fetch(ctx context.Context) (*kmsg.FetchResponse, error) {
	req := b.session.request(func(Partition) bool { return false })
	req.MaxBytes = 1
	resp, err := b.connection.fetch(ctx, req)
	if err != nil {
		return nil, err
	}
	rejected := b.session.received(resp)
	switch {
	case rejected: // Brokers evict unused sessions. The retry opens a new session, so it can't be rejected again.
		return b.fetch(ctx)
	case resp.ErrorCode != 0:
		return nil, codeError(resp.ErrorCode)
	case resp.ThrottleMillis > 0: // a throttled response is empty, so it could hide changes (KIP-219)
		return nil, errors.New("the client has exceeded its fetch quota")
	case resp.SessionID == 0 && req.SessionEpoch != noEpoch:
		return nil, errors.New("the broker has no room for another fetch session")
	}
	return resp, nil
}

func bytesOfChanges(resp *kmsg.FetchResponse, listsAll bool) (bytes int) {
	for _, topic := range resp.Topics {
		for i := range topic.Partitions {
			bytes += len(topic.Partitions[i].RecordBatches)
		}
		if !listsAll {
			bytes += changeBytes * len(topic.Partitions)
		}
	}
	return bytes
}

// collect checks a broker's response, and adds the ends of the partitions that the broker leads to moved.
func (w *EndWatch) collect(broker int32, resp *kmsg.FetchResponse, moved map[Partition]int64) error {
	for _, rt := range resp.Topics {
		name := w.client.metadata.name(rt.Topic, rt.TopicID)
		for i := range rt.Partitions {
			rp := &rt.Partitions[i]
			p := Partition{name, rp.Partition}
			end, existed := w.ends[p]
			if !existed {
				if rp.ErrorCode != kerr.UnknownTopicOrPartition.Code {
					return fmt.Errorf("topic %q has been replaced or has more partitions", name)
				}
				continue
			}
			leads := w.topics[name].Partitions[p.Partition].Leader == broker
			followerLags := !leads && rp.ErrorCode == kerr.OffsetNotAvailable.Code
			switch {
			case rp.ErrorCode != 0 && !followerLags:
				return fmt.Errorf("partition %s: %w", p, codeError(rp.ErrorCode))
			case leads && rp.HighWatermark < end:
				return fmt.Errorf("the end of partition %s has gone back from %d to %d", p, end, rp.HighWatermark)
			case leads:
				moved[p] = rp.HighWatermark
			}
		}
	}
	return nil
}

// Close frees the sessions and closes the connections.
func (w *EndWatch) Close() {
	ctx, cancel := context.WithTimeout(context.Background(), closeTimeout)
	defer cancel()
	for _, b := range w.brokers {
		if b.session.epoch != openEpoch { // skip brokers whose last request failed, since they may hang
			b.connection.end(ctx, b.session)
		}
		b.connection.close()
	}
}
