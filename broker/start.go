package broker

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/leatlog/leat/broker/internal/access/login"
	"github.com/leatlog/leat/broker/internal/cluster/olddir"
	"github.com/leatlog/leat/broker/internal/handler"
	"github.com/leatlog/leat/broker/internal/log/storage"
	"github.com/leatlog/leat/broker/internal/net/server"
	"github.com/leatlog/leat/internal/kafka/wire"
)

// start starts the broker's components in order. Even if it fails, Shutdown must be called to stop the components
// that did start.
func (b *Broker) start(ctx context.Context) error {
	b.warnAboutIgnoredSettings()
	if b.cfg.emptyRack && b.cfg.Rack == "" {
		b.logger.Warn().Msg("broker.rack is empty, so all replicas of a partition may end up in one zone. Set it to this node's zone. " +
			"On Kubernetes, check that the pod has the label topology.kubernetes.io/zone")
	}
	if !b.cfg.tuning.Limits.ValidateBatches {
		b.logger.Warn().Msg("batch.validation.enable is false: a faulty producer can store records that consumers cannot read")
	}
	if b.cfg.Flush != FlushSync {
		b.logger.Warn().Str("flush", string(b.cfg.Flush)).
			Msg("records are acknowledged before they are on disk, so a machine crash can lose them")
	}
	for _, step := range []func(context.Context) error{
		b.openAudit, b.openListeners, b.openBackups, b.openDirectory, b.startAdmin, b.startMembership, b.startPeers, b.startNode,
		b.exposeNode, b.serveNodes, b.regainVote, b.restoreReplicas, b.register, b.awaitOtherBrokers, b.createInitialUsers,
		b.startBackup, b.serve,
	} {
		if err := step(ctx); err != nil {
			return err
		}
		if err := ctx.Err(); err != nil {
			return fmt.Errorf("start the broker: %w", err)
		}
	}
	return nil
}

func (b *Broker) openDirectory(context.Context) error {
	// Opening the directory changes files, so their format must be checked first.
	if _, err := olddir.Convert(storage.Env{FS: b.disk, Now: time.Now, Logger: b.logger}, b.cfg.DataDir); err != nil {
		return err
	}
	files := newFileBudget()
	directory, err := storage.OpenDirectory(storage.Env{FS: b.disk, Now: time.Now, Logger: b.logger, Files: storage.NewFileCache(files.logs),
		JournalLogs: files.journaled, Synced: b.metrics.synced, KeepFree: b.cfg.tuning.MinFree}, b.cfg.DataDir)
	if err != nil {
		return err
	}
	b.directory = directory
	b.started("data directory", func(context.Context) error { return directory.Close() })
	return nil
}

// serve starts to serve clients.
func (b *Broker) serve(ctx context.Context) error {
	b.warnAboutACLs()
	b.warnAboutMinInSync()
	policies := map[string]*login.Policy{}
	for _, l := range b.listeners {
		policies[l.name] = l.policy
	}
	h := b.node.Handler()
	limits, err := b.serverLimits(ctx, &b.cfg.tuning.Limits)
	if err != nil {
		return err
	}
	s := server.New(server.Config{Table: h.Table(), Handle: b.unlessHung(h.Handle), Logins: policies, Logger: b.logger, Metrics: b.metrics,
		Quotas: server.Quotas{Connect: b.quotas.Connect, Admit: h.Admit, Worked: h.Worked},
		Limits: limits})
	b.followLimits(s)
	var serving sync.WaitGroup
	serve := func(socket net.Listener, name string) {
		serving.Go(func() {
			if err := s.Serve(socket, name); !errors.Is(err, server.ErrClosed) {
				b.fail(fmt.Errorf("the listener failed: %w", err))
			}
		})
	}
	for _, l := range b.listeners {
		serve(l.socket, l.name)
	}
	serve(b.local, b.listeners[0].name)
	b.started("server", func(ctx context.Context) error {
		// Answer the requests that are waiting in the coordinators, so that their connections can drain.
		b.node.Coordinators.Close()
		ctx, cancel := context.WithTimeout(ctx, drainTimeout)
		defer cancel()
		err := s.Shutdown(ctx)
		serving.Wait()
		if errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled) {
			b.logger.Warn().Msg("closed connections that were still waiting for a response")
			return nil
		}
		return err
	})
	b.started("leadership", func(ctx context.Context) error {
		b.leave(ctx)
		return b.resign(ctx) // resign while this node can still learn who succeeds it
	})
	b.ready.Store(true)
	b.logger.Info().Int32("node", b.cfg.NodeID).Str("address", b.Addr()).Str("cluster", b.ClusterID()).
		Str("flush", string(b.cfg.Flush)).Msg("broker ready")
	return nil
}

// unlessHung wraps handle to close client connections while this node's disk is hung and other brokers are taking
// over. Such a node can't store new metadata, so it would keep telling clients that it is the leader.
func (b *Broker) unlessHung(handle func(context.Context, *wire.Request, wire.Responder)) func(context.Context, *wire.Request, wire.Responder) {
	return func(ctx context.Context, request *wire.Request, respond wire.Responder) {
		if b.node.Disk.HandsOver() {
			respond(wire.Response{Close: true})
			return
		}
		handle(ctx, request, respond)
	}
}

// nodesDrainTimeout is how long shutdown waits for in-flight requests from other nodes.
const nodesDrainTimeout = 500 * time.Millisecond

// drainTimeout is how long shutdown waits for in-flight client requests.
const drainTimeout = 5 * time.Second

// handlers returns the settings of the request handlers.
func (c *Config) handlers() handler.Config {
	h := c.tuning.Handlers
	h.AutoCreateTopics = *c.Topics.AutoCreate
	h.DefaultPartitions = c.Topics.Partitions
	h.DefaultReplication = c.Topics.Replication
	h.TopicDefaults = c.Topics.Defaults
	h.GroupDefaults = c.tuning.Groups.rules().Default
	h.Authorization = c.tuning.ACLs.authorization()
	h.TrustBatches = !c.tuning.Limits.ValidateBatches
	h.FetchSessions = int(c.tuning.Limits.FetchSessions)
	h.Broker = c.describe()
	return h
}
