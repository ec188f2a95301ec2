package handler

import (
	"context"
	"regexp/syntax"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/wire"
)

// Limits limit what clients can make the broker keep.
type Limits struct {
	TrustBatches bool // the opposite of batch.validation.enable
}

const (
	// maxProtocols bounds the protocols of a member, which the coordinator compares with each other.
	maxProtocols = 32
	// maxPattern bounds the instructions of a compiled regular expression.
	maxPattern = 10_000
)

// limited applies the limits to a request that is authorized. The handlers of commits
// do that themselves.
func limited(serve serveFunc) serveFunc {
	return func(h *Handler, ctx context.Context, request *wire.Request, respond wire.Responder) {
		if err := h.checkLimits(request); err != nil {
			respond(wire.Response{Body: wire.Denial(request.Body, err)})
			return
		}
		removeRepetitions(request.Body)
		serve(h, ctx, request, respond)
	}
}

func (h *Handler) checkLimits(request *wire.Request) *kerr.Error {
	switch r := request.Body.(type) {
	case *kmsg.ListTransactionsRequest:
		return checkPattern(r.TransactionalIDPattern)
	case *kmsg.JoinGroupRequest:
		if len(r.Protocols) > maxProtocols {
			return kerr.InconsistentGroupProtocol
		}
		return h.admitToGroup(request, r.Group, r)
	case *kmsg.SyncGroupRequest:
		return h.admitToGroup(request, r.Group, r)
	case *kmsg.ConsumerGroupHeartbeatRequest:
		if err := checkPattern(r.SubscribedTopicRegex); err != nil {
			return err
		}
		return h.admitToGroup(request, r.Group, r)
	}
	return nil
}

// admitToGroup charges the client for the memory that body adds to a group.
func (h *Handler) admitToGroup(request *wire.Request, group string, body kmsg.Request) *kerr.Error {
	return h.Groups.Admit(group, request.Conn.Client(), request.ClientID, body)
}

// admitOffsets reports whether the client may commit offsets. Otherwise it calls refuse with the error
// codes of the partitions.
func (h *Handler) admitOffsets(request *wire.Request, group string, topics []kmsg.OffsetCommitRequestTopic, refuse func(codes []int16)) bool {
	err := h.admitToGroup(request, group, &kmsg.OffsetCommitRequest{Topics: topics})
	if r, ok := request.Body.(*kmsg.TxnOffsetCommitRequest); ok && r.Version < 2 && err == kerr.CoordinatorLoadInProgress {
		err = kerr.CoordinatorNotAvailable // producers before 2.0 do not handle the other error
	}
	if err != nil {
		partitions := 0
		for _, t := range topics {
			partitions += len(t.Partitions)
		}
		refuse(slices.Repeat([]int16{err.Code}, partitions))
	}
	return err == nil
}

// checkPattern refuses a regular expression that is short but expensive, such as many (a|b){1000}.
// The coordinators report other mistakes.
func checkPattern(pattern *string) *kerr.Error {
	if pattern == nil {
		return nil
	}
	if len(*pattern) <= maxPattern {
		if parsed, err := syntax.Parse(*pattern, syntax.Perl); err != nil || patternSize(parsed) <= maxPattern {
			return nil
		}
	}
	return wire.Errorf(kerr.InvalidRegularExpression, "the regular expression is too large: use a simpler one")
}

func patternSize(r *syntax.Regexp) int {
	size := 1 + len(r.Rune)
	for _, sub := range r.Sub {
		size += patternSize(sub)
	}
	return min(size, maxPattern+1) * max(1, r.Min, r.Max)
}

// removeRepetitions removes repeated items from requests in which a short item can ask for a long
// answer. So a response is never larger than the state of the broker.
func removeRepetitions(request kmsg.Request) {
	switch r := request.(type) {
	case *kmsg.DescribeGroupsRequest:
		r.Groups = slices.DeleteFunc(r.Groups, seen[string]{}.again)
	case *kmsg.ConsumerGroupDescribeRequest:
		r.Groups = slices.DeleteFunc(r.Groups, seen[string]{}.again)
	case *kmsg.DescribeTransactionsRequest:
		r.TransactionalIDs = slices.DeleteFunc(r.TransactionalIDs, seen[string]{}.again)
	case *kmsg.DescribeProducersRequest:
		asked := seenPartitions{}
		for i, t := range r.Topics {
			r.Topics[i].Partitions = asked.others(t.Topic, t.Partitions)
		}
	case *kmsg.OffsetFetchRequest:
		asked := seenPartitions{}
		groups := seen[string]{}
		for i, t := range r.Topics {
			r.Topics[i].Partitions = asked.others(t.Topic, t.Partitions)
		}
		r.Groups = slices.DeleteFunc(r.Groups, func(g kmsg.OffsetFetchRequestGroup) bool { return groups.again(g.Group) })
		for _, g := range r.Groups {
			asked := seenPartitions{}
			for i, t := range g.Topics {
				g.Topics[i].Partitions = asked.others(t.Topic+string(t.TopicID[:]), t.Partitions)
			}
		}
	}
}

type seen[K comparable] map[K]bool

// again reports whether it was called with key before.
func (s seen[K]) again(key K) bool {
	before := s[key]
	s[key] = true
	return before
}

type seenPartitions map[string]seen[int32]

// others returns the partitions of a topic that it has not returned before.
func (s seenPartitions) others(topic string, partitions []int32) []int32 {
	if s[topic] == nil {
		s[topic] = seen[int32]{}
	}
	return slices.DeleteFunc(partitions, s[topic].again)
}
