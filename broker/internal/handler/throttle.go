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

// A response that exceeds a quota is sent at once, and tells the client how long to wait (KIP-219).
// If the client does not wait, its next request of that kind does. The first request of a connection
// waits for the debt of the quota, so that reconnecting gains nothing.

// throttleStep is the time after which a waiting request looks at its quota again. It may have been
// raised, or the connection may have ended.
const throttleStep = 500 * time.Millisecond

// throttle is the quota of a request.
type throttle struct {
	limit.Account
	h     *Handler
	until *time.Time // in the connection
}

// throttle returns the quota of a request, and whether it has one.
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

// wait returns 0 if the request can be served, or else the time after which to ask again.
func (t throttle) wait() time.Duration {
	now := t.h.Now()
	delay := t.Delay()
	if t.until.IsZero() {
		*t.until = now.Add(delay)
	}
	return max(0, min(t.until.Sub(now), delay, throttleStep))
}

// charge uses an amount of the quota, and returns the throttle time of the response.
func (t throttle) charge(amount int) (millis int32) {
	delay := t.Use(amount)
	// A request with another client id must not end the wait.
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

// Admit applies request_percentage, and producer_byte_rate to a Produce request. It returns 0, or a time after which
// the server must ask again. The server waits, because it must also stop reading meanwhile. A request without a Body is
// not charged.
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
		// The time of this request is known only afterwards, so its response reports the debt of the earlier ones.
		request.Timed = true
		request.ThrottleMillis = max(request.ThrottleMillis, work.charge(0))
	}
	return wait
}

// Worked charges the time that a request has taken to request_percentage (KIP-124).
func (h *Handler) Worked(request *wire.Request, took time.Duration) {
	if account, ok := h.Quotas.Account(metadata.RequestQuota, request.Conn.Principal, request.ClientID); ok {
		account.Use(int(took.Microseconds()) + 1)
	}
}

// mutation applies the quota for created and deleted partitions to an API (KIP-599). From the version
// strictSince on, topics are refused while the quota has a debt. Older clients do not know that
// error, so their requests wait.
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

// maxMutation bounds the charge for a topic. The controller refuses to create more partitions.
const maxMutation = 10_000

// mutationOp charges topics before the controller decides, so that concurrent requests see the debt.
// It refunds those that the controller refuses.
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

// settle keeps the charge for a topic that may have changed.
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
