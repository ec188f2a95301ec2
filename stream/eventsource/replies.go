package eventsource

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"

	"github.com/leatlog/leat/internal/engine/entityinfo"
	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/engine/worker"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/internal/replies"
	"github.com/leatlog/leat/topology"
)

// Every message reaches its entity through the commands topic, which gives the message its place and its time. The reply
// takes one of two paths. If the client has a stream from the key's owner, the owner sends the reply there as soon as
// the commit is durable. Otherwise the reply is part of the transaction, and the client reads it from the replies topic.
//
// Suppose that the owner commits a deposit, and crashes before it has sent the reply. No later owner will read that command
// again. So when a stream ends, each call that relied on it writes its message once more, with resentHeader.

// resentHeader marks the copy of a message that is already stored. The entity decides the copy only if it remembers
// that it didn't understand the original. So a single Send never counts twice, even if the original is forgotten by then.
const resentHeader = "leat.resent"

// errStreamEnded means that a message is stored, and that its reply may be lost.
var errStreamEnded = errors.New("the connection to the key's owner has ended")

// answer is a reply, and an offset in the events topic that comes after its events.
type answer struct {
	reply
	end int64
	err error
}

// call sends a message and waits for its reply.
func (c *connection) call(ctx context.Context, key string, m message) (answer, error) {
	var direct replies.Stream
	var headers []topology.Header
	if c.listens && m.Kind != kindDiscard { // a discard can't be repeated
		direct = c.owners.StreamFor(key)
		headers = append(headers, topology.Header{Key: worker.ListenerHeader, Value: []byte(direct.ID)})
	}
	a, sent, err := c.exchange(ctx, key, m, headers, direct.Ended)
	if errors.Is(err, errStreamEnded) {
		a, err = c.askAgain(ctx, key, m)
	}
	switch {
	case err == nil:
		return a, nil
	case sent && m.Kind == kindCommand:
		err = fmt.Errorf("%w: %w: send it again with the id %q", ErrUnknownOutcome, err, m.ID)
	case sent:
		err = fmt.Errorf("no answer: %w: check that the app runs", err)
	}
	return answer{}, fmt.Errorf("eventsource: %s, key %q: %w", c.def.name, key, err)
}

// askAgain asks through the topics for a reply that may be lost.
func (c *connection) askAgain(ctx context.Context, key string, m message) (answer, error) {
	a, _, err := c.exchange(ctx, key, m, []topology.Header{{Key: resentHeader}}, nil)
	if err == nil && a.Error != nil && a.Error.Code == codeUnknown {
		return a, fmt.Errorf("%w, and asking again has failed: %s", errStreamEnded, a.Error.Reason)
	}
	return a, err
}

// exchange writes a message once, and waits for its reply or for streamEnded. sent reports whether the message may be stored.
func (c *connection) exchange(
	ctx context.Context, key string, m message, more []topology.Header, streamEnded <-chan struct{},
) (a answer, sent bool, err error) {
	if c.err != nil {
		return a, false, c.err
	}
	call := c.prefix + strconv.FormatUint(c.calls.Add(1), 36)
	if m.Kind == kindCommand {
		call += positionSuffix
	}
	s, err := c.replies.subscribe(ctx, call)
	if err != nil {
		return a, false, err
	}
	defer s.cancel()
	headers := append([]topology.Header{{Key: worker.CallHeader, Value: []byte(call)}}, more...)
	if only := s.run.partitions; only != nil {
		headers = append(headers, topology.Header{Key: worker.PartitionHeader, Value: strconv.AppendInt(nil, int64(only[0]), 10)})
	}
	if err := c.writer.WriteRecords(ctx, &topology.Record[string, message]{Key: key, Value: m, Headers: headers}); err != nil {
		return a, errors.Is(err, stream.ErrUnacknowledged), err
	}
	a, err = s.next(ctx, streamEnded)
	if err != nil {
		return a, true, err
	}
	return a, true, a.err
}

// chooseReplyPartitions returns the partition in which the client wants its replies, followed by the fallback that
// [worker.PartitionHeader] requires. It returns nil if the client should read all partitions.
//
// All workers write to a client's partition, so one worker's open transaction delays the replies of the others. Users
// accept that by giving the replies topic more partitions than the commands topic.
func (c *connection) chooseReplyPartitions(ctx context.Context) ([]int32, error) {
	name := c.def.name + entityinfo.CommandsSuffix
	topics, err := c.kafka.Topics(ctx, name, c.replies.topic)
	if err != nil {
		return nil, err
	}
	commands, answers := topics[name], topics[c.replies.topic]
	if commands == nil || answers == nil || len(answers.Partitions) <= max(1, len(commands.Partitions)) {
		return nil, nil
	}
	return []int32{1 + rand.Int32N(int32(len(answers.Partitions)-1)), 0}, nil
}

// takeDirectReply passes a reply from an owner's stream to its call.
func (c *connection) takeDirectReply(r worker.Reply) {
	a := answer{end: r.End}
	a.err = json.Unmarshal(r.Value, &a.reply)
	c.replies.publish(r.Call, a)
}

// positionSuffix marks the ID of a call that wants a position.
const positionSuffix = "+"

// takeReplies passes replies from the topic to this client's calls.
//
// The task does not know at which offsets its events will be. But the cluster had them before the transaction ended, so they are below the
// high watermark when the reply becomes visible. One lookup serves all replies of a commit.
func (c *connection) takeReplies(records []plan.Record) {
	waiting := map[string]answer{}
	partitions := map[client.Partition]bool{}
	for i := range records {
		r := &records[i]
		if len(r.Headers) == 0 || !c.replies.has(r.Headers[0].Value) {
			continue
		}
		if owner, found := worker.FindHeader(r.Headers, worker.OwnerHeader); found && c.listens {
			c.owners.Learn(owner)
		}
		call := string(r.Headers[0].Value)
		var a answer
		a.err = json.Unmarshal(r.Value, &a.reply)
		if a.err != nil || a.Error != nil || call[len(call)-1:] != positionSuffix {
			c.replies.publish(call, a)
			continue
		}
		waiting[call] = a
		partitions[client.Partition{Topic: c.live.topic, Partition: a.Partition}] = true
	}
	for p := range partitions {
		c.running.Go(func() { // a partition without a leader must not delay the others
			ends, err := c.kafka.ListOffsets(c.ctx, []client.Partition{p}, client.LatestOffset, false)
			for call, a := range waiting {
				if a.Partition == p.Partition {
					a.end = ends[p]
					a.err = err
					c.replies.publish(call, a)
				}
			}
		})
	}
}
