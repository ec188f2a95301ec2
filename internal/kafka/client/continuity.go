package client

import (
	"context"
	"fmt"
	"maps"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// To a client, a broker that is restored from a backup looks like one that has restarted. The client would continue with what it remembers of
// records that no longer exist. A stream app, for example, would close windows by their event time, or commit the second half of a
// transaction whose first half is lost.
//
// A restore closes all connections. So the client remembers how far it has read or written each partition, and uses a new connection only
// after it has seen that the partitions still reach that far. Nothing is sent to a restored broker before that.
//
// Most new connections only replace one that was idle. For those it is enough that an older connection still answers, so the client keeps
// one for this purpose, the sentinel.

const (
	// sentinelTimeout is the least time after which the sentinel counts as closed. A mistake only costs a comparison.
	sentinelTimeout = time.Second
	// leaderPatience is how long a comparison waits for the last partitions after the first one has answered. A partition that stays
	// offline must not keep the client from the others.
	leaderPatience = 5 * time.Second
)

// Continuity makes a client notice that its cluster has gone back to an earlier state.
type Continuity struct {
	// Group is a group that the client may describe. Its coordinator tells real leaders from replaced ones, see [Client.Standing].
	Group string
	// Broken is called once, if a partition ends before an offset up to which the client has read or written it. Then the client closes.
	Broken func(p Partition, seen, end int64)
}

// continuity implements [Continuity]. The nil value does nothing.
type continuity struct {
	client *Client
	// opened has the connections that wait for a check.
	opened   chan opening
	sentinel net.Conn // only for the goroutine; nil before the first check
	// Only the goroutine uses the timeouts. If they were fixed, the client could open no connection to a slow cluster.
	pingTimeout, compareTimeout AdaptiveTimeout

	mu   sync.Mutex
	seen map[Partition]reach
}

// reach is an offset up to which a partition had committed records in the topic with this id.
type reach struct {
	topic [16]byte
	end   int64
}

// opening is a new connection. checked gets the result of its check.
type opening struct {
	address string
	checked chan error
}

// note records that a partition has reached an offset.
func (n *continuity) note(p Partition, topic [16]byte, end int64) {
	if n == nil {
		return
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if known := n.seen[p]; known.topic != topic || known.end < end {
		n.seen[p] = reach{topic, end}
	}
}

// dial opens a connection, and returns it after a check that has begun later.
func (n *continuity) dial(ctx context.Context, network, address string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	conn, err := n.client.cfg.dial(ctx, network, address)
	if err != nil {
		return nil, err
	}
	o := opening{address, make(chan error, 1)}
	for queue := n.opened; ; queue = nil {
		select {
		case queue <- o:
			continue
		case err = <-o.checked:
		case <-ctx.Done():
			err = fmt.Errorf("waiting for the leaders of the partitions that this client has used: %w", ctx.Err())
		case <-n.client.closed:
			err = ErrClosed
		}
		if err != nil {
			_ = conn.Close() // it was never used
			return nil, &net.OpError{Op: "dial", Net: network, Err: err}
		}
		return conn, nil
	}
}

// run checks new connections until ctx ends. Those that are waiting share a check.
func (n *continuity) run(ctx context.Context) {
	defer n.replaceSentinel(nil)
	for {
		var waiting []opening
		select {
		case o := <-n.opened:
			waiting = append(waiting, o)
		case <-ctx.Done():
			return
		}
		for more := true; more; {
			select {
			case o := <-n.opened:
				waiting = append(waiting, o)
			default:
				more = false
			}
		}
		err := n.check(ctx, waiting[0].address)
		for _, o := range waiting {
			o.checked <- err
		}
	}
}

func (n *continuity) replaceSentinel(conn net.Conn) {
	if n.sentinel != nil {
		_ = n.sentinel.Close() // it has nothing to send
	}
	n.sentinel = conn
}

// check returns nil if the cluster is still the one that the client knows. A broker at address has just accepted a connection.
func (n *continuity) check(ctx context.Context, address string) error {
	if n.sentinel != nil && n.pingTimeout.Try(ctx, sentinelTimeout, n.pingSentinel) == nil {
		return nil
	}
	n.replaceSentinel(nil)
	cfg := n.client.cfg
	next, err := cfg.LoggedIn()(ctx, "tcp", address)
	if err != nil {
		return err
	}
	cfg.Continuity = nil
	cfg.Bootstrap = append([]string{address}, cfg.Bootstrap...)
	unchecked, err := New(cfg)
	if err == nil {
		defer unchecked.Close()
		err = n.compare(ctx, unchecked)
	}
	n.replaceSentinel(next)
	if err != nil {
		n.replaceSentinel(nil)
	}
	return err
}

// pingSentinel sends a request on the sentinel. After an error, that connection must not be used again.
func (n *continuity) pingSentinel(ctx context.Context) error {
	conn := n.sentinel
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	req := kmsg.NewPtrMetadataRequest()
	req.Version = 4
	req.Topics = []kmsg.MetadataRequestTopic{}
	return exchange(conn, req, kmsg.NewPtrMetadataResponse())
}

// compare asks with another client whether the partitions still reach as far as this one has seen.
func (n *continuity) compare(ctx context.Context, unchecked *Client) error {
	n.mu.Lock()
	left := maps.Clone(n.seen)
	n.mu.Unlock()
	var firstAnswer time.Time
	for patience := unchecked.endlessPatience(); len(left) > 0; {
		var answered bool
		var shorter []Partition
		err := n.compareTimeout.Try(ctx, leaderPatience, func(ctx context.Context) (err error) {
			answered, shorter, err = n.compareOnce(ctx, unchecked, left)
			return err
		})
		if len(shorter) > 0 {
			err = n.confirm(ctx, unchecked, left, shorter)
		}
		if answered && firstAnswer.IsZero() {
			firstAnswer = time.Now()
		}
		switch {
		case len(left) == 0:
		case err != nil && !passes(err):
			return err
		case len(shorter) == 0 && !firstAnswer.IsZero() && time.Since(firstAnswer) > leaderPatience:
			return nil
		default:
			if err := patience.pause(ctx, err); err != nil {
				return err
			}
		}
	}
	return nil
}

// compareOnce removes the partitions from left that are long enough, and returns those that seem too short. answered is set if the cluster
// has said anything about a partition, if only that it does not exist.
func (n *continuity) compareOnce(ctx context.Context, c *Client, left map[Partition]reach) (answered bool, shorter []Partition, err error) {
	topics, err := c.topics(ctx, false, byTopic(maps.Keys(left)).Topics())
	if err != nil {
		return false, nil, err
	}
	var led []Partition
	for p, seen := range left {
		switch t := topics[p.Topic]; {
		case t == nil: // it was deleted, or the broker has just started
			answered = true
		case t.ID != seen.topic || int(p.Partition) >= len(t.Partitions): // the user of the topic notices that by itself
			delete(left, p)
		case t.Partitions[p.Partition].Leader >= 0:
			led = append(led, p)
		}
	}
	ends := map[Partition]int64{}
	if len(led) > 0 {
		_, err = c.listOffsetsOnce(ctx, led, LatestOffset, false, ends)
	}
	for p, end := range ends {
		if end < left[p].end {
			shorter = append(shorter, p)
		} else {
			delete(left, p)
		}
	}
	return answered || len(ends) > 0, shorter, err
}

// confirm asks again about partitions that seem too short, because a broker that has just lost the lead can report an old end. If one is
// too short, it closes the client.
func (n *continuity) confirm(ctx context.Context, c *Client, left map[Partition]reach, shorter []Partition) error {
	cfg, p := n.client.cfg.Continuity, slices.MinFunc(shorter, Partition.Compare)
	s, err := c.standingOnce(ctx, cfg.Group, []string{p.Topic}, func(_ string, state PartitionState) bool { return state.Leader >= 0 })
	if end, led := s.Ends[p]; err != nil || !led || end >= left[p].end || s.Topics[p.Topic].ID != left[p].topic {
		return known(c.closedOr(err))
	}
	cfg.Broken(p, left[p].end, s.Ends[p])
	n.client.Close()
	return ErrClosed
}
