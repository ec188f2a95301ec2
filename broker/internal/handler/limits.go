package handler

import (
	"context"
	"regexp/syntax"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/wire"
)

const (
	// maxProtocols limits how many protocols a member may list, because the coordinator compares them pairwise.
	maxProtocols = 32
	// maxPattern limits the number of instructions in a compiled regular expression.
	maxPattern = 10_000
)

// limited wraps serve with resource limit checks, which run after authorization. The offset commit handlers do their
// own checks.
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

// admitOffsets returns an error unless the offsets fit in the client's share of group memory.
func (h *Handler) admitOffsets(request *wire.Request, group string, topics []kmsg.OffsetCommitRequestTopic) *kerr.Error {
	err := h.admitToGroup(request, group, &kmsg.OffsetCommitRequest{Topics: topics})
	if r, ok := request.Body.(*kmsg.TxnOffsetCommitRequest); ok && r.Version < 2 && err == kerr.CoordinatorLoadInProgress {
		err = kerr.CoordinatorNotAvailable // producers before 2.0 don't handle COORDINATOR_LOAD_IN_PROGRESS
	}
	return err
}

// checkPattern rejects regular expressions that are expensive to compile, such as several repetitions of (a|b){1000}.
// Syntax errors are left for the coordinators to report.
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

// removeRepetitions deduplicates the items in requests where a small item can produce a large result. This keeps a
// response from growing larger than the broker's state.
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

// again adds key to the set, and reports whether it was already present.
func (s seen[K]) again(key K) bool {
	before := s[key]
	s[key] = true
	return before
}

type seenPartitions map[string]seen[int32]

// others filters out the partitions that have been seen before, and marks the rest as seen.
func (s seenPartitions) others(topic string, partitions []int32) []int32 {
	if s[topic] == nil {
		s[topic] = seen[int32]{}
	}
	return slices.DeleteFunc(partitions, s[topic].again)
}
