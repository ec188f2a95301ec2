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

// Controller sends requests to the cluster's active controller. If [Dependencies.Nodes] is set, it sends them to this
// node's own controller instead.
type Controller interface {
	// Decide submits a request and returns immediately. It calls done exactly once, on any goroutine, when the changes
	// have been committed or rejected. done must not block. This node's metadata image may not reflect the changes yet
	// when done runs.
	//
	// The request is interpreted as the latest version of its API. Decide may change the request's version, and the
	// response may use a different version.
	Decide(request kmsg.Request, done func(response kmsg.Response))
}

// forward serves the APIs that the controller answers.
func forward(h *Handler, _ context.Context, request *wire.Request, respond wire.Responder) {
	h.decideFor(request, wire.Latest(request.Body), func(response kmsg.Response) {
		respond(wire.Response{Body: wire.AnswerAt(request.Body, response)})
	})
}

// decide forwards a request to the controller, and responds with REQUEST_TIMED_OUT if the request's timeout expires
// first.
func decide(h *Handler, ctx context.Context, request *wire.Request, respond wire.Responder) {
	finish := h.deadline(request.Body.(kmsg.TimeoutRequest).Timeout(), func() { refuse(request, kerr.RequestTimedOut, respond) })
	forward(h, ctx, request, func(response wire.Response) {
		if finish() {
			respond(response)
		}
	})
}

// deleteTopics forwards DeleteTopics to the controller, unless delete.topic.enable is false.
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

// deadline calls expired after the timeout, unless finish is called first. finish reports whether it beat the timeout.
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

// creating is the set of topics that are being auto-created. Clients ask for a missing topic repeatedly, and this set
// ensures that the controller receives only one request for it.
type creating struct {
	mu    sync.Mutex
	names map[string]bool
}

const maxCreating = 1000

// begin adds names to the set, and returns the names that were newly added.
func (c *creating) begin(names []string) []string {
	c.mu.Lock()
	defer c.mu.Unlock()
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

// createMissing starts auto-creating topics. It doesn't wait for the result, because clients will retry.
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
	t := kmsg.CreateTopicsRequestTopic{Topic: name, NumPartitions: -1, ReplicationFactor: -1}
	set := func(name, value string) {
		t.Configs = append(t.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: name, Value: &value})
	}
	internal := func(partitions int32, replication int16, compression string) {
		t.NumPartitions = partitions
		t.ReplicationFactor = h.Image().DefaultReplicationFactor(replication)
		set("cleanup.policy", "compact")
		set("compression.type", compression)
		set("segment.bytes", "104857600")
	}
	switch name {
	case metadata.OffsetsTopic:
		internal(h.Config.OffsetsPartitions, h.Config.OffsetsReplication, "producer")
	case metadata.TransactionsTopic:
		internal(h.Config.TransactionsPartitions, h.Config.TransactionsReplication, "uncompressed")
		set("unclean.leader.election.enable", "false")
		if h.Config.TransactionsMinISR > 0 {
			set(metadata.MinInSyncKey, strconv.Itoa(int(h.Config.TransactionsMinISR)))
		}
	}
	return t
}
