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

// Suspicions checks brokers that may have died, so that other brokers can lead their partitions
// before the session ends. A check begins when a connection ends, when gossip misses a node, or
// when this node becomes the active controller. Only the active controller checks. It reports a
// broker as gone if no raft message and no heartbeat arrives, and
//
//   - several connections in a row are refused, so no process listens at the address, or
//   - no connection succeeds for a third of the session.
//
// A process that is suspended or has too little CPU time refuses no connection, so it has a third
// of the session to respond. A broker that was fenced by mistake returns with its next heartbeat.
type Suspicions struct {
	node    *Node
	running atomic.Int32
	mu      sync.Mutex
	checks  map[int32]*suspicion
}

// suspicion is a check that is in progress.
type suspicion struct {
	heard atomic.Bool // a message of the broker has arrived
}

const (
	probePause = 50 * time.Millisecond
	// refusals is the number of refused connections in a row that prove the end of a process.
	refusals = 3
)

func newSuspicions(n *Node) *Suspicions { return &Suspicions{node: n, checks: map[int32]*suspicion{}} }

// Hear must be called for each message of a node. It is fast while no check is in progress.
func (s *Suspicions) Hear(node int32) {
	if s.running.Load() == 0 {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if c := s.checks[node]; c != nil {
		c.heard.Store(true)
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
	check := &suspicion{}
	s.checks[node] = check
	s.running.Add(1)
	n.cfg.Go(func() {
		s.check(*b, check)
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.checks, node)
		s.running.Add(-1)
	})
}

// RaiseAll checks all brokers. A new active controller does not know which brokers died while there
// was none.
func (s *Suspicions) RaiseAll() {
	for _, b := range s.node.Log.Published().Brokers() {
		s.Raise(b.ID)
	}
}

func (s *Suspicions) check(b metadata.Broker, check *suspicion) {
	n := s.node
	since := n.cfg.Now()
	for refused := 0; refused < refusals; {
		if now, ok := n.Log.Published().Broker(b.ID); !ok || now.Fenced || now.Epoch != b.Epoch || !n.Controller.Active() {
			return // the check is obsolete
		}
		err := n.cfg.Network.Probe(b.ID)
		switch {
		case err == nil || check.heard.Load():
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
	if check.heard.Load() {
		return
	}
	n.cfg.Logger.Warn().Int32("broker", b.ID).Stringer("after", n.cfg.Now().Sub(since).Round(time.Millisecond)).Msg("cannot reach a broker. Other brokers take over its partitions")
	n.Controller.BrokerGone(controller.BrokerGone{Broker: b.ID, BrokerEpoch: b.Epoch, Since: since})
}
