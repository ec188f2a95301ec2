package client

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// concurrentWait is the wait before a batch is resent if the coordinator is still ending the previous transaction. Its
// markers take a few milliseconds.
const concurrentWait = 5 * time.Millisecond

// transaction is the state of a producer's open transaction. Producer.mu protects it.
type transaction struct {
	begun  bool // records or offsets were sent
	groups bool // the group was added to the transaction (protocol version 1 only)
}

// InTransaction reports whether records were appended or offsets were sent since the last transaction ended.
func (p *Producer) InTransaction() bool {
	if p.cfg.TransactionalID == "" {
		return false
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.txn.begun || len(p.open) > 0 || len(p.queued) > 0
}

// SendOffsets adds a group's offsets to the transaction, so that they commit with it. It returns [ErrFenced] if g is
// no longer a member (KIP-447), and [ErrProducerFailed] if the transaction can't continue. It may run concurrently
// with Flush.
func (p *Producer) SendOffsets(ctx context.Context, g *Group, offsets map[Partition]Offset) error {
	if len(offsets) == 0 {
		return nil
	}
	for patience := p.client.endlessPatience(); ; {
		member, generation, err := g.current(ctx)
		if err != nil {
			return err
		}
		err = p.sendOffsetsOnce(ctx, committer{g.cfg.Group, member, g.instance(), generation}, offsets)
		if err == nil {
			return nil
		}
		err = g.refused(ctx, &patience, generation, err)
		switch {
		case err == nil:
		case errors.Is(err, ErrFenced):
			return err
		case ctx.Err() != nil:
			return fmt.Errorf("%w: offsets of group %q: %w", ErrProducerFailed, g.cfg.Group, err)
		default:
			return p.broken(fmt.Errorf("%w: offsets of group %q: %w", ErrProducerFailed, g.cfg.Group, err))
		}
	}
}

// SetOffsets is like [Producer.SendOffsets] for a producer that isn't a member of the group. Only its transactional ID
// fences it. An offset of -1 reads as if none had been committed.
func (p *Producer) SetOffsets(ctx context.Context, group string, offsets map[Partition]Offset) error {
	if err := checkGroup(ctx, group); err != nil {
		return err
	}
	err := p.client.patience().retry(ctx, func() error {
		return p.sendOffsetsOnce(ctx, committer{group: group, generation: -1}, offsets)
	})
	if err != nil {
		return p.broken(fmt.Errorf("%w: offsets of group %q: %w", ErrProducerFailed, group, err))
	}
	return nil
}

// committer says in whose name offsets are committed.
type committer struct {
	group, member string
	instance      *string
	generation    int32
}

func (p *Producer) sendOffsetsOnce(ctx context.Context, by committer, offsets map[Partition]Offset) error {
	p.mu.Lock()
	if p.err != nil {
		defer p.mu.Unlock()
		return p.err
	}
	p.txn.begun = true
	id := p.id
	epoch := p.epoch
	addGroup := p.version < 2 && !p.txn.groups
	p.mu.Unlock()
	if addGroup {
		add := kmsg.NewPtrAddOffsetsToTxnRequest()
		add.TransactionalID = p.cfg.TransactionalID
		add.ProducerID = id
		add.ProducerEpoch = epoch
		add.Group = by.group
		if _, err := p.client.call(ctx, p.kgo, add); err != nil {
			return err
		}
		p.mu.Lock()
		p.txn.groups = true
		p.mu.Unlock()
	}
	req := kmsg.NewPtrTxnOffsetCommitRequest()
	req.TransactionalID = p.cfg.TransactionalID
	req.ProducerID = id
	req.ProducerEpoch = epoch
	req.Group = by.group
	req.MemberID = by.member
	req.Generation = by.generation
	req.InstanceID = by.instance
	for _, topic := range byTopic(maps.Keys(offsets)) {
		t := kmsg.NewTxnOffsetCommitRequestTopic()
		t.Topic = topic.Topic
		var err error
		t.TopicID, err = p.client.idOf(ctx, t.Topic)
		if err != nil {
			return err
		}
		for _, partition := range topic.Partitions {
			o := offsets[Partition{t.Topic, partition}]
			rp := kmsg.NewTxnOffsetCommitRequestTopicPartition()
			rp.Partition = partition
			rp.Offset = o.Offset
			rp.LeaderEpoch = o.LeaderEpoch
			rp.Metadata = &o.Metadata
			t.Partitions = append(t.Partitions, rp)
		}
		req.Topics = append(req.Topics, t)
	}
	resp, err := req.RequestWith(ctx, p.kgo)
	if err != nil {
		return p.client.closedOr(err)
	}
	for i := range resp.Topics {
		for j := range resp.Topics[i].Partitions {
			if err := codeError(resp.Topics[i].Partitions[j].ErrorCode); err != nil {
				return err
			}
		}
	}
	return nil
}

// EndTransaction commits or aborts the open transaction, if there is one. Call Flush before committing. After an
// error, the producer has failed and the outcome is unknown. Check the group's committed offsets to find out whether
// the transaction committed.
func (p *Producer) EndTransaction(ctx context.Context, commit bool) error {
	p.mu.Lock()
	if p.err != nil && commit {
		defer p.mu.Unlock()
		return p.err
	}
	if !p.txn.begun {
		p.mu.Unlock()
		return nil
	}
	id := p.id
	epoch := p.epoch
	p.mu.Unlock()
	req := kmsg.NewPtrEndTxnRequest()
	req.TransactionalID = p.cfg.TransactionalID
	req.ProducerID = id
	req.ProducerEpoch = epoch
	req.Commit = commit
	resp, err := p.client.endlessPatience().get(ctx, func() (*kmsg.EndTxnResponse, error) { return p.client.call(ctx, p.kgo, req) })
	if err != nil {
		return p.broken(fmt.Errorf("%w: end of the transaction: %w", ErrProducerFailed, err))
	}
	p.ended(resp)
	return nil
}

// ended resets the producer for the next transaction. Protocol version 2 bumps the epoch after every transaction, so
// that stray batches from the previous one are rejected. Sequence numbers then restart at 0.
func (p *Producer) ended(resp *kmsg.EndTxnResponse) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.txn = transaction{}
	renew := p.version >= 2 && resp.ProducerID >= 0
	if renew {
		p.id = resp.ProducerID
		p.epoch = resp.ProducerEpoch
	}
	for _, t := range p.topics {
		for _, pp := range t.partitions {
			pp.added = false
			if renew {
				pp.sequence = 0
				pp.numbering.origin = 0
			}
		}
	}
}

// broken fails the producer and returns err.
func (p *Producer) broken(err error) error {
	p.fail(err)
	return err
}

// addPartitions adds partitions to the transaction, which protocol version 1 requires before writing to them.
func (p *Producer) addPartitions(partitions []*producerPartition) error {
	p.mu.Lock()
	missing := map[Partition]*producerPartition{}
	for _, pp := range partitions {
		if pp.sent && !pp.added {
			missing[Partition{pp.topic.name, pp.partition}] = pp
		}
	}
	id := p.id
	epoch := p.epoch
	p.mu.Unlock()
	if len(missing) == 0 {
		return nil
	}
	req := kmsg.NewPtrAddPartitionsToTxnRequest()
	req.TransactionalID = p.cfg.TransactionalID
	req.ProducerID = id
	req.ProducerEpoch = epoch
	for _, topic := range byTopic(maps.Keys(missing)) {
		t := kmsg.NewAddPartitionsToTxnRequestTopic()
		t.Topic = topic.Topic
		t.Partitions = topic.Partitions
		req.Topics = append(req.Topics, t)
	}
	if err := p.client.endlessPatience().retry(p.ctx, func() error { return p.addOnce(req) }); err != nil {
		return fmt.Errorf("%w: add partitions to the transaction: %w", ErrProducerFailed, err)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, pp := range missing {
		pp.added = true
	}
	return nil
}

func (p *Producer) addOnce(req *kmsg.AddPartitionsToTxnRequest) error {
	resp, err := p.client.call(p.ctx, p.kgo, req)
	if err != nil {
		return err
	}
	for i := range resp.Topics {
		for j := range resp.Topics[i].Partitions {
			err := kerr.ErrorForCode(resp.Topics[i].Partitions[j].ErrorCode)
			if err != nil && !errors.Is(err, kerr.OperationNotAttempted) {
				return err
			}
		}
	}
	return nil
}
