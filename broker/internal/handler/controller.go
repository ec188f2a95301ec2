package handler

import (
	"context"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/kafka/wire"
)

// Controller is the active controller of the cluster. With [Dependencies.Nodes] it is the
// controller of this node.
type Controller interface {
	// Decide answers a request. The request must have the meaning of the highest version of its
	// API, and Decide may change its version. Decide returns at once. It calls done exactly once,
	// on any goroutine, when the changes are committed or refused. done must not block. The
	// response may have another version. The image of this node may not contain the changes yet.
	Decide(request kmsg.Request, done func(response kmsg.Response))
}

// forward serves the APIs that the controller answers.
func forward(h *Handler, _ context.Context, request *wire.Request, respond wire.Responder) {
	h.decideFor(request, wire.Latest(request.Body), func(response kmsg.Response) {
		respond(wire.Response{Body: wire.AnswerAt(request.Body, response)})
	})
}

// decide is forward for APIs with a timeout.
func decide(h *Handler, ctx context.Context, request *wire.Request, respond wire.Responder) {
	finish := h.deadline(request.Body.(kmsg.TimeoutRequest).Timeout(), func() { refuse(request, kerr.RequestTimedOut, respond) })
	forward(h, ctx, request, func(response wire.Response) {
		if finish() {
			respond(response)
		}
	})
}

// deleteTopics is decide if delete.topic.enable is true.
func deleteTopics(h *Handler, ctx context.Context, request *wire.Request, respond wire.Responder) {
	switch {
	case h.Config.DeleteTopics:
		decide(h, ctx, request, respond)
	case request.Body.GetVersion() < 3:
		refuse(request, kerr.InvalidRequest, respond)
	default:
		refuse(request, kerr.TopicDeletionDisabled, respond)
	}
}

func refuse(request *wire.Request, err *kerr.Error, respond wire.Responder) {
	respond(wire.Response{Body: wire.AnswerAt(request.Body, wire.Refuse(wire.Latest(request.Body), err))})
}

// deadline calls expired after a time, unless finish is called earlier. finish reports whether it
// was.
func (h *Handler) deadline(timeoutMillis int32, expired func()) (finish func() bool) {
	var over atomic.Bool
	at := h.Now().Add(time.Duration(max(timeoutMillis, 0)) * time.Millisecond)
	cancel := h.Partitions.Schedule(at, func() {
		if over.CompareAndSwap(false, true) {
			expired()
		}
	})
	return func() bool {
		cancel()
		return over.CompareAndSwap(false, true)
	}
}

// creating is the set of topics that are being created because clients asked for them. The
// controller gets only one request for each, although clients ask repeatedly.
type creating struct {
	mu    sync.Mutex
	names map[string]bool
}

const maxCreating = 1000

// begin returns the names that were not in the set, and adds them.
func (c *creating) begin(names []string) []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.names == nil {
		c.names = map[string]bool{}
	}
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool {
		if c.names[name] || len(c.names) >= maxCreating {
			return true
		}
		c.names[name] = true
		return false
	})
}

func (c *creating) end(names []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, name := range names {
		delete(c.names, name)
	}
}

// createMissing starts to create topics that clients asked for, and returns at once. The clients
// ask again.
func (h *Handler) createMissing(cause *wire.Request, names []string) {
	names = h.creating.begin(names)
	if account, ok := h.Quotas.Account(metadata.MutationQuota, cause.Conn.Principal, cause.ClientID); ok {
		allowed := 0
		for ; allowed < len(names) && account.Delay() == 0; allowed++ {
			account.Use(int(h.Config.DefaultPartitions))
		}
		h.creating.end(names[allowed:])
		names = names[:allowed]
	}
	if len(names) == 0 {
		return
	}
	h.createDefault(cause, names, func(results []kmsg.CreateTopicsResponseTopic) {
		h.creating.end(names)
		for _, t := range results {
			if err := kerr.ErrorForCode(t.ErrorCode); err != nil {
				h.Logger.Debug().Err(err).Str("topic", t.Topic).Msg("cannot create a topic that a client asked for")
			} else {
				h.Logger.Info().Str("topic", t.Topic).Msg("topic created because a client asked for it")
			}
		}
	})
}

// createDefault creates topics with their default settings.
func (h *Handler) createDefault(cause *wire.Request, names []string, done func([]kmsg.CreateTopicsResponseTopic)) {
	request := kmsg.NewPtrCreateTopicsRequest()
	request.SetVersion(request.MaxVersion())
	for _, name := range names {
		request.Topics = append(request.Topics, h.defaultTopic(name))
	}
	h.decideFor(cause, request, func(response kmsg.Response) { done(response.(*kmsg.CreateTopicsResponse).Topics) })
}

// defaultTopic returns the request for a topic with its default settings.
func (h *Handler) defaultTopic(name string) kmsg.CreateTopicsRequestTopic {
	t := kmsg.NewCreateTopicsRequestTopic()
	t.Topic = name
	t.NumPartitions = -1
	t.ReplicationFactor = -1
	switch name {
	case metadata.OffsetsTopic:
		t.NumPartitions = h.Config.OffsetsPartitions
		t.ReplicationFactor = h.Image().DefaultReplicationFactor(h.Config.OffsetsReplication)
	case metadata.TransactionsTopic:
		t.NumPartitions = h.Config.TransactionsPartitions
		t.ReplicationFactor = h.Image().DefaultReplicationFactor(h.Config.TransactionsReplication)
	default:
		return t
	}
	configs := [][2]string{{"cleanup.policy", "compact"}, {"compression.type", "producer"}, {"segment.bytes", "104857600"}}
	if name == metadata.TransactionsTopic {
		configs[1] = [2]string{"compression.type", "uncompressed"}
		configs = append(configs, [2]string{"unclean.leader.election.enable", "false"})
		if h.Config.TransactionsMinISR > 0 {
			configs = append(configs, [2]string{metadata.MinInSyncKey, strconv.Itoa(int(h.Config.TransactionsMinISR))})
		}
	}
	for _, kv := range configs {
		c := kmsg.NewCreateTopicsRequestTopicConfig()
		c.Name = kv[0]
		c.Value = kmsg.StringPtr(kv[1])
		t.Configs = append(t.Configs, c)
	}
	return t
}
