package broker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/leatlog/leat/broker/internal/cluster/node"
	"github.com/leatlog/leat/broker/internal/net/peer"
	"github.com/leatlog/leat/broker/internal/net/server"
)

// bindInternal binds the inter-node listener. If the setting has no port, the listener keeps its
// earlier port if that is free.
func (b *Broker) bindInternal() error {
	if !b.cfg.clustered() {
		return nil
	}
	address := b.cfg.Internal
	if address == "" {
		host, _, err := splitAddress(b.listeners[0].address)
		if b.cfg.Listener != nil || err != nil {
			host = "127.0.0.1"
		}
		address = net.JoinHostPort(host, "0")
	}
	host, _, err := splitAddress(address)
	if err != nil {
		return invalid("inter.node.listener", address, err.Error())
	}
	if err := b.secureNodes(address); err != nil {
		return err
	}
	var l net.Listener
	err = b.bindKeepingPort("inter.node.listener", address, b.book.Page().Internal, func(address string) (err error) {
		l, err = net.Listen("tcp", address)
		return err
	})
	if err != nil {
		return fmt.Errorf("inter-node listener: listen on %s: %w", address, err)
	}
	b.internal = l
	b.started("inter-node listener", func(context.Context) error {
		if b.peerListener != nil {
			return b.peerListener.Close()
		}
		return l.Close()
	})
	bound := l.Addr().(*net.TCPAddr)
	if isAnyHost(host) {
		host = b.listeners[0].registered().Host
	}
	b.internalAddress = cmp.Or(b.cfg.tuning.Cluster.Advertise, net.JoinHostPort(host, fmt.Sprint(bound.Port)))
	return b.book.Keep(func(p *node.AddressPage) {
		p.Internal = bound.String()
		p.History = p.History.Begin(time.Now().UnixMilli())
	})
}

// startPeers creates the client for requests to the other nodes.
func (b *Broker) startPeers(context.Context) error {
	if !b.cfg.clustered() {
		return nil
	}
	b.peers = peer.NewClient(peer.Config{Self: b.self(), Address: b.membership.Address, ClusterID: b.membership.ClusterID, Logger: b.logger,
		Keys: b.nodeSecurity.keys, TLS: b.nodeSecurity.tls,
		Lineage: b.lineage, Judged: b.obeyVerdict})
	b.started("connections to nodes", neverFails(b.peers.Close))
	return nil
}

// self identifies this node to the others.
func (b *Broker) self() peer.Identity {
	o := b.membership.Outcome()
	return peer.Identity{Node: o.Node, Directory: node.MemberName(o.Directory)}
}

// listenToNodes accepts the connections of the other nodes.
func (b *Broker) listenToNodes() error {
	if !b.cfg.clustered() {
		return nil
	}
	b.peerListener = peer.NewListener(b.internal, peer.ListenerConfig{Self: b.self(), ClusterID: b.membership.ClusterID, Logger: b.logger,
		Keys: b.nodeSecurity.keys, TLS: b.nodeSecurity.tls, Refused: b.nodeSecurity.refused, Judge: b.judgeDialer,
		APIs:  b.internalAPIs,
		Guest: b.acceptGuest,
		Ended: func(from peer.Identity) { b.node.Suspicions.Raise(from.Node) },
		Receive: func(from peer.Identity, message []byte) {
			b.node.Suspicions.Hear(from.Node)
			b.node.Quorum.Receive(message)
		},
	})
	b.greetNodes()
	return nil
}

// internalAPIs returns the APIs that this node serves to others.
func (b *Broker) internalAPIs() []peer.API {
	var list []peer.API
	if t := b.internalTable.Load(); t != nil {
		for _, r := range t.Rows() {
			list = append(list, peer.API{Key: r.Key, Min: r.Min, Max: r.Max})
		}
	}
	return list
}

// serveNodes serves the requests of the other nodes.
func (b *Broker) serveNodes(context.Context) error {
	if !b.cfg.clustered() {
		return nil
	}
	table, handle := b.node.NodeHandler()
	s := server.New(server.Config{Table: table, Handle: handle, Overlap: true, Logger: b.logger, Metrics: b.metrics,
		Limits: server.Limits{RequestBytes: int(b.cfg.tuning.Limits.RequestBytes), OrdinaryBytes: int(b.cfg.tuning.Limits.RequestBytes), Idle: b.cfg.tuning.Limits.ConnectionIdle}})
	done := make(chan struct{})
	go func() {
		defer close(done)
		if err := s.Serve(b.peerListener, node.InterNode); !errors.Is(err, server.ErrClosed) {
			b.fail(fmt.Errorf("the inter-node listener failed: %w", err))
		}
	}()
	b.internalTable.Store(table)
	b.started("server of nodes", func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, nodesDrainTimeout)
		defer cancel()
		_ = s.Shutdown(ctx) // the other nodes try again
		<-done
		return nil
	})
	return nil
}
