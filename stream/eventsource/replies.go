package eventsource

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/entityinfo"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/internal/engine/worker"
	"github.com/leatlog/leat/stream/internal/entity/catalog"
	"github.com/leatlog/leat/stream/internal/entity/replies"
	"github.com/leatlog/leat/topology"
)

// Every message reaches its entity through the commands topic, which orders and timestamps it. The reply takes one of
// two paths. If the client has a direct stream from the key's owner, the owner sends the reply on that stream once
// the commit is durable. Otherwise the reply is part of the transaction, and the client reads it from the replies
// topic.
//
// Direct replies can be lost. Suppose that the owner commits a deposit and crashes before replying. No later owner
// will read that command again. So when a stream ends or a reply is overdue, the client resends the message with
// resentHeader.

// resentHeader marks a message that was resent because its reply was lost. The entity runs the handler for such a
// copy only if it remembers temporarily refusing the original. A single Send therefore never takes effect twice, even
// if the original's outcome has expired.
const resentHeader = "leat.resent"

// errReplyLost means that a message is stored, and that its reply may be lost.
var errReplyLost = errors.New("no reply has come from the key's owner")

// answer is a reply, and an offset in the events topic that comes after its events.
type answer struct {
	reply
	end int64
	err error
}

// isFinal reports whether the answer stands even if the message has been resent. Other answers, including codeFailed,
// may be temporary refusals, in which case the resent copy can still succeed.
func (a answer) isFinal() bool {
	return a.Error == nil || a.Error.Code == codeRejected || a.Error.Code == codeConflict || a.Error.Code == codeReused
}

// call sends a message and waits for its reply. Set decided if the message's ID is known to have an outcome.
func (c *connection) call(ctx context.Context, key string, m message, decided bool) (answer, error) {
	ctx, stop := c.untilLost(ctx)
	defer stop()
	var direct replies.Stream
	var headers []topology.Header
	if decided {
		headers = append(headers, topology.Header{Key: resentHeader})
	} else if c.listens && m.Kind != kindDiscard { // a discard can't be resent, so it mustn't risk a lost direct reply
		direct = c.owners.StreamFor(key)
		headers = append(headers, topology.Header{Key: plan.HeaderListener, Value: []byte(direct.ID)})
	}
	original := &exchange{conn: c, key: key, message: m}
	defer original.close()
	a, err := original.run(ctx, headers, direct.Ended)
	if errors.Is(err, errReplyLost) {
		a, err = original.askAgain(ctx)
	}
	isLost := err != nil && errors.Is(context.Cause(ctx), catalog.ErrLost)
	if isLost {
		err = context.Cause(ctx)
	}
	switch sent := original.sent || decided; {
	case err == nil:
		return a, nil
	case sent && m.Kind == kindCommand:
		err = fmt.Errorf("%w: %w: send it again with the id %q", ErrUnknownOutcome, err, m.ID)
	case sent && !isLost:
		err = fmt.Errorf("no answer: %w: check that the app is running", err)
	}
	return answer{}, fmt.Errorf("eventsource: %s, key %q: %w", c.def.name, key, err)
}

// exchange is a single attempt to send a message and receive the reply. It listens for the reply until it is closed.
type exchange struct {
	conn    *connection
	key     string
	message message

	replies *subscription[answer] // nil until run has subscribed
	// sent is set if the message may have reached the topic.
	sent bool
}

// run writes the message, and waits for its reply or for streamEnded.
func (x *exchange) run(ctx context.Context, more []topology.Header, streamEnded <-chan struct{}) (answer, error) {
	c := x.conn
	if c.err != nil {
		return answer{}, c.err
	}
	call, err := c.newCallID(x.key, x.message)
	if err != nil {
		return answer{}, err
	}
	x.replies, err = c.replies.subscribe(ctx, call)
	if err != nil {
		return answer{}, err
	}
	headers := append([]topology.Header{{Key: plan.HeaderCall, Value: []byte(call)}}, more...)
	if only := x.replies.run.partitions; only != nil {
		headers = append(headers, topology.Header{Key: plan.HeaderReplyPartition, Value: strconv.AppendInt(nil, int64(only[0]), 10)})
	}
	err = c.writer.WriteRecords(ctx, &topology.Record[string, message]{Key: x.key, Value: x.message, Headers: headers})
	x.sent = err == nil || errors.Is(err, stream.ErrUnacknowledged)
	if err != nil {
		return answer{}, err
	}
	if streamEnded == nil {
		return x.wait(ctx, nil)
	}
	return x.waitForDirectReply(ctx, streamEnded)
}

// directReplyTimeout is how long a call waits for a direct reply before resending. An owner that is disconnected from
// the cluster during a commit never learns the result, so it neither replies nor closes the stream.
const directReplyTimeout = 10 * time.Second

func (x *exchange) waitForDirectReply(ctx context.Context, streamEnded <-chan struct{}) (answer, error) {
	limited, cancel := context.WithTimeoutCause(ctx, directReplyTimeout, errReplyLost)
	defer cancel()
	a, err := x.wait(limited, streamEnded)
	if err != nil && errors.Is(context.Cause(limited), errReplyLost) {
		return a, errReplyLost
	}
	return a, err
}

func (x *exchange) wait(ctx context.Context, streamEnded <-chan struct{}) (answer, error) {
	a, err := x.replies.next(ctx, streamEnded)
	return a, cmp.Or(err, a.err)
}

func (x *exchange) close() {
	if x.replies != nil {
		x.replies.cancel()
	}
}

// lateReplyTimeout is how long a call still waits for the original's reply after its copy has failed.
const lateReplyTimeout = 10 * time.Second

// askAgain writes a copy of the message, because the reply may be lost. If the task has moved, though, the new owner will
// answer the original through the topic. So askAgain waits for both replies.
func (x *exchange) askAgain(ctx context.Context) (answer, error) {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	late := make(chan answer, 1)
	go func() {
		defer close(late)
		if a, err := x.wait(ctx, nil); err == nil {
			late <- a
			if a.isFinal() {
				stop()
			}
		}
	}()

	again := &exchange{conn: x.conn, key: x.key, message: x.message}
	defer again.close()
	a, err := again.run(ctx, []topology.Header{{Key: resentHeader}}, nil)
	if err == nil {
		stop()
	}
	timeout := time.AfterFunc(lateReplyTimeout, stop)
	defer timeout.Stop()
	if original, arrived := <-late; arrived && (original.isFinal() || !again.sent) {
		return original, nil
	}
	return a, err
}

// chooseReplyPartitions returns the partition in which the client wants its replies, followed by the fallback
// partition (see [plan.HeaderReplyPartition]). It returns nil if the client should read all partitions.
//
// With its own partition, a client needn't read every other client's replies. But all workers then write to that
// partition, so one worker's open transaction delays the other workers' replies. The feature is therefore opt-in: it
// applies only if the replies topic has more partitions than the commands topic.
func (c *connection) chooseReplyPartitions(ctx context.Context) ([]int32, error) {
	name := entityinfo.Commands.Of(c.def.name)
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

// positionSuffix is appended to a call ID if the caller needs [Reply.Position].
const positionSuffix = "+"

// takeReplies delivers replies from the topic to this client's waiting calls, and determines their positions.
//
// A task doesn't know its events' offsets when it writes a reply. But the events were replicated before the
// transaction committed, so once the reply is visible, the events partition's high watermark is a safe position. One
// lookup serves all replies from a commit.
func (c *connection) takeReplies(records []plan.Record) {
	waiting := map[string]answer{}
	partitions := map[client.Partition]bool{}
	for i := range records {
		r := &records[i]
		id, _ := plan.FindHeader(r.Headers, plan.HeaderCall)
		if !c.replies.has(id) {
			continue
		}
		if owner, found := plan.FindHeader(r.Headers, plan.HeaderOwner); found && c.listens {
			c.owners.Learn(owner)
		}
		call := string(id)
		var a answer
		a.err = json.Unmarshal(r.Value, &a.reply)
		if a.err != nil || a.Error != nil || !strings.HasSuffix(call, positionSuffix) {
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
