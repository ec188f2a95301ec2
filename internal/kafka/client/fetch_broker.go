package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/internal/wake"
)

// A partition can't be added to a fetch that is already waiting at the broker. So fetches wait only briefly while
// more partitions are likely to be added, as when tasks are starting one after another, or a reader is about to free
// up its full buffer.
//
// The wait is 1/waitFraction of the time since the last such activity. A reader that stays blocked, such as a sink
// whose database is down, therefore soon costs no more requests than an idle one.
const (
	waitFraction = 16
	shortestWait = 5 * time.Millisecond
)

// closeTimeout limits the request that closes a session.
const closeTimeout = 500 * time.Millisecond

// smallestFetch is the minimum number of bytes to request, even if a partition's share of memory is smaller. It
// matches the default batch size of Kafka's producer.
const smallestFetch = 16 << 10

// brokerFetcher fetches from one broker. The cost of a request depends on how many partitions have changed, not on
// the total number.
type brokerFetcher struct {
	fetcher *Fetcher
	id      int32
	wake    chan struct{}

	// Owned by the run goroutine.
	connection fetchConnection
	session    *fetchSession
	tries      int                     // consecutive failures
	asked      map[Partition][]*Cursor // the cursors that each partition is being fetched for
	unanswered map[Partition]struct{}  // partitions that gained a cursor since their last response
	paused     map[Partition]struct{}  // partitions that have a cursor with a full buffer
	pausedAt   time.Time               // when a partition last entered or left paused
	share      int                     // the largest per-cursor memory share used to size this session's fetches
	room       int32                   // the minimum response size to request: the largest Cursor.room so far
	refused    bool                    // a refused session has already been logged

	// Guarded by Fetcher.mu.
	touched map[Partition]struct{} // partitions whose cursors have changed since the last request
	// answeredAt is the send time of the last request that was answered.
	answeredAt time.Time
}

func newBrokerFetcher(f *Fetcher, id int32) *brokerFetcher {
	return &brokerFetcher{
		fetcher: f, id: id, wake: make(chan struct{}, 1),
		connection: fetchConnection{client: f.client, broker: id, shared: f.cfg.short}, session: newFetchSession(),
		asked: make(map[Partition][]*Cursor), unanswered: make(map[Partition]struct{}),
		paused: make(map[Partition]struct{}), touched: make(map[Partition]struct{}),
	}
}

// touchLocked marks a partition's cursors as changed, so that the next request reconsiders them.
func (b *brokerFetcher) touchLocked(p Partition) {
	b.touched[p] = struct{}{}
	wake.Up(b.wake)
}

func (b *brokerFetcher) run() {
	f := b.fetcher
	defer b.close()
	for f.ctx.Err() == nil {
		req := b.next()
		if req == nil {
			wake.Await(f.ctx, b.wake)
			continue
		}
		sent := time.Now()
		resp, err := b.connection.fetch(f.ctx, req)
		switch {
		case errors.Is(err, ErrClosed):
			return
		case err != nil:
			b.failed(err)
		case b.session.received(resp):
			f.client.log.Debug().Err(codeError(resp.ErrorCode)).Int32("broker", b.id).Msg("fetch: the session has ended, opening another one")
		case resp.ErrorCode != 0:
			b.failed(codeError(resp.ErrorCode))
		default:
			b.noteRefusal(req, resp)
			b.answered(resp, sent)
		}
	}
}

// close releases the fetch session, unless the last request failed. It uses a new connection, because a fetch may
// still be waiting on the old one.
func (b *brokerFetcher) close() {
	b.connection.close()
	if b.tries == 0 {
		ctx, cancel := context.WithTimeout(context.Background(), closeTimeout)
		defer cancel()
		b.connection.end(ctx, b.session)
		b.connection.close()
	}
}

// noteRefusal logs once that the broker has no room for a session.
func (b *brokerFetcher) noteRefusal(req *kmsg.FetchRequest, resp *kmsg.FetchResponse) {
	if req.SessionEpoch == openEpoch && resp.SessionID == 0 && resp.ThrottleMillis == 0 && !b.refused {
		b.refused = true
		b.fetcher.client.log.Warn().Int32("broker", b.id).Int("partitions", len(b.asked)).
			Msg("the broker has refused a fetch session, so each fetch lists all partitions: raise max.incremental.fetch.session.cache.slots")
	}
}

// next returns a request for the cursors that have buffer space, or nil if there are none.
func (b *brokerFetcher) next() *kmsg.FetchRequest {
	f := b.fetcher
	f.mu.Lock()
	defer f.mu.Unlock()
	share := f.shareLocked()
	now := time.Now()
	touched := b.touched
	b.touched = make(map[Partition]struct{})
	b.share = max(b.share, share)
	if share < b.share/4*3 { // more cursors now share the memory, so idle ones must also ask for less
		b.share = share
		for name := range b.asked {
			touched[name] = struct{}{}
		}
	}
	for name := range touched {
		b.chooseLocked(name, share, now)
	}
	if len(b.asked) == 0 {
		return nil
	}
	// Brokers return an oversized batch only for the first partition that has records, so put a starved partition first.
	req := b.session.request(func(p Partition) bool { return b.asked[p][0].passedOver })
	req.MinBytes = 1
	req.MaxBytes = max(int32(min(int(f.cfg.MaxBytes), max(smallestFetch, f.cfg.TotalBytes/4))), b.room)
	req.MaxWaitMillis = int32(b.waitLocked(now).Milliseconds())
	if f.cfg.ReadCommitted {
		req.IsolationLevel = 1
	}
	return req
}

// waitLocked returns how long the broker may wait for records.
func (b *brokerFetcher) waitLocked(now time.Time) time.Duration {
	calm := now.Sub(b.fetcher.changed)
	if len(b.touched) > 0 { // other cursors are waiting for the next request, so keep this one short
		calm = 0
	} else if len(b.paused) > 0 {
		calm = min(calm, now.Sub(b.pausedAt))
	}
	return min(b.fetcher.cfg.MaxWait, max(shortestWait, calm/waitFraction))
}

// chooseLocked selects which of a partition's cursors the next requests will serve.
//
// A request can list a partition only once. Cursors at different offsets therefore take turns, while cursors at the
// same offset share a response. Readers that have caught up are all at the same offset, so together they cost no more
// than a single reader.
func (b *brokerFetcher) chooseLocked(name Partition, share int, now time.Time) {
	f := b.fetcher
	var first *Cursor
	paused := false
	for _, p := range f.partitions[name] {
		if p.leader != b.id {
			continue
		}
		p.full = p.buffered >= share
		if p.full {
			paused = true
		} else if first == nil || p.asked.Before(first.asked) {
			first = p
		}
	}
	if _, was := b.paused[name]; paused && !was {
		b.paused[name] = struct{}{}
		b.pausedAt = now
	} else if was && !paused {
		delete(b.paused, name)
		b.pausedAt = now
	}
	var chosen []*Cursor
	for _, p := range f.partitions[name] {
		switch {
		case p.leader != b.id:
		case p.full:
			p.unwatchLocked()
		case p.offset != first.offset || p.id != first.id:
			p.unwatchLocked()
			b.touched[name] = struct{}{}
		default:
			p.asked = now
			chosen = append(chosen, p)
			if p.watcher == nil {
				b.unanswered[name] = struct{}{}
			}
		}
	}
	if first == nil {
		delete(b.asked, name)
		b.session.forget(name)
		return
	}
	b.asked[name] = chosen
	b.room = max(b.room, first.room)
	b.session.want(name, fetchPosition{
		topic: first.id, offset: first.offset, leaderEpoch: first.epoch,
		maxBytes: max(int32(min(int(f.cfg.PartitionBytes), max(smallestFetch, share/2, first.batch+first.batch/4))), first.room),
	})
}

// failed handles a failed request. The broker may be down, so the leaders of its partitions are looked up again.
func (b *brokerFetcher) failed(err error) {
	f := b.fetcher
	if f.ctx.Err() != nil {
		return
	}
	b.tries++
	b.session.restart()
	f.client.log.Debug().Err(err).Int32("broker", b.id).Msg("fetch failed, looking up the leaders again")
	if !f.client.sleep(f.ctx, backoff(b.tries)) {
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, cursors := range b.asked {
		for _, p := range cursors {
			p.leaveLocked(noLeader)
		}
	}
	f.refreshLocked()
}

// answered passes a response to the cursors.
func (b *brokerFetcher) answered(resp *kmsg.FetchResponse, sent time.Time) {
	f := b.fetcher
	b.tries = 0
	if resp.ThrottleMillis > 0 && len(resp.Topics) == 0 {
		return // a throttled response omits even changed partitions, so it tells us nothing
	}
	unpin(resp)
	retry := false
	var outOfRange []*Cursor
	f.mu.Lock()
	for i := range resp.Topics {
		rt := &resp.Topics[i]
		topic := f.client.metadata.name(rt.Topic, rt.TopicID)
		for j := range rt.Partitions {
			rp := &rt.Partitions[j]
			name := Partition{topic, rp.Partition}
			b.session.answered(name, rp, sent)
			b.touched[name] = struct{}{}
			delete(b.unanswered, name)
			for _, p := range b.asked[name] {
				p.unwatchLocked()
				switch {
				case p.removed:
				case rp.ErrorCode == 0:
					b.acceptLocked(p, rp, sent)
				case rp.ErrorCode == kerr.OffsetOutOfRange.Code:
					outOfRange = append(outOfRange, p)
					p.leaveLocked(movingOffset)
				case p.passesLocked(rp.ErrorCode):
					retry = true
					p.leaveLocked(noLeader)
					p.refusedLocked(rp.ErrorCode, sent)
				case rp.ErrorCode == kerr.CorruptMessage.Code:
					p.unreadableLocked(&UnreadableError{First: p.offset, Last: p.offset, Err: codeError(rp.ErrorCode)}, max(p.seen.readable, p.offset+1))
				default:
					p.failLocked(codeError(rp.ErrorCode))
				}
			}
		}
	}
	b.repeatAnswersLocked()
	b.answeredAt = sent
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

// repeatAnswersLocked gives new cursors the last known end offset of their partition. The broker reports an idle
// partition only once per session, so a cursor that was opened later would otherwise never hear about it.
func (b *brokerFetcher) repeatAnswersLocked() {
	unanswered := b.unanswered
	b.unanswered = make(map[Partition]struct{})
	for name := range unanswered {
		rp, sent := b.session.lastAnswer(name)
		for _, p := range b.asked[name] {
			if rp == nil {
				b.unanswered[name] = struct{}{}
			} else if p.watcher == nil && !p.removed {
				b.acceptLocked(p, rp, sent)
			}
		}
	}
}

// acceptLocked passes a successful response to a cursor.
func (b *brokerFetcher) acceptLocked(p *Cursor, rp *kmsg.FetchResponseTopicPartition, sent time.Time) {
	p.tries = 0
	p.refusedSince = time.Time{}
	p.refusalTold = false
	p.watcher = b
	b.fetcher.client.continuity.note(p.name, p.id, rp.HighWatermark)
	p.acceptLocked(rp, b.fetcher.cfg.ReadCommitted, sent)
}

// unpin copies the records of partitions that make up only a small part of a response. All partitions in a response
// share one block of memory. Without the copy, a slow reader would keep the whole block alive while being charged
// only for its own part.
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

// passesLocked reports whether a fetch error is worth retrying. Corruption is retried a few times, because a new
// leader may have an intact copy.
func (p *Cursor) passesLocked(code int16) bool {
	if code == kerr.CorruptMessage.Code || code == kerr.UnknownServerError.Code {
		p.tries++
		return p.tries <= 3
	}
	return passes(kerr.ErrorForCode(code))
}

// refusalPatience is how long a partition's fetches may keep failing before the error is reported. It is longer than
// a normal leader change.
const refusalPatience = 3 * time.Second

// refusedLocked records a retriable error, and reports it once if it persists.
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
	p.seen = sighting{readable: end, end: rp.HighWatermark, at: sent}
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
		d := &Fetched{HighWatermark: end, LogStart: rp.LogStartOffset, raw: raw, from: p.offset, next: next, size: len(raw)}
		if committed && len(rp.AbortedTransactions) > 0 {
			d.aborted = slices.Clone(rp.AbortedTransactions) // other cursors may share the response
			slices.SortFunc(d.aborted, byFirstOffset)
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

// wantMore raises the fetch size so that a truncated batch will fit next time. Only brokers older than Kafka 0.10.1
// truncate the first batch of a response.
func (p *Cursor) wantMore(cut []byte) error {
	if len(cut) > magicAt {
		p.room = max(p.room, int32(min(record.SizeOf(cut), maxDecompressBytes)))
	}
	return fmt.Errorf("%w: the broker sends only a part of it", record.ErrTruncated)
}

// maxDamaged is how many times a damaged batch is fetched before the error is passed to the reader.
const maxDamaged = 3

// damagedLocked handles a response that starts with a damaged batch. The damage may have happened in transit, so the
// batch is fetched again.
func (p *Cursor) damagedLocked(err error, raw []byte, end int64) {
	p.damaged++
	if p.damaged < maxDamaged {
		p.room = max(p.room, 2*p.fetcher.cfg.PartitionBytes) // so that the response includes the header of the next batch
		return
	}
	p.damaged = 0
	var unreadable *UnreadableError
	if !errors.As(err, &unreadable) {
		// Even the batch's length is corrupt. Unless we can find the next batch, we only know where the damage starts.
		unreadable = &UnreadableError{First: p.offset, Last: p.offset, Err: err}
		if found := record.Find(slices.Clone(raw)); found.Mended {
			unreadable.Last = found.Batch.LastOffset()
		} else if found.Batch != nil {
			unreadable.Last = found.Batch.BaseOffset() - 1
		}
	}
	p.unreadableLocked(unreadable, end)
}

// unreadableLocked reports a damaged range to the reader and moves the cursor past it.
func (p *Cursor) unreadableLocked(unreadable *UnreadableError, end int64) {
	if unreadable.First >= end { // the base offset is damaged, too
		unreadable.First = p.offset
	}
	unreadable.Topic = p.name.Topic
	unreadable.Partition = p.name.Partition
	unreadable.Last = max(unreadable.First, min(unreadable.Last, end-1))
	p.offset = unreadable.Last + 1
	p.deliverLocked(&Fetched{HighWatermark: end, next: p.offset, Err: unreadable})
}

// resetOffsets applies the [Reset] policy to partitions whose offset is out of range.
func (b *brokerFetcher) resetOffsets(partitions []*Cursor) {
	f := b.fetcher
	for _, p := range partitions {
		ctx, cancel := context.WithTimeout(f.ctx, f.client.cfg.RetryTimeout)
		starts, ends, err := f.client.Bounds(ctx, []Partition{p.name}, false)
		start, end := starts[p.name], ends[p.name]
		cancel()
		f.mu.Lock()
		p.leader = noLeader
		from, to := p.offset, p.offset
		switch {
		case f.ctx.Err() != nil:
		case err != nil:
			f.client.log.Warn().Err(err).Stringer("partition", p.name).Msg("fetch: cannot find an offset to continue at, trying again")
		case p.offset >= start && p.offset <= end && p.tries < 3:
			p.tries++ // the offset is valid, so the error came from a stale leader; retry
		case p.reset == ResetFail, p.reset == ResetForward && p.offset > end && p.id != [16]byte{}:
			p.failLocked(&OffsetError{Partition: p.name, Offset: p.offset, Start: start, End: end})
		default:
			to = p.resetTo(start, end)
			f.client.log.Warn().Stringer("partition", p.name).Int64("offset", from).Int64("new_offset", to).
				Msg("fetch: offset out of range, continuing at another offset")
			p.offset = to
			p.reported = -1
		}
		told := to != from && !p.removed && f.cfg.Moved != nil
		f.refreshLocked()
		f.mu.Unlock()
		if told {
			f.cfg.Moved(p.name, from, to)
		}
	}
}

// resetTo returns the offset to resume from, given that the log contains the range [start, end).
func (p *Cursor) resetTo(start, end int64) int64 {
	switch {
	case p.reset == ResetLatest:
		return end
	case p.reset == ResetNearest && p.offset > end && p.id != [16]byte{}: // without an ID, the topic may have been re-created
		return end
	}
	return start
}
