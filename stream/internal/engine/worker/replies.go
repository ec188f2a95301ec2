package worker

import (
	"bytes"
	"encoding/json"
	"slices"
	"strconv"

	"github.com/leatlog/leat/internal/plan"
)

// This file routes replies to the callers that wait for them. See [plan.SubTopology.RepliesAbout].
//
// An operator writes every reply to a topic. If the caller has a connection to this process, the worker takes the
// reply out of the transaction, and sends it over that connection after the commit. Two invariants hold:
//
//   - A reply is sent only after its transaction has committed, so a fenced worker confirms nothing.
//   - If a reply was taken and won't be sent, its connection is cut. The transaction may have committed after all, in
//     which case nobody will process the command again, and the caller has to ask.

// Owner tells a caller where to listen for a partition's replies. It is sent as JSON in [plan.HeaderOwner].
type Owner struct {
	Port
	// Partition is the task's partition, and Partitions is the sub-topology's number of tasks.
	Partition  int32 `json:"partition"`
	Partitions int32 `json:"partitions"`
}

// Port is where a process accepts listeners.
type Port struct {
	Address string `json:"address"`
	// Secured reports whether listeners need credentials.
	Secured bool `json:"secured,omitempty"`
}

// Listeners are the callers that are connected to a process.
type Listeners interface {
	Port() Port
	Find(id string) (Listener, bool)
}

// Listener is a caller's connection. Its methods don't block.
type Listener interface {
	// Send sends a committed reply. If it can't, it closes the connection.
	Send(Reply)
	// Cut ends the connection, which tells the caller that replies may be lost.
	Cut()
}

// Reply is a committed reply.
type Reply struct {
	Call  string          `json:"call"`
	Value json.RawMessage `json:"value"`
	// End is the offset after the task's committed events.
	End int64 `json:"end"`
}

// maxHeldBytes limits the replies that a task holds for listeners. Further replies go to the topic.
const maxHeldBytes = 4 << 20

// heldReplies buffers a task's replies until the commit.
type heldReplies struct {
	list  []heldReply
	bytes int
}

type heldReply struct {
	Reply
	to Listener
	// store is the index of the store whose end becomes Reply.End.
	store int
}

// sendReplies sends the held replies. Call it directly after a commit.
func (t *Task) sendReplies() {
	for _, r := range t.held.list {
		r.End = t.Stores[r.store].End()
		r.to.Send(r.Reply)
	}
	t.held = heldReplies{}
}

// abandonReplies drops the replies of a transaction that isn't known to be committed.
func (t *Task) abandonReplies() {
	for _, r := range t.held.list {
		r.to.Cut()
	}
	t.held = heldReplies{}
}

// replyOutput routes each reply to the listener or partition named in its headers.
type replyOutput struct {
	Output
	task  *Task
	store int
}

// Append implements task.Output.
func (o replyOutput) Append(partition int32, timestamp int64, key, value []byte, headers []plan.Header) error {
	listeners := o.task.worker.cfg.Listeners
	if id, listens := plan.FindHeader(headers, plan.HeaderListener); listens && listeners != nil {
		if to, found := listeners.Find(string(id)); found && o.task.held.bytes < maxHeldBytes {
			o.hold(to, value, headers)
			return nil
		}
		owner, err := json.Marshal(Owner{Port: listeners.Port(), Partition: o.task.ID.Partition, Partitions: o.task.Operators.Tasks()})
		if err != nil {
			return err
		}
		headers = append(slices.Clip(headers), plan.Header{Key: plan.HeaderOwner, Value: owner})
	}
	if wanted, chooses := plan.FindHeader(headers, plan.HeaderReplyPartition); chooses {
		partition = o.partitionFor(wanted)
	}
	return o.Output.Append(partition, timestamp, key, value, headers)
}

func (o replyOutput) hold(to Listener, value []byte, headers []plan.Header) {
	call, _ := plan.FindHeader(headers, plan.HeaderCall)
	held := &o.task.held
	held.list = append(held.list, heldReply{Reply: Reply{Call: string(call), Value: bytes.Clone(value)}, to: to, store: o.store})
	held.bytes += len(call) + len(value)
}

// partitionFor returns the partition that a caller wants. If the producer doesn't know that partition, as happens for
// a few seconds after the topic has grown, the result is partition 0.
func (o replyOutput) partitionFor(wanted []byte) int32 {
	n, err := strconv.ParseUint(string(wanted), 10, 31)
	if err != nil || int32(n) >= o.Partitions() {
		return 0
	}
	return int32(n)
}
