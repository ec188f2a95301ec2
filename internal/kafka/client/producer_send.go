package client

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// dispatchLocked sends a request to each broker that has none in flight. The request carries the first queued batch
// of each partition that the broker leads.
func (p *Producer) dispatchLocked() {
	holdsBack := p.late && !p.flushing && p.bytes <= p.cfg.BufferBytes
	if p.err != nil || holdsBack {
		return
	}
	var byBroker map[int32][]*producerPartition
	for pp := range p.queued {
		switch {
		case pp.sent || pp.paused || len(pp.queue) == 0:
		case pp.leader < 0:
			p.refreshLocked()
		case !p.inFlight[pp.leader]:
			if byBroker == nil {
				byBroker = make(map[int32][]*producerPartition, 1)
			}
			byBroker[pp.leader] = append(byBroker[pp.leader], pp)
		}
	}
	for broker, partitions := range byBroker {
		req := p.requestLocked(partitions)
		p.inFlight[broker] = true
		p.wait.Go(func() { p.send(broker, req, partitions) })
	}
}

// maxRequestBytes keeps produce requests well below the brokers' 100 MB limit.
const maxRequestBytes = 16 << 20

// requestLocked builds a request from each partition's first queued batch.
func (p *Producer) requestLocked(partitions []*producerPartition) *kmsg.ProduceRequest {
	req := kmsg.NewPtrProduceRequest()
	req.Acks = -1
	req.TimeoutMillis = 30_000
	if p.cfg.TransactionalID != "" {
		req.TransactionID = &p.cfg.TransactionalID
		p.txn.begun = true
	}
	index := make(map[*ProducerTopic]int, 4)
	bytes := 0
	for _, pp := range partitions {
		if bytes > maxRequestBytes {
			break // the request is full, so leave the rest for the next one
		}
		i, ok := index[pp.topic]
		if !ok {
			i = len(req.Topics)
			index[pp.topic] = i
			t := kmsg.NewProduceRequestTopic()
			t.Topic = pp.topic.name
			t.TopicID = pp.id
			req.Topics = append(req.Topics, t)
		}
		rp := kmsg.NewProduceRequestTopicPartition()
		rp.Partition = pp.partition
		rp.Records = pp.numbering.encode(pp.queue[0])
		req.Topics[i].Partitions = append(req.Topics[i].Partitions, rp)
		pp.sent = true
		bytes += len(rp.Records)
	}
	return req
}

func (p *Producer) send(broker int32, req *kmsg.ProduceRequest, partitions []*producerPartition) {
	if p.version == 1 {
		if err := p.addPartitions(partitions); err != nil {
			p.fail(err)
			return
		}
	}
	resp, err := req.RequestWith(p.ctx, kgoOf(p.kgo).Broker(int(broker)))
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.inFlight, broker)
	if err != nil {
		// The connection may still be reading the request, so its buffers must not be reused.
		p.lostLocked(partitions, p.client.closedOr(err))
	} else {
		p.answeredLocked(partitions, resp)
	}
	p.dispatchLocked()
	p.changed.Broadcast()
}

// lostLocked handles a request without a response. It sends the batches again with the same sequence numbers,
// possibly to new leaders.
func (p *Producer) lostLocked(partitions []*producerPartition, err error) {
	if errors.Is(err, ErrClosed) || p.ctx.Err() != nil {
		p.failLocked(ErrClosed)
		return
	}
	p.client.log.Debug().Err(err).Msg("produce: request failed, trying again")
	for _, pp := range partitions {
		if pp.sent {
			pp.queue[0].bytes = slices.Clone(pp.queue[0].bytes)
			p.retryLocked(pp, err)
		}
	}
}

// retryLocked sends the first batch of a partition again once the leader is known.
func (p *Producer) retryLocked(pp *producerPartition, err error) {
	pp.queue[0].retried = pp.queue[0].retried || pp.sent
	pp.sent = false
	pp.leader = -1
	if waited := time.Since(pp.queue[0].since); waited > p.cfg.DeliveryTimeout {
		p.failLocked(fmt.Errorf("%w: %w: a batch for %s-%d was not acknowledged within %v: %w", ErrProducerFailed, ErrTimedOut,
			pp.topic.name, pp.partition, p.cfg.DeliveryTimeout, err))
	}
}

func (p *Producer) answeredLocked(partitions []*producerPartition, resp *kmsg.ProduceResponse) {
	answers := make(map[Partition]*kmsg.ProduceResponseTopicPartition, len(partitions))
	for i := range resp.Topics {
		rt := &resp.Topics[i]
		name := p.client.metadata.name(rt.Topic, rt.TopicID)
		for j := range rt.Partitions {
			answers[Partition{name, rt.Partitions[j].Partition}] = &rt.Partitions[j]
		}
	}
	for _, pp := range partitions {
		if !pp.sent {
			continue // this partition didn't fit in the request, so it has no response
		}
		rp, ok := answers[Partition{pp.topic.name, pp.partition}]
		if !ok {
			p.retryLocked(pp, errors.New("the response does not contain the partition"))
			continue
		}
		p.answerLocked(pp, rp)
	}
}

// answerLocked handles the response for one batch.
func (p *Producer) answerLocked(pp *producerPartition, rp *kmsg.ProduceResponseTopicPartition) {
	err := kerr.ErrorForCode(rp.ErrorCode)
	batch := pp.queue[0]
	switch {
	case err == nil && p.missedPinnedTopic(pp, rp.BaseOffset):
		p.failLocked(fmt.Errorf("%w: %s: %w", ErrProducerFailed, pp.topic.name, ErrTopicRecreated))
	case err == nil, errors.Is(err, kerr.DuplicateSequenceNumber):
		if rp.BaseOffset >= 0 {
			pp.next = rp.BaseOffset + int64(batch.records)
			p.client.continuity.note(Partition{pp.topic.name, pp.partition}, pp.id, pp.next)
		}
		pp.sent = false
		pp.numbering.topicID = pp.id
		p.acked += int64(batch.records)
		pp.queue[0] = producerBatch{}
		pp.queue = pp.queue[1:]
		p.bytes -= batch.memory
		recycleBuffer(batch.bytes)
		if len(pp.queue) == 0 {
			pp.queue = nil
			delete(p.queued, pp)
		}
	case errors.Is(err, kerr.ConcurrentTransactions):
		p.pauseLocked(pp)
	case errors.Is(err, kerr.OutOfOrderSequenceNumber) && pp.wasRecreated():
		pp.numbering = numbering{topicID: pp.id, origin: batch.sequence}
		p.retryLocked(pp, err)
	case passes(err):
		p.client.log.Debug().Err(err).Str("topic", pp.topic.name).Int32("partition", pp.partition).Msg("produce: trying again")
		p.retryLocked(pp, messageError(rp.ErrorCode, rp.ErrorMessage))
	case refuses(err) && pp.alone && !batch.retried: // after a retry, the sequence number may already be used
		p.refusedLocked(pp, messageError(rp.ErrorCode, rp.ErrorMessage))
	case refuses(err):
		p.failLocked(&RefusedError{pp.topic.name, pp.partition, messageError(rp.ErrorCode, rp.ErrorMessage)})
	default:
		p.failLocked(fmt.Errorf("%w: %s-%d: %w", ErrProducerFailed, pp.topic.name, pp.partition, messageError(rp.ErrorCode, rp.ErrorMessage)))
	}
}

// pauseLocked sends the first batch of a partition again after a moment, because the previous transaction is
// still ending.
func (p *Producer) pauseLocked(pp *producerPartition) {
	pp.sent = false
	pp.paused = true
	if waited := time.Since(pp.queue[0].since); waited > p.cfg.DeliveryTimeout {
		p.failLocked(fmt.Errorf("%w: %w: the previous transaction did not end within %v", ErrProducerFailed, ErrTimedOut, p.cfg.DeliveryTimeout))
		return
	}
	time.AfterFunc(concurrentWait, func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		pp.paused = false
		if p.ctx.Err() == nil {
			p.dispatchLocked()
		}
	})
}

// refreshLocked starts a background lookup for partitions with no known leader.
func (p *Producer) refreshLocked() {
	if p.refreshing {
		return
	}
	p.refreshing = true
	p.wait.Go(p.refresh)
}

func (p *Producer) refresh() {
	for try := 1; ; try++ {
		if !p.client.sleep(p.ctx, backoff(try)) {
			p.fail(ErrClosed) // if only the client was closed, nothing else would end a Flush
			return
		}
		p.mu.Lock()
		names := p.leaderlessLocked()
		if len(names) == 0 || p.err != nil {
			p.refreshing = false
			p.mu.Unlock()
			return
		}
		p.mu.Unlock()
		topics, err := p.client.topics(p.ctx, false, names)
		if err != nil {
			p.client.log.Debug().Err(err).Strs("topics", names).Msg("produce: cannot look up leaders, trying again")
		}
		p.mu.Lock()
		p.setLeadersLocked(topics)
		p.dispatchLocked()
		p.mu.Unlock()
	}
}

func (p *Producer) leaderlessLocked() []string {
	var names []string
	for pp := range p.queued {
		if pp.leader < 0 && !pp.sent {
			names = append(names, pp.topic.name)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// setLeadersLocked updates the leaders of queued partitions. It fails the producer if a batch has waited too long for
// a leader.
func (p *Producer) setLeadersLocked(topics map[string]*Topic) {
	for pp := range p.queued {
		if pp.leader >= 0 || pp.sent {
			continue
		}
		if t := topics[pp.topic.name]; t.Has(pp.partition) && t.Partitions[pp.partition].Leader >= 0 {
			pp.id = t.ID
			pp.leader = t.Partitions[pp.partition].Leader
			continue
		}
		p.retryLocked(pp, fmt.Errorf("%w, or has no leader", ErrUnknownTopic))
	}
}
