package client

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/health"
)

// Offset is a committed offset.
type Offset struct {
	// Offset is the offset of the next record to process.
	Offset int64
	// LeaderEpoch is the epoch of the last processed record, or -1.
	LeaderEpoch int32
	// Metadata is arbitrary text stored with the offset.
	Metadata string
}

// Commit commits offsets on behalf of this member. During a rebalance, it uses the old generation for as long as the
// group allows, and then waits for the new one. It returns [ErrFenced] if the member has been removed.
func (g *Group) Commit(ctx context.Context, offsets map[Partition]Offset) error {
	if len(offsets) == 0 {
		return nil
	}
	for p := g.client.endlessPatience(); ; {
		member, generation, err := g.current(ctx)
		if err != nil {
			return err
		}
		err = g.commitOnce(ctx, member, generation, offsets)
		if err == nil {
			return nil
		}
		if err := g.refused(ctx, &p, generation, err); err != nil {
			return fmt.Errorf("client: commit to group %q: %w", g.cfg.Group, err)
		}
	}
}

// refused handles a rejected commit. If the commit can be retried, it waits and returns nil. It returns [ErrFenced]
// if the member has been removed.
func (g *Group) refused(ctx context.Context, p *patience, generation int32, err error) error {
	switch {
	case errors.Is(err, kerr.RebalanceInProgress):
		g.awaitChange(ctx, generation) // the next generation accepts the commit
	case errors.Is(err, kerr.IllegalGeneration), errors.Is(err, kerr.GroupIDNotFound): // older versions return IllegalGeneration for both
		if !g.awaitChange(ctx, generation) && p.tries > 3 {
			return fmt.Errorf("%w: %w", ErrFenced, err)
		}
	case errors.Is(err, kerr.UnknownMemberID), errors.Is(err, kerr.FencedInstanceID):
		return fmt.Errorf("%w: %w", ErrFenced, err)
	default:
		return p.again(ctx, err)
	}
	return p.pause(ctx, err)
}

// current returns the member ID and generation to commit with. During a rebalance, this is still the old generation.
// That works because the member owns its partitions until it gives them up, and the group accepts the old
// generation's commits until all members have rejoined.
func (g *Group) current(ctx context.Context) (member string, generation int32, err error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	switch {
	case ctx.Err() != nil:
		return "", 0, fmt.Errorf("client: commit to group %q: %w", g.cfg.Group, ctx.Err())
	case g.generation < 0 || g.member == "":
		return "", 0, ErrFenced
	}
	return g.member, g.generation, nil
}

// awaitChange waits until the member has an assignment in the next generation, after the group has rejected a
// commit. It returns false if there is no rebalance to wait for.
func (g *Group) awaitChange(ctx context.Context, generation int32) bool {
	stop := broadcastAtEnd(ctx, g.changed)
	defer stop()
	g.mu.Lock()
	defer g.mu.Unlock()
	waited := !g.stable
	for !g.stable && g.ended == nil && g.generation >= 0 && ctx.Err() == nil {
		g.changed.Wait()
	}
	return waited || g.generation != generation
}

// broadcastAtEnd wakes the goroutines that wait for a condition when ctx ends, unless stop was called first.
func broadcastAtEnd(ctx context.Context, condition *sync.Cond) (stop func() bool) {
	return context.AfterFunc(ctx, func() {
		condition.L.Lock()
		defer condition.L.Unlock()
		condition.Broadcast()
	})
}

func (g *Group) commitOnce(ctx context.Context, member string, generation int32, offsets map[Partition]Offset) error {
	req := kmsg.NewPtrOffsetCommitRequest()
	req.Group = g.cfg.Group
	req.InstanceID = g.instance()
	req.MemberID = member
	req.Generation = generation
	for _, topic := range byTopic(maps.Keys(offsets)) {
		t := kmsg.NewOffsetCommitRequestTopic()
		t.Topic = topic.Topic
		var err error
		t.TopicID, err = g.client.idOf(ctx, t.Topic)
		if err != nil {
			return err
		}
		for _, partition := range topic.Partitions {
			o := offsets[Partition{t.Topic, partition}]
			p := kmsg.NewOffsetCommitRequestTopicPartition()
			p.Partition = partition
			p.Offset = o.Offset
			p.LeaderEpoch = o.LeaderEpoch
			p.Metadata = &o.Metadata
			t.Partitions = append(t.Partitions, p)
		}
		req.Topics = append(req.Topics, t)
	}
	resp, err := req.RequestWith(ctx, g.client.kgo)
	if err != nil {
		return g.client.closedOr(err)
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

// CommittedOffsets returns a group's committed offsets for the given partitions, or for all partitions if none are
// given. Partitions without a committed offset are omitted.
func (c *Client) CommittedOffsets(ctx context.Context, group string, partitions []Partition) (map[Partition]Offset, error) {
	return c.fetchOffsets(ctx, group, partitions, true)
}

// CommittedSoFar returns a group's committed offsets without waiting for open transactions that will update them. It
// is meant for observers, since a busy app almost always has a transaction open. A partition's owner must resume from
// [Client.CommittedOffsets] instead.
func (c *Client) CommittedSoFar(ctx context.Context, group string, partitions []Partition) (map[Partition]Offset, error) {
	return c.fetchOffsets(ctx, group, partitions, false)
}

// CommittedIn is like [Client.CommittedSoFar], but takes the topics' metadata from the caller, because looking it up
// costs far more than fetching a few offsets. It skips partitions of other topics, sends no request if none remain,
// and doesn't retry.
func (c *Client) CommittedIn(ctx context.Context, group string, topics map[string]*Topic, of []Partition) (map[Partition]Offset, error) {
	of = slices.DeleteFunc(slices.Clone(of), func(p Partition) bool { return topics[p.Topic] == nil })
	if len(of) == 0 {
		return nil, nil
	}
	resp, err := offsetsRequest(group, of, topics).RequestWith(ctx, c.kgo)
	if err != nil {
		return nil, fmt.Errorf("client: offsets of group %q: %w", group, c.closedOr(err))
	}
	return c.committed(resp)
}

// offsetsRequest returns a request for a group's offsets in the given partitions, or in all partitions if there are none.
// It takes the topic IDs from topics.
func offsetsRequest(group string, partitions []Partition, topics map[string]*Topic) *kmsg.OffsetFetchRequest {
	rg := kmsg.NewOffsetFetchRequestGroup()
	rg.Group = group
	for _, asked := range byTopic(slices.Values(partitions)) {
		t := kmsg.OffsetFetchRequestGroupTopic{Topic: asked.Topic, Partitions: asked.Partitions}
		if metadata := topics[t.Topic]; metadata != nil {
			t.TopicID = metadata.ID
		}
		rg.Topics = append(rg.Topics, t)
	}
	req := kmsg.NewPtrOffsetFetchRequest()
	req.Groups = append(req.Groups, rg)
	return req
}

func (c *Client) fetchOffsets(ctx context.Context, group string, partitions []Partition, stable bool) (offsets map[Partition]Offset, err error) {
	if err := c.patience().retry(ctx, func() error {
		offsets, err = c.committedOnce(ctx, group, partitions, stable)
		return known(c.closedOr(err))
	}); err != nil {
		return nil, fmt.Errorf("client: offsets of group %q: %w", group, err)
	}
	return offsets, nil
}

func (c *Client) committedOnce(ctx context.Context, group string, partitions []Partition, stable bool) (_ map[Partition]Offset, err error) {
	// Look up the topic IDs ourselves. If kgo's own lookup can't reach a broker, kgo sends the request without IDs, and
	// the coordinator replies that the topics don't exist.
	var topics map[string]*Topic
	if len(partitions) > 0 {
		topics, err = c.sharedTopics(ctx, byTopic(slices.Values(partitions)).Topics())
		if err != nil {
			return nil, err
		}
	}
	req := offsetsRequest(group, partitions, topics)
	req.RequireStable = stable
	if c.cfg.Inspect && !stable {
		health.AskForLastKnown(&req.Groups[0])
	}
	resp, err := req.RequestWith(ctx, c.kgo)
	if err != nil {
		return nil, err
	}
	return c.committed(resp)
}

func (c *Client) committed(resp *kmsg.OffsetFetchResponse) (map[Partition]Offset, error) {
	offsets := make(map[Partition]Offset)
	for i := range resp.Groups {
		rg := &resp.Groups[i]
		if err := codeError(rg.ErrorCode); err != nil {
			return nil, err
		}
		for j := range rg.Topics {
			rt := &rg.Topics[j]
			for _, rp := range rt.Partitions {
				if err := codeError(rp.ErrorCode); err != nil {
					return nil, err
				}
				if rp.Offset < 0 {
					continue
				}
				o := Offset{Offset: rp.Offset, LeaderEpoch: rp.LeaderEpoch, Metadata: textOf(rp.Metadata)}
				offsets[Partition{c.metadata.name(rt.Topic, rt.TopicID), rp.Partition}] = o
			}
		}
	}
	return offsets, nil
}
