package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/record"
)

// A partition cannot join a request that waits at the broker. So the wait is shorter if one is likely to come.
const (
	// shortWait is the MaxWait while some cursors have full buffers or wait for their turn.
	shortWait = 5 * time.Millisecond
	// settlingWait is the MaxWait for settlingTime after a partition was added or removed. Tasks start one after the
	// other, and each adds its changelogs and then its sources.
	settlingWait = 20 * time.Millisecond
	settlingTime = 2 * time.Second
)

// smallestFetch is the number of bytes that a request asks for even if the share of a partition is smaller. It is the
// default size of the batches of Kafka's producer.
const smallestFetch = 16 << 10

// brokerFetcher fetches from one broker.
type brokerFetcher struct {
	fetcher *Fetcher
	id      int32
	wake    chan struct{}
	turn    int // rotates the order of partitions, so that each gets its share of MaxBytes
	tries   int // consecutive failures
}

func (b *brokerFetcher) signal() {
	select {
	case b.wake <- struct{}{}:
	default:
	}
}

func (b *brokerFetcher) run() {
	f := b.fetcher
	defer f.wait.Done()
	for f.ctx.Err() == nil {
		req, asked := b.next()
		if len(asked) == 0 {
			select {
			case <-b.wake:
			case <-f.ctx.Done():
			}
			continue
		}
		sent := time.Now()
		resp, err := f.client.request(f.ctx, b.id, req)
		if errors.Is(err, ErrClosed) {
			return
		}
		if err != nil {
			b.failed(asked, err)
			continue
		}
		b.answered(asked, resp.(*kmsg.FetchResponse), sent)
	}
}

// chooseLocked returns the cursors for the next request, by partition. left reports whether others have to wait for a later one.
//
// A request can name a partition only once. So the cursors of a partition take turns, and those at the same offset share
// a response. Readers that have caught up are all at the same offset, and cost no more than one.
func (b *brokerFetcher) chooseLocked() (asked map[Partition][]*Cursor, left bool) {
	f := b.fetcher
	asked = make(map[Partition][]*Cursor)
	share, now := f.shareLocked(), time.Now()
	for name, cursors := range f.partitions {
		var first *Cursor
		for _, p := range cursors {
			if p.leader == b.id {
				if p.full = p.buffered >= share; !p.full && (first == nil || p.asked.Before(first.asked)) {
					first = p
				}
			}
		}
		if first != nil {
			first.asked, asked[name] = now, []*Cursor{first}
		}
		for _, p := range cursors {
			switch {
			case p.leader != b.id, p == first:
			case !p.full && p.offset == first.offset && p.id == first.id:
				p.asked, asked[name] = now, append(asked[name], p)
			default:
				left = true
			}
		}
	}
	return asked, left
}

// next returns a request for the cursors that have room.
func (b *brokerFetcher) next() (*kmsg.FetchRequest, map[Partition][]*Cursor) {
	f := b.fetcher
	f.mu.Lock()
	defer f.mu.Unlock()
	asked, left := b.chooseLocked()
	ready, share := make([]*Cursor, 0, len(asked)), f.shareLocked()
	for _, cursors := range asked {
		ready = append(ready, cursors[0])
	}
	if len(ready) == 0 {
		return nil, nil
	}
	slices.SortFunc(ready, func(x, y *Cursor) int {
		if c := strings.Compare(x.name.Topic, y.name.Topic); c != 0 {
			return c
		}
		return int(x.name.Partition) - int(y.name.Partition)
	})
	b.turn++
	k := b.turn % len(ready)
	ready = append(ready[k:len(ready):len(ready)], ready[:k]...)
	// Only the first partition with records gets a batch that is larger than it has asked for.
	if i := slices.IndexFunc(ready, func(p *Cursor) bool { return p.passedOver }); i > 0 {
		ready = append(ready[i:len(ready):len(ready)], ready[:i]...)
	}

	req := kmsg.NewPtrFetchRequest()
	req.MinBytes = 1
	req.MaxBytes = int32(min(int(f.cfg.MaxBytes), max(smallestFetch, f.cfg.TotalBytes/4)))
	req.MaxWaitMillis = int32(f.cfg.MaxWait.Milliseconds())
	if left {
		req.MaxWaitMillis = int32(min(f.cfg.MaxWait, shortWait).Milliseconds())
	} else if time.Since(f.changed) < settlingTime {
		req.MaxWaitMillis = int32(min(f.cfg.MaxWait, settlingWait).Milliseconds())
	}
	req.SessionEpoch = -1
	if f.cfg.ReadCommitted {
		req.IsolationLevel = 1
	}
	at := make(map[string]int, 4)
	for _, p := range ready {
		i, ok := at[p.name.Topic]
		if !ok {
			t := kmsg.NewFetchRequestTopic()
			t.Topic, t.TopicID = p.name.Topic, p.id
			i = len(req.Topics)
			at[p.name.Topic] = i
			req.Topics = append(req.Topics, t)
		}
		rp := kmsg.NewFetchRequestTopicPartition()
		rp.Partition, rp.FetchOffset = p.name.Partition, p.offset
		rp.CurrentLeaderEpoch = p.epoch
		rp.PartitionMaxBytes = max(int32(min(int(f.cfg.PartitionBytes), max(smallestFetch, share/2, p.batch+p.batch/4))), p.room)
		req.MaxBytes = max(req.MaxBytes, p.room)
		req.Topics[i].Partitions = append(req.Topics[i].Partitions, rp)
	}
	return req, asked
}

// failed handles a request without a response. The broker may be down, so its partitions look up their leaders
// again.
func (b *brokerFetcher) failed(asked map[Partition][]*Cursor, err error) {
	f := b.fetcher
	if f.ctx.Err() != nil {
		return
	}
	b.tries++
	f.client.log.Debug().Err(err).Int32("broker", b.id).Msg("fetch failed, looking up the leaders again")
	if !f.client.sleep(f.ctx, backoff(b.tries)) {
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, cursors := range asked {
		for _, p := range cursors {
			p.leader = noLeader
		}
	}
	f.refreshLocked()
}

func (b *brokerFetcher) answered(asked map[Partition][]*Cursor, resp *kmsg.FetchResponse, sent time.Time) {
	f := b.fetcher
	if err := codeError(resp.ErrorCode); err != nil {
		b.failed(asked, err)
		return
	}
	b.tries = 0
	unpin(resp)
	retry := false
	var outOfRange []*Cursor
	f.mu.Lock()
	for i := range resp.Topics {
		rt := &resp.Topics[i]
		name := f.client.metadata.name(rt.Topic, rt.TopicID)
		for j := range rt.Partitions {
			rp := &rt.Partitions[j]
			for _, p := range asked[Partition{name, rp.Partition}] {
				switch {
				case p.removed:
				case rp.ErrorCode == 0:
					p.tries, p.refusedSince, p.refusalTold = 0, time.Time{}, false
					p.acceptLocked(rp, f.cfg.ReadCommitted, sent)
				case rp.ErrorCode == kerr.OffsetOutOfRange.Code:
					outOfRange = append(outOfRange, p)
					p.leader = movingOffset
				case p.passesLocked(rp.ErrorCode):
					p.leader, retry = noLeader, true
					p.refusedLocked(rp.ErrorCode, sent)
				case rp.ErrorCode == kerr.CorruptMessage.Code:
					p.unreadableLocked(&UnreadableError{First: p.offset, Last: p.offset, Err: codeError(rp.ErrorCode)}, max(p.seenEnd, p.offset+1))
				default:
					p.failLocked(codeError(rp.ErrorCode))
				}
			}
		}
	}
	f.mu.Unlock()
	if len(outOfRange) > 0 {
		b.resetOffsets(outOfRange)
	}
	if retry {
		f.client.sleep(f.ctx, backoff(1))
		f.mu.Lock()
		f.refreshLocked()
		f.mu.Unlock()
	}
}

// unpin copies the records of each partition that has only a small part of a response. All partitions refer to one block
// of memory. Otherwise a slow reader would keep the whole block alive, while only its own part counts against its share.
func unpin(resp *kmsg.FetchResponse) {
	total := 0
	for _, t := range resp.Topics {
		for i := range t.Partitions {
			total += len(t.Partitions[i].RecordBatches)
		}
	}
	for _, t := range resp.Topics {
		for i := range t.Partitions {
			if p := &t.Partitions[i]; len(p.RecordBatches) < total/5 {
				p.RecordBatches = slices.Clone(p.RecordBatches)
			}
		}
	}
}

// passesLocked reports whether the next fetch can succeed. Another leader may have an undamaged copy, so damage
// is retried, but not forever.
func (p *Cursor) passesLocked(code int16) bool {
	if code == kerr.CorruptMessage.Code || code == kerr.UnknownServerError.Code {
		p.tries++
		return p.tries <= 3
	}
	return passes(kerr.ErrorForCode(code))
}

// refusalPatience is how long brokers may refuse a partition before that is reported. A change of the leader takes less.
const refusalPatience = 3 * time.Second

// refusedLocked notes an error that may pass, and reports once if it does not.
func (p *Cursor) refusedLocked(code int16, now time.Time) {
	if p.refusedSince.IsZero() {
		p.refusedSince = now
	}
	if p.refusalTold || now.Sub(p.refusedSince) < refusalPatience {
		return
	}
	p.refusalTold = true
	err := fmt.Errorf("the cluster keeps refusing to read partition %s at offset %d: %w", p.name, p.offset, codeError(code))
	if code == kerr.KafkaStorageError.Code {
		err = fmt.Errorf("%w: run `leat partition verify %s %d`, which finds and repairs damaged replicas", err, p.name.Topic, p.name.Partition)
	}
	p.fetcher.client.log.Warn().Err(err).Msg("waiting for a partition")
	if p.fetcher.cfg.Refused != nil {
		p.fetcher.cfg.Refused(err)
	}
}

// acceptLocked passes the whole batches of a response to the reader.
func (p *Cursor) acceptLocked(rp *kmsg.FetchResponseTopicPartition, committed bool, sent time.Time) {
	end := rp.HighWatermark
	if committed {
		end = rp.LastStableOffset
	}
	p.seenEnd, p.seenAt = end, sent
	raw, next, err := wholeBatches(rp.RecordBatches, p.offset, rp.HighWatermark)
	p.passedOver = len(raw) == 0 && p.offset < end
	if len(raw) == 0 && len(rp.RecordBatches) > 0 {
		if err == nil {
			err = p.wantMore(rp.RecordBatches)
		}
		p.damagedLocked(err, rp.RecordBatches, end)
		return
	}
	p.damaged = 0
	if len(raw) > 0 {
		p.batch = int(record.SizeOf(raw))
		d := &Fetched{HighWatermark: end, raw: raw, from: p.offset, next: next, size: len(raw)}
		if committed && len(rp.AbortedTransactions) > 0 {
			d.aborted = slices.Clone(rp.AbortedTransactions) // other cursors can get the same response
			slices.SortFunc(d.aborted, func(x, y kmsg.FetchResponseTopicPartitionAbortedTransaction) int {
				return int(max(-1, min(1, x.FirstOffset-y.FirstOffset)))
			})
		}
		p.offset = next
		if next >= end {
			p.reported = end
		}
		p.deliverLocked(d)
		return
	}
	if p.offset >= end && p.reported != end { // tells the reader that it has caught up
		p.reported = end
		p.deliverLocked(&Fetched{HighWatermark: end, next: p.offset, from: p.offset})
	}
}

// wantMore makes the next fetch request a whole batch. Only brokers before Kafka 0.10.1 cut the first batch of a
// response.
func (p *Cursor) wantMore(cut []byte) error {
	if len(cut) > magicAt {
		p.room = max(p.room, int32(min(record.SizeOf(cut), maxDecompressBytes)))
	}
	return fmt.Errorf("%w: the broker sends only a part of it", record.ErrTruncated)
}

// maxDamaged is how often a damaged batch is fetched before the reader gets an error.
const maxDamaged = 3

// damagedLocked handles a response that starts with a damaged batch. The network can be the reason, so the batch
// is fetched again.
func (p *Cursor) damagedLocked(err error, raw []byte, end int64) {
	p.damaged++
	if p.damaged < maxDamaged {
		p.room = max(p.room, 2*p.fetcher.cfg.PartitionBytes) // so that the response includes the header of the next batch
		return
	}
	p.damaged = 0
	var unreadable *UnreadableError
	if !errors.As(err, &unreadable) {
		// Not even the length of the batch is right. Without a batch behind it, only its first offset is known.
		unreadable = &UnreadableError{First: p.offset, Last: p.offset, Err: err}
		if found := record.Find(slices.Clone(raw)); found.Mended {
			unreadable.Last = found.Batch.LastOffset()
		} else if found.Batch != nil {
			unreadable.Last = found.Batch.BaseOffset() - 1
		}
	}
	p.unreadableLocked(unreadable, end)
}

// unreadableLocked reports damage to the reader, and continues behind it.
func (p *Cursor) unreadableLocked(unreadable *UnreadableError, end int64) {
	if unreadable.First >= end { // the base offset is damaged, too
		unreadable.First = p.offset
	}
	unreadable.Topic, unreadable.Partition = p.name.Topic, p.name.Partition
	unreadable.Last = max(unreadable.First, min(unreadable.Last, end-1))
	p.offset = unreadable.Last + 1
	p.deliverLocked(&Fetched{HighWatermark: end, next: p.offset, Err: unreadable})
}

// resetOffsets applies the [Reset] policy to partitions whose offset is out of range.
func (b *brokerFetcher) resetOffsets(partitions []*Cursor) {
	f := b.fetcher
	for _, p := range partitions {
		ctx, cancel := context.WithTimeout(f.ctx, f.client.cfg.RetryTimeout)
		start, err := f.client.ListOffset(ctx, p.name, EarliestOffset)
		var end int64
		if err == nil {
			end, err = f.client.ListOffset(ctx, p.name, LatestOffset)
		}
		cancel()
		f.mu.Lock()
		p.leader = noLeader
		from, to := p.offset, p.offset
		switch {
		case f.ctx.Err() != nil:
		case err != nil:
			f.client.log.Warn().Err(err).Stringer("partition", p.name).Msg("fetch: cannot find an offset to continue at, trying again")
		case p.offset >= start && p.offset <= end && p.tries < 3:
			p.tries++ // the broker was not the leader
		case p.reset == ResetFail:
			p.failLocked(&OffsetError{Partition: p.name, Offset: p.offset, Start: start, End: end})
		default:
			to = p.resetTo(start, end)
			f.client.log.Warn().Stringer("partition", p.name).Int64("offset", from).Int64("new_offset", to).
				Msg("fetch: offset out of range, continuing at another offset")
			p.offset, p.reported = to, -1
		}
		told := to != from && !p.removed && f.cfg.Moved != nil
		f.refreshLocked()
		f.mu.Unlock()
		if told {
			f.cfg.Moved(p.name, from, to)
		}
	}
}

// resetTo returns the offset to continue at in a log with the offsets from start up to, but not including, end.
func (p *Cursor) resetTo(start, end int64) int64 {
	switch {
	case p.reset == ResetLatest:
		return end
	case p.reset == ResetNearest && p.offset > end && p.id != [16]byte{}: // without an id it can be another topic
		return end
	}
	return start
}
