package handler

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/broker/internal/access/limit"
	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/kafka/wire"
)

// When a client exceeds a quota, the broker responds immediately and tells the client how long to back off (KIP-219).
// If the client ignores this, the broker delays its next request of the same kind. A new connection's first request
// is delayed until the quota's debt is paid off, so reconnecting doesn't help.

// throttleStep is how often a delayed request rechecks its quota, in case the quota was raised or the connection was
// closed.
const throttleStep = 500 * time.Millisecond

// throttle applies one quota to a request.
type throttle struct {
	limit.Account
	h     *Handler
	until *time.Time // when throttling ends; points into the connection's state
}

// throttle returns the request's throttle for one kind of quota, or false if no such quota applies.
func (h *Handler) throttle(kind metadata.QuotaKind, request *wire.Request) (throttle, bool) {
	account, ok := h.Quotas.Account(kind, request.Conn.Principal, request.ClientID)
	if !ok {
		return throttle{}, false
	}
	until := &request.Conn.Throttled.Mutation
	switch kind {
	case metadata.ProduceQuota:
		until = &request.Conn.Throttled.Produce
	case metadata.FetchQuota:
		until = &request.Conn.Throttled.Fetch
	case metadata.RequestQuota:
		until = &request.Conn.Throttled.Request
	}
	return throttle{account, h, until}, true
}

// wait returns 0 if the request can be served now. Otherwise it returns how long to wait before checking again.
func (t throttle) wait() time.Duration {
	now := t.h.Now()
	delay := t.Delay()
	if t.until.IsZero() {
		*t.until = now.Add(delay)
	}
	return max(0, min(t.until.Sub(now), delay, throttleStep))
}

// charge deducts amount from the quota, and returns the throttle time to report in the response.
func (t throttle) charge(amount int) (millis int32) {
	delay := t.Use(amount)
	// Never shorten the wait, or a client could escape it by switching client IDs.
	if until := t.h.Now().Add(delay); until.After(*t.until) {
		*t.until = until
	}
	return int32(delay.Milliseconds())
}

// postpone reports whether a request must wait. If so, it calls serve later.
func (t throttle) postpone(ctx context.Context, request *wire.Request, respond wire.Responder, serve serveFunc) bool {
	h := t.h
	wait := t.wait()
	switch {
	case wait == 0:
		return false
	case ctx.Err() != nil:
		respond(wire.Response{Close: true})
	default:
		h.Partitions.Schedule(h.Now().Add(wait), func() { h.workers.submit(respond, func() { serve(h, ctx, request, respond) }) })
	}
	return true
}

// Admit enforces the request_percentage quota and, for Produce requests, producer_byte_rate. It returns 0 if the
// request may proceed. Otherwise the server must stop reading from the connection for the returned duration, and then
// call Admit again. A request with a nil Body is not charged.
func (h *Handler) Admit(request *wire.Request) (wait time.Duration) {
	work, timed := h.throttle(metadata.RequestQuota, request)
	if timed {
		wait = work.wait()
	}
	if wait == 0 && request.Key == wire.ProduceKey {
		if bytes, ok := h.throttle(metadata.ProduceQuota, request); ok {
			wait = bytes.wait()
			if wait == 0 && request.Body != nil {
				request.ThrottleMillis = bytes.charge(request.Size)
			}
		}
	}
	if timed && wait == 0 && request.Body != nil {
		// This request's cost isn't known yet, so its response reports the debt from earlier requests.
		request.Timed = true
		request.ThrottleMillis = max(request.ThrottleMillis, work.charge(0))
	}
	return wait
}

// Worked charges a request's processing time to the request_percentage quota (KIP-124).
func (h *Handler) Worked(request *wire.Request, took time.Duration) {
	if account, ok := h.Quotas.Account(metadata.RequestQuota, request.Conn.Principal, request.ClientID); ok {
		account.Use(int(took.Microseconds()) + 1)
	}
}

// mutation wraps serve with the quota on creating and deleting partitions (KIP-599). While the quota is exceeded,
// requests of version strictSince or later fail with THROTTLING_QUOTA_EXCEEDED. Older clients don't know that error,
// so their requests are delayed instead.
func mutation(strictSince int16, serve serveFunc) serveFunc {
	return func(h *Handler, ctx context.Context, request *wire.Request, respond wire.Responder) {
		t, limited := h.throttle(metadata.MutationQuota, request)
		strict := request.Version >= strictSince
		switch {
		case !limited:
			serve(h, ctx, request, respond)
		case strict || !t.postpone(ctx, request, respond, mutation(strictSince, serve)):
			m := &mutationOp{throttle: t, strict: strict, charged: map[string]int{}}
			s := &wire.Screening{Request: request.Body, Respond: respond}
			m.check(s)
			s.Pass(func(respond wire.Responder) { serve(h, ctx, request, respond) })
		}
	}
}

// maxMutation caps the partitions charged for one topic. The controller would reject a larger topic anyway.
const maxMutation = 10_000

// mutationOp charges the quota for each topic before the request is forwarded, so that concurrent requests see the
// debt. If the controller rejects a topic, its charge is refunded.
type mutationOp struct {
	throttle
	strict  bool
	charged map[string]int // partitions by topic
}

func (m *mutationOp) take(topic string, partitions int) *kerr.Error {
	if partitions <= 0 {
		return nil
	}
	if m.strict && m.Delay() > 0 {
		return kerr.ThrottlingQuotaExceeded
	}
	m.charged[topic] += partitions
	m.Use(partitions)
	return nil
}

// settle makes a topic's charge final if the change succeeded or may have succeeded.
func (m *mutationOp) settle(topic string, code int16) {
	if code == 0 || uncertain(code) {
		delete(m.charged, topic)
	}
}

func (m *mutationOp) check(s *wire.Screening) {
	image := m.h.Image()
	size := func(name string) int {
		if t, ok := image.Topic(name); ok {
			return len(t.Partitions)
		}
		return 0
	}
	nameOf := func(name *string, id metadata.UUID) string {
		if name != nil {
			return *name
		}
		_, known, _ := resolveTopic(image, true, "", id)
		return known
	}
	wire.Amend(s, func(response kmsg.Response) {
		refund := 0
		for _, partitions := range m.charged {
			refund += partitions
		}
		response.(kmsg.SetThrottleResponse).SetThrottle(m.charge(-refund))
	})
	switch r := s.Request.(type) {
	case *kmsg.CreateTopicsRequest:
		wire.Sift(s, &r.Topics, func(t *kmsg.CreateTopicsRequestTopic) *kerr.Error {
			partitions := max(int(t.NumPartitions), len(t.ReplicaAssignment))
			switch {
			case r.ValidateOnly || size(t.Topic) > 0:
				return nil
			case partitions == 0:
				partitions = int(m.h.Config.DefaultPartitions)
			}
			return m.take(t.Topic, min(partitions, maxMutation))
		})
		wire.Amend(s, func(response *kmsg.CreateTopicsResponse) {
			for _, t := range response.Topics {
				m.settle(t.Topic, t.ErrorCode)
			}
		})
	case *kmsg.CreatePartitionsRequest:
		wire.Sift(s, &r.Topics, func(t *kmsg.CreatePartitionsRequestTopic) *kerr.Error {
			if r.ValidateOnly {
				return nil
			}
			return m.take(t.Topic, min(int(t.Count)-size(t.Topic), maxMutation))
		})
		wire.Amend(s, func(response *kmsg.CreatePartitionsResponse) {
			for _, t := range response.Topics {
				m.settle(t.Topic, t.ErrorCode)
			}
		})
	case *kmsg.DeleteTopicsRequest:
		byName := func(name *string) *kerr.Error { return m.take(*name, size(*name)) }
		if r.Version < 6 {
			wire.Sift(s, &r.TopicNames, byName)
		} else {
			wire.Sift(s, &r.Topics, func(t *kmsg.DeleteTopicsRequestTopic) *kerr.Error { return byName(new(nameOf(t.Topic, t.TopicID))) })
		}
		wire.Amend(s, func(response *kmsg.DeleteTopicsResponse) {
			for _, t := range response.Topics {
				m.settle(nameOf(t.Topic, t.TopicID), t.ErrorCode)
			}
		})
	}
}
