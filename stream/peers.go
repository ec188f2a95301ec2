package stream

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/leatlog/leat/internal/app/assign"
	"github.com/leatlog/leat/stream/internal/liveness"
)

// livenessOff is the value of Config.LivenessListen that opens no port.
const livenessOff = "off"

// listenForPeers opens the port that shows the other processes that this one is alive. A static member has none, because
// its tasks wait for it.
func (a *App) listenForPeers(context.Context) error {
	if a.cfg.LivenessListen == livenessOff || a.cfg.InstanceID != "" {
		return nil
	}
	host, port, _ := net.SplitHostPort(cmp.Or(a.cfg.LivenessListen, ":0")) // New has checked it
	if host = cmp.Or(host, a.client.LocalHost()); host == "" {
		a.log.Info().Msg("no liveness port, because the connections to brokers do not use TCP")
		return nil
	}
	l, err := liveness.Listen(net.JoinHostPort(host, port))
	switch {
	case err == nil:
		a.alive.Store(l)
		a.atEnd(l.Close)
		a.log.Info().Str("address", l.Endpoint().Address).Msg("opened the liveness port")
	case a.cfg.LivenessListen != "":
		return fmt.Errorf("Config.LivenessListen: %w", err)
	default:
		a.log.Warn().Err(err).Msg("opening the liveness port failed; if this process dies, its tasks move after the session timeout")
	}
	return nil
}

// endpoint returns the liveness port of this process, or zero if it has none.
func (a *App) endpoint() assign.Endpoint {
	if l := a.alive.Load(); l != nil {
		return assign.Endpoint(l.Endpoint())
	}
	return assign.Endpoint{}
}

// peers watches the other processes of the app, and removes those that die from the group. See
// docs/decisions/failover.md. Its methods are not safe for concurrent use.
type peers struct {
	app     *App
	ctx     context.Context // ends with close
	stop    context.CancelFunc
	watched map[assign.Peer]context.CancelFunc
	wait    sync.WaitGroup
}

func newPeers(a *App) *peers {
	ctx, stop := context.WithCancel(context.Background())
	return &peers{app: a, ctx: ctx, stop: stop, watched: make(map[assign.Peer]context.CancelFunc)}
}

func (p *peers) close() {
	p.stop()
	p.wait.Wait()
}

// follow watches the processes of an assignment until the next assignment.
func (p *peers) follow(members []assign.Peer) {
	for peer, cancel := range p.watched {
		if !slices.Contains(members, peer) {
			cancel()
			delete(p.watched, peer)
		}
	}
	for _, peer := range members {
		if p.watched[peer] != nil || peer.Liveness == p.app.endpoint() {
			continue
		}
		ctx, cancel := context.WithCancel(p.ctx)
		p.watched[peer] = cancel
		p.wait.Go(func() {
			if p.watch(ctx, peer) {
				p.remove(peer)
			}
		})
	}
}

// watch reports whether a process has ended before ctx.
func (p *peers) watch(ctx context.Context, peer assign.Peer) bool {
	a := p.app
	log := a.log.With().Str("process", peer.Process).Str("address", peer.Liveness.Address).Logger()
	reached, warned := false, false
	ended := liveness.Endpoint(peer.Liveness).Watch(ctx, func(err error) {
		switch {
		case err == nil:
			reached = true
			a.metrics.watched.Inc()
			log.Info().Msg("watching another process")
		case !warned:
			warned = true
			log.Warn().Err(err).Msg("cannot reach the liveness port of another process; if it dies, its tasks may wait for the session timeout")
		}
	})
	if reached {
		a.metrics.watched.Dec()
	}
	return ended
}

// remove removes a process that has ended from the group.
func (p *peers) remove(peer assign.Peer) {
	a := p.app
	// All processes try this, and only the one that succeeds continues. None does if the process has left by itself.
	if !a.removeMember(p.ctx, peer, "refused") {
		return
	}
	a.log.Warn().Str("process", peer.Process).Str("address", peer.Liveness.Address).
		Msg("removed a process that refuses connections from the group; its tasks move now")
	a.group.Rejoin()
	a.abortTransactions(p.ctx, peer, 0)
}

// removeTimeout limits each request about a process that has ended. The timeouts of the cluster have the same effect later.
const removeTimeout = 10 * time.Second

// removeMember removes another process from the group and reports whether it was a member. This is safe even if the
// process is alive: the group rejects its commits, as it does after a session timeout.
func (a *App) removeMember(ctx context.Context, peer assign.Peer, reason string) bool {
	limited, cancel := context.WithTimeout(ctx, removeTimeout)
	defer cancel()
	removed, err := a.client.RemoveMember(limited, a.cfg.AppID, peer.Member, "the process has ended ("+reason+")")
	if err != nil && ctx.Err() == nil {
		a.log.Warn().Err(err).Str("process", peer.Process).Msg("removing a process from the group failed; its tasks move after the session timeout")
	}
	if removed {
		a.metrics.removed.WithLabelValues(reason).Inc()
	}
	return removed
}

// abortTransactions aborts the open transactions of another process, from firstWorker on. They block the offsets of its
// tasks and all consumers of committed records.
func (a *App) abortTransactions(ctx context.Context, peer assign.Peer, firstWorker int) {
	if a.cfg.Guarantee != ExactlyOnce {
		return
	}
	limited, cancel := context.WithTimeout(ctx, removeTimeout)
	defer cancel()
	var wait sync.WaitGroup
	for worker := firstWorker; worker < min(peer.Workers, maxWorkers); worker++ {
		wait.Go(func() {
			id := a.transactionalIDOf(peer.Process, worker)
			if err := a.client.Fence(limited, id, a.cfg.TransactionTimeout); err != nil && ctx.Err() == nil {
				a.log.Warn().Err(err).Str("transactional_id", id).Msg("aborting the transaction of a removed process failed; its tasks wait for the transaction timeout")
			}
		})
	}
	wait.Wait()
}
