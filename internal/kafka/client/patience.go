package client

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
)

// passes reports whether a retry can succeed: brokers were unreachable or reported a temporary error. It treats
// timeouts as temporary, because a connection attempt may have timed out. Callers must check their own context.
func passes(err error) bool {
	var said *kerr.Error
	switch {
	case errors.Is(err, ErrClosed), errors.Is(err, ErrFenced), errors.Is(err, ErrProducerFailed), errors.Is(err, ErrAccess),
		errors.Is(err, ErrNotAuthorized):
		return false
	case errors.As(err, &said):
		return said.Retriable || said == kerr.ConcurrentTransactions
	}
	return true
}

// patience is the retry and backoff state of one request.
type patience struct {
	client  *Client
	endless bool
	began   time.Time
	unknown time.Time // when the topic was first reported unknown, or zero
	tries   int
}

// patience allows retries for Config.RetryTimeout, or without a limit after [Client.Outlast].
func (c *Client) patience() patience {
	return patience{client: c, endless: c.outlasts.Load(), began: time.Now()}
}

// endlessPatience allows retries until the context ends. It is for requests that must not be abandoned.
func (c *Client) endlessPatience() patience {
	return patience{client: c, endless: true, began: time.Now()}
}

// again waits and returns nil if the request should be retried after err. Otherwise it returns the reason for
// the failure.
func (p *patience) again(ctx context.Context, err error) error {
	now := time.Now()
	unknown := errors.Is(err, ErrUnknownTopic)
	switch {
	case !unknown:
		p.unknown = time.Time{}
	case p.unknown.IsZero():
		p.unknown = now
	}
	waitsForTopics := p.endless || p.client.expects.Load()
	switch {
	case ctx.Err() != nil:
		return ended(ctx.Err(), err)
	case isAbsence(err):
		p.tries++
		if p.tries >= absentTries {
			return err
		}
		return nil
	case !passes(err):
		return err
	case unknown && (!waitsForTopics || now.Sub(p.unknown) > unknownTopicPatience):
		return err // even a newly started broker would know the topic by now, or the caller won't wait
	case !p.endless && now.Sub(p.began) > p.client.cfg.RetryTimeout:
		return err
	}
	return p.pause(ctx, err)
}

// retry calls request until it succeeds, fails permanently or runs out of time.
func (p patience) retry(ctx context.Context, request func() error) error {
	for {
		err := request()
		if err == nil {
			return nil
		}
		if err := p.again(ctx, err); err != nil {
			return err
		}
	}
}

// get is like retry for a request with a result. It returns the result of the last attempt.
func (p patience) get[T any](ctx context.Context, request func() (T, error)) (result T, err error) {
	err = p.retry(ctx, func() error {
		result, err = request()
		return err
	})
	return result, err
}

// pause waits before the next retry. It returns an error if the context or the client ends.
func (p *patience) pause(ctx context.Context, err error) error {
	p.tries++
	p.client.log.Debug().Err(err).Int("try", p.tries).Msg("request failed, trying again")
	if failed := (*net.OpError)(nil); errors.As(err, &failed) && failed.Op == "dial" {
		// For some requests, such as OffsetFetch, kgo keeps trying a dead coordinator until it disappears from kgo's broker
		// list.
		kgoOf(p.client.kgo).ForceMetadataRefresh()
	}
	wait := backoff(p.tries)
	if errors.Is(err, kerr.ConcurrentTransactions) {
		// The previous transaction is still ending. That can take as little as a millisecond, and callers may be waiting.
		wait = min(time.Duration(p.tries)*time.Millisecond, 200*time.Millisecond)
	}
	switch {
	case p.client.sleep(ctx, wait):
		return nil
	case ctx.Err() != nil:
		return ended(ctx.Err(), err)
	}
	return ErrClosed
}

// ended combines a context's error, why, with the error from the request's last attempt.
func ended(why, last error) error {
	if errors.Is(last, why) {
		return last
	}
	return fmt.Errorf("%w: %w", why, last)
}

// Outlast removes the time limit on retries. Call it once the cluster has been reached: the address is then known to
// be correct, so outages are worth waiting out.
func (c *Client) Outlast() { c.outlasts.Store(true) }

// ExpectTopics makes requests retry for a while if a broker doesn't know their topic. Call it once the topics are
// known to exist, because brokers learn about new topics at different times. [Client.Outlast] implies ExpectTopics.
func (c *Client) ExpectTopics() { c.expects.Store(true) }

// Reach waits up to Config.RetryTimeout for a broker to answer.
func (c *Client) Reach(ctx context.Context) error {
	return c.patience().retry(ctx, func() error { return c.Ping(ctx) })
}
