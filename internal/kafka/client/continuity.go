package client

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// To a client, a broker restored from a backup looks like a broker that merely restarted. The client would carry on
// with state derived from records that no longer exist. For example, a stream app would close windows based on the
// lost records' event times, or commit the second half of a transaction whose first half is gone.
//
// A restore always closes all connections. So the client remembers how far it has read or written each partition.
// Before using a new connection, it checks that the partitions still reach those offsets. That reveals a data directory
// that was replaced by an older copy. A cluster that was restored from a continuous backup is easier to recognize, because
// it has the same topic IDs under a new cluster ID.
//
// Most new connections just replace idle ones. If an older connection still works, there can't have been a restore,
// and the full check can be skipped. The client keeps one connection open for this purpose, called the sentinel.

const (
	// sentinelTimeout is the minimum wait before an unresponsive sentinel is considered closed. A false alarm only costs
	// one full check.
	sentinelTimeout = time.Second
	// leaderPatience is how long a check waits for the remaining partitions once the first has answered. An offline
	// partition must not block access to the others.
	leaderPatience = 5 * time.Second
)

// Continuity makes a client notice that its cluster has gone back to an earlier state.
type Continuity struct {
	// Group is a consumer group that the client is allowed to describe. Its coordinator is used to distinguish current
	// leaders from stale ones. See [Client.Standing].
	Group string
	// Broken is called once if a partition now ends before an offset that the client has already read or written. The
	// client is then closed.
	Broken func(p Partition, seen, end int64)
	// Restored is called instead if such a partition now belongs to a cluster with another ID, wherever it ends.
	Restored func()
}

// continuity checks each new connection for signs that the cluster was restored from a backup. A nil *continuity
// tracks nothing.
type continuity struct {
	client *Client
	// opened receives new connections that are waiting to be checked.
	opened   chan opening
	sentinel net.Conn // owned by run; nil before the first check
	cluster  string   // owned by run; the cluster's ID at the first check
	// The timeouts are owned by run. They adapt, because fixed timeouts could lock the client out of a slow cluster.
	pingTimeout, compareTimeout AdaptiveTimeout

	mu   sync.Mutex
	seen map[Partition]reach
}

// reach is the highest offset that a partition is known to have reached, together with its topic's ID.
type reach struct {
	topic [16]byte
	end   int64
}

// opening is a request to check a new connection. The result is sent on checked.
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

// dial opens a connection, but returns it only once a check that started after the dial has passed.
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

// run checks new connections until ctx is done. Connections that are waiting at the same time share one check.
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
		_ = n.sentinel.Close() // there is no unsent data, so the error doesn't matter
	}
	n.sentinel = conn
}

// check returns nil if the cluster hasn't been rolled back. address belongs to a broker that just accepted a
// connection.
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
		err = n.checkCluster(ctx, unchecked)
	}
	if err == nil {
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
	req := brokersRequest()
	req.Version = 4
	return exchange(conn, req, kmsg.NewPtrMetadataResponse())
}

// checkCluster closes the client if a topic that it has used now belongs to a cluster with another ID. Another cluster
// without any such topic passes, because readers and writers notice by themselves that their topics are gone.
func (n *continuity) checkCluster(ctx context.Context, unchecked *Client) error {
	cluster, err := unchecked.ClusterID(ctx)
	if err != nil {
		return err
	}
	n.cluster = cmp.Or(n.cluster, cluster)
	n.mu.Lock()
	seen := maps.Clone(n.seen)
	n.mu.Unlock()
	if cluster == n.cluster || cluster == "" || len(seen) == 0 {
		return nil
	}
	topics, err := unchecked.Topics(ctx, byTopic(maps.Keys(seen)).Topics()...)
	for p, reached := range seen {
		if t := topics[p.Topic]; t != nil && t.ID == reached.topic && t.ID != [16]byte{} {
			n.client.cfg.Continuity.Restored()
			n.client.Close()
			return ErrClosed
		}
	}
	return err
}

// compare verifies that every partition still reaches the offset recorded in n.seen. It sends its requests through
// unchecked, a client without continuity checks.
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

// compareOnce checks the end offsets of the partitions in left. It deletes the ones that still reach their remembered
// offset, and returns the ones that seem too short. answered is true if the cluster reported on any partition, even
// just to say that it doesn't exist.
func (n *continuity) compareOnce(ctx context.Context, c *Client, left map[Partition]reach) (answered bool, shorter []Partition, err error) {
	topics, err := c.topics(ctx, false, byTopic(maps.Keys(left)).Topics())
	if err != nil {
		return false, nil, err
	}
	var led []Partition
	for p, seen := range left {
		switch t := topics[p.Topic]; {
		case t == nil: // the topic was deleted, or a newly started broker doesn't know it yet
			answered = true
		case t.ID != seen.topic || int(p.Partition) >= len(t.Partitions): // re-created; readers and writers detect this themselves
			delete(left, p)
		case t.Partitions[p.Partition].Leader >= 0:
			led = append(led, p)
		}
	}
	var ends map[Partition]int64
	if len(led) > 0 {
		ends, err = c.listOffsetsOnce(ctx, c.kgo, listRequest(led, LatestOffset, nil))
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

// confirm double-checks a partition that seems too short, because a broker that just lost leadership can report a
// stale end offset. If the partition really is too short, confirm closes the client.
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
