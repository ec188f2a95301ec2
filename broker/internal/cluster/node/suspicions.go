package node

import (
	"errors"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/leatlog/leat/broker/internal/cluster/controller"
	"github.com/leatlog/leat/internal/kafka/metadata"
)

// Suspicions probes brokers that may have died, so that their partitions can fail over before the session expires.
// Only the active controller probes. It does so when a connection closes, when gossip loses a node, and when it first
// becomes active. A broker is reported as gone if it sends no raft message or heartbeat, and either
//
//   - several connections in a row are refused, which means that no process is listening, or
//   - no connection succeeds for a third of the session timeout.
//
// A process that is suspended or starved of CPU doesn't refuse connections, so only the second rule applies to it. A
// broker that was fenced by mistake is unfenced by its next heartbeat.
type Suspicions struct {
	node    *Node
	running atomic.Int32
	mu      sync.Mutex
	checks  map[int32]*atomic.Bool // for each check in progress, whether a message from the broker has arrived
}

const (
	probePause = 50 * time.Millisecond
	// refusals is the number of consecutive refused connections after which a process is considered dead.
	refusals = 3
)

func newSuspicions(n *Node) *Suspicions {
	return &Suspicions{node: n, checks: map[int32]*atomic.Bool{}}
}

// Hear must be called for each message received from a node. It is cheap when no check is in progress.
func (s *Suspicions) Hear(node int32) {
	if s.running.Load() == 0 {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if heard := s.checks[node]; heard != nil {
		heard.Store(true)
	}
}

// Raise starts to check a node if this node is the active controller. It does not block.
func (s *Suspicions) Raise(node int32) {
	n := s.node
	if !n.Controller.Active() || node == n.ID {
		return
	}
	b, ok := n.Log.Published().Broker(node)
	if !ok || b.Fenced {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.checks[node] != nil {
		return
	}
	heard := new(atomic.Bool)
	s.checks[node] = heard
	s.running.Add(1)
	n.cfg.Go(func() {
		s.check(*b, heard)
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.checks, node)
		s.running.Add(-1)
	})
}

// RaiseAll checks all brokers. A newly active controller calls it to find brokers that died during the failover.
func (s *Suspicions) RaiseAll() {
	for _, b := range s.node.Log.Published().Brokers() {
		s.Raise(b.ID)
	}
}

func (s *Suspicions) check(b metadata.Broker, heard *atomic.Bool) {
	n := s.node
	since := n.cfg.Now()
	for refused := 0; refused < refusals; {
		if now, ok := n.Log.Published().Broker(b.ID); !ok || now.Fenced || now.Epoch != b.Epoch || !n.Controller.Active() {
			return // the check is obsolete
		}
		err := n.cfg.Network.Probe(b.ID)
		switch {
		case err == nil || heard.Load():
			return
		case errors.Is(err, syscall.ECONNREFUSED):
			refused++
		case n.cfg.Now().Sub(since) > n.cfg.Controller.Session/3:
			refused = refusals
		default:
			refused = 0
		}
		if refused < refusals && !n.cfg.Sleep(probePause) {
			return
		}
	}
	if heard.Load() {
		return
	}
	n.cfg.Logger.Warn().Int32("broker", b.ID).Stringer("after", n.cfg.Now().Sub(since).Round(time.Millisecond)).Msg("cannot reach a broker. Other brokers will take over its partitions")
	n.Controller.BrokerGone(controller.BrokerGone{Broker: b.ID, BrokerEpoch: b.Epoch, Since: since})
}
