package member

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/leatlog/leat/stream/internal/engine/assign"
)

// LivenessOff is the value of Config.LivenessListen that opens no port.
const LivenessOff = "off"

// listenForPeers opens the port that shows other processes that this one is alive. A static member doesn't open one,
// because its tasks should stay assigned while it restarts.
func (m *Member) listenForPeers() error {
	if m.cfg.LivenessListen == LivenessOff || m.cfg.InstanceID != "" {
		return nil
	}
	host, port, _ := net.SplitHostPort(cmp.Or(m.cfg.LivenessListen, ":0")) // can't fail: the address was already validated
	host = cmp.Or(host, m.cfg.Client.LocalHost())
	if host == "" {
		m.log.Debug().Msg("no liveness port, because the connections to brokers do not use TCP")
		return nil
	}
	l, err := newLivenessListener(net.JoinHostPort(host, port))
	switch {
	case err == nil:
		m.Liveness = l
		m.log.Debug().Str("address", l.Endpoint().Address).Msg("opened the liveness port")
	case m.cfg.LivenessListen != "":
		return fmt.Errorf("Config.LivenessListen: %w", err)
	default:
		m.log.Warn().Err(err).Msg("opening the liveness port failed; if this process dies, its tasks move after the session timeout")
	}
	return nil
}

// endpoint returns the liveness port of this process, or zero if it has none.
func (m *Member) endpoint() assign.Endpoint {
	if l := m.Liveness; l != nil {
		return assign.Endpoint(l.Endpoint())
	}
	return assign.Endpoint{}
}

// watchPeers replaces the set of watched processes. If one of them dies, it is removed from the group. See
// docs/contributing/decisions/failover.md.
func (m *Member) watchPeers(members []assign.Peer) {
	for peer, cancel := range m.watched {
		if !slices.Contains(members, peer) {
			cancel()
			delete(m.watched, peer)
		}
	}
	for _, peer := range members {
		if m.watched[peer] != nil {
			continue
		}
		ctx, cancel := context.WithCancel(m.open)
		m.watched[peer] = cancel
		m.watching.Go(func() {
			if m.watch(ctx, peer) {
				m.remove(peer)
			}
		})
	}
}

// watch blocks until peer dies or ctx ends, and reports whether peer died.
func (m *Member) watch(ctx context.Context, peer assign.Peer) bool {
	log := m.log.With().Str("process", peer.Process).Str("address", peer.Liveness.Address).Logger()
	reached, warned := false, false
	ended := livenessEndpoint(peer.Liveness).Watch(ctx, func(err error) {
		switch {
		case err == nil:
			reached = true
			m.cfg.Monitor.Metrics.Watched.Inc()
			log.Debug().Msg("watching another process")
		case !warned:
			warned = true
			log.Warn().Err(err).Msg("cannot reach the liveness port of another process; if it dies, its tasks may wait for the session timeout")
		}
	})
	if reached {
		m.cfg.Monitor.Metrics.Watched.Dec()
	}
	return ended
}

// remove evicts a dead process from the group and aborts its transactions.
func (m *Member) remove(peer assign.Peer) {
	// Every watcher tries the removal, and only the one that succeeds continues. If the peer left cleanly, none succeeds.
	if !m.removeMember(m.open, peer, "refused") {
		return
	}
	m.log.Warn().Str("process", peer.Process).Str("address", peer.Liveness.Address).
		Msg("removed a process from the group because it refuses connections; reassigning its tasks")
	m.Group.Rejoin()
	m.abortTransactions(m.open, peer, 0)
}

// removeTimeout limits each request that cleans up after a dead process. If a request fails, the cluster's own
// timeouts will clean up later.
const removeTimeout = 10 * time.Second

// removeMember removes another process from the group and reports whether it was a member. This is safe even if the
// process is alive: the group rejects its commits, as it does after a session timeout.
func (m *Member) removeMember(ctx context.Context, peer assign.Peer, reason string) bool {
	limited, cancel := context.WithTimeout(ctx, removeTimeout)
	defer cancel()
	removed, err := m.cfg.Client.RemoveMember(limited, m.cfg.App, peer.Member, "the process has ended ("+reason+")")
	if err != nil && ctx.Err() == nil {
		m.log.Warn().Err(err).Str("process", peer.Process).Msg("removing a process from the group failed; its tasks move after the session timeout")
	}
	if removed {
		m.cfg.Monitor.Metrics.Removed.WithLabelValues(reason).Inc()
	}
	return removed
}

// abortTransactions aborts the open transactions of peer's workers, starting with firstWorker. Until they end, those
// transactions block the tasks' offsets and all read-committed consumers.
func (m *Member) abortTransactions(ctx context.Context, peer assign.Peer, firstWorker int) {
	if !m.cfg.ExactlyOnce {
		return
	}
	limited, cancel := context.WithTimeout(ctx, removeTimeout)
	defer cancel()
	var wait sync.WaitGroup
	for worker := firstWorker; worker < min(peer.Workers, MaxWorkers); worker++ {
		wait.Go(func() {
			id := m.transactionalIDOf(peer.Process, worker)
			if err := m.cfg.Client.Fence(limited, id, m.cfg.TransactionTimeout); err != nil && ctx.Err() == nil {
				m.log.Warn().Err(err).Str("transactional_id", id).Msg("aborting the transaction of a removed process failed; its tasks wait for the transaction timeout")
			}
		})
	}
	wait.Wait()
}
