package broker

import (
	"context"
	"crypto/rand"
	"fmt"
	"net"
	"slices"
	"sync"

	"github.com/leatlog/leat/broker/internal/cluster/datadir"
	"github.com/leatlog/leat/broker/internal/cluster/node"
	"github.com/leatlog/leat/broker/internal/cluster/quorum"
	"github.com/leatlog/leat/broker/internal/net/gossip"
)

// clustered reports whether other nodes can reach this one.
func (c *Config) clustered() bool { return c.Gossip != "" }

// mayHaveForgottenItsCluster reports whether this node would form a cluster on its own, at an address that others may know.
//
// Suppose that a single broker has grown into a cluster, and then loses its disk. Its command has no --join, so it would
// form a second cluster and acknowledge the clients' records there. The other nodes keep calling its gossip address, so
// it listens for them first.
func (c *Config) mayHaveForgottenItsCluster() bool {
	_, port, err := splitAddress(c.Gossip)
	hasFixedAddress := err == nil && port != 0
	return hasFixedAddress && c.BootstrapExpect == 1 && len(c.Join) == 0
}

// startMembership finds the other nodes, and returns when this node knows its cluster and its id.
func (b *Broker) startMembership(ctx context.Context) error {
	identity, err := datadir.ReadIdentity(b.disk, b.cfg.DataDir)
	if err != nil {
		return err
	}
	if err := checkNodeID(identity, &b.cfg); err != nil {
		return err
	}
	b.book, err = node.OpenAddressBook(b.disk, b.cfg.DataDir, b.logger)
	if err != nil {
		return err
	}
	if err := b.rejoinIfOutdated(); err != nil {
		return err
	}
	if err := b.bindInternal(); err != nil {
		return err
	}
	isNew := identity.Cluster == ""
	var origin originFunc
	if isNew {
		if origin, err = b.planOrigin(ctx); err != nil {
			return err
		}
	}
	known := make(chan struct{})
	if err := b.openMembership(identity, origin, func() { close(known) }); err != nil {
		return err
	}
	if err := b.startGossip(); err != nil {
		return err
	}
	b.membership.Start()
	b.started("membership", neverFails(b.membership.Close))
	if err := b.awaitCluster(ctx, known); err != nil {
		return err
	}
	outcome := b.membership.Outcome()
	b.cfg.NodeID = outcome.Node
	if isNew {
		if err := b.seedQuorum(ctx, outcome); err != nil {
			return err
		}
	}
	return keepIdentity(identity, b.disk, b.cfg.DataDir, outcome)
}

func (b *Broker) openMembership(identity datadir.Identity, origin originFunc, known func()) error {
	controls := slices.Contains(b.cfg.Roles, ControllerRole)
	cfg := node.MembershipConfig{Runtime: b.runtime(), Random: rand.Reader, Logger: b.logger, Book: b.book, Known: known, Fatal: b.fail,
		Voter: b.cfg.tuning.AutoJoin && controls,
		Meta:  gossip.Meta{Broker: slices.Contains(b.cfg.Roles, BrokerRole), Controller: controls, Rack: b.cfg.Rack, Internal: b.internalAddress, Client: b.Addr()}}
	if b.cfg.clustered() {
		cfg.Gossip = &b.gossip
	}
	self := quorum.Candidate{Node: b.cfg.NodeID, Controller: controls, Expect: b.cfg.BootstrapExpect, Address: b.cfg.Gossip,
		Broker: cfg.Meta.Broker, Rack: b.cfg.Rack}
	if identity.Node > 0 {
		self.Node = identity.Node
	}
	if self.Node == 0 {
		self.Node = -1
	}
	// A node that was in a cluster must not form another one.
	onlyJoins := len(b.cfg.Join) > 0 && b.cfg.BootstrapExpect == 1
	if onlyJoins || !controls || identity.Cluster != "" {
		self.Expect = 0
	}
	if b.cfg.mayHaveForgottenItsCluster() {
		cfg.Listen = b.cfg.tuning.Cluster.Session
	}
	cfg.Formation = quorum.FormationConfig{Dir: b.cfg.quorumDir(), FS: b.disk, Self: self, Origin: origin}
	var err error
	b.membership, err = node.OpenMembership(cfg)
	if err != nil {
		return err
	}
	if !b.cfg.clustered() && b.membership.Outcome() == nil {
		return fmt.Errorf("%w: data directory %s belongs to cluster %s, but its quorum directory %s is missing: restore it or join the cluster again",
			ErrConfig, b.cfg.DataDir, identity.Cluster, b.cfg.quorumDir())
	}
	return nil
}

// startGossip joins the network of nodes.
func (b *Broker) startGossip() error {
	if !b.cfg.clustered() {
		return nil
	}
	keys := b.nodeSecurity.keys()
	join := slices.Clone(b.cfg.Join)
	for _, address := range b.book.Gossip() {
		if !slices.Contains(join, address) {
			join = append(join, address)
		}
	}
	var g *gossip.Gossip
	err := b.bindKeepingPort("gossip.listener", b.cfg.Gossip, b.book.Page().Gossip, func(address string) (err error) {
		g, err = gossip.Start(gossip.Config{Name: b.membership.Name(), Bind: address, Label: b.cfg.ClusterName, Keys: keys,
			TLS: b.nodeSecurity.tls, Refused: b.nodeSecurity.refused,
			Join: join, Meta: b.membership.Meta(), Logger: b.logger, Gone: b.membership.Missed,
			Received: func(from string, message []byte) { b.membership.Receive(from, slices.Clone(message)) },
		})
		return err
	})
	if err != nil {
		return err
	}
	b.gossip = gossipNetwork{g, newCourier(g.Send)}
	b.started("gossip", b.gossip.leave)
	b.followKeys(keys)
	b.cfg.Gossip = g.Address()
	return b.book.Keep(func(p *node.AddressPage) { p.Gossip = b.cfg.Gossip })
}

// bindKeepingPort calls bind with the configured address. If its port is 0, the port from the previous run is tried
// first, so that other nodes can still find this node after a restart.
//
// There is no point in checking first whether the port is free, since it could be taken right after the check.
func (b *Broker) bindKeepingPort(setting, address, earlier string, bind func(address string) error) error {
	host, port, err := splitAddress(address)
	_, earlierPort, earlierErr := net.SplitHostPort(earlier)
	if err != nil || port != 0 || earlierErr != nil {
		return bind(address)
	}
	taken := bind(net.JoinHostPort(host, earlierPort))
	if taken == nil {
		return nil
	}
	if err := bind(address); err != nil {
		return err
	}
	b.logger.Warn().Err(taken).Str("setting", setting).
		Msg("the port of the last run is not available, so this node uses another one: set a port if the address must not change")
	return nil
}

// gossipNetwork implements [node.Gossip].
type gossipNetwork struct {
	*gossip.Gossip
	courier *courier
}

func (g *gossipNetwork) Send(to string, message []byte) { g.courier.post(to, message) }

// leave stops gossip. Unless ctx is already done, it first announces that this node is leaving.
func (g *gossipNetwork) leave(ctx context.Context) error {
	g.courier.close()
	if ctx.Err() != nil {
		return g.Kill()
	}
	return g.Close()
}

// courier sends gossip messages in the background, with one queue per member. Messages are dropped when a queue is
// full, which is safe because the membership protocol retries.
type courier struct {
	send func(to string, body []byte) error

	tasks  sync.WaitGroup
	mu     sync.Mutex
	closed bool
	queues map[string][][]byte // a member has an entry while its delivery goroutine runs
}

// maxQueuedMessages is the maximum number of messages queued for one member.
const maxQueuedMessages = 16

func newCourier(send func(to string, body []byte) error) *courier {
	return &courier{send: send, queues: map[string][][]byte{}}
}

func (c *courier) post(to string, body []byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	queue, busy := c.queues[to]
	if c.closed || len(queue) >= maxQueuedMessages {
		return
	}
	c.queues[to] = append(queue, body)
	if !busy {
		c.tasks.Go(func() { c.deliver(to) })
	}
}

func (c *courier) deliver(to string) {
	for {
		c.mu.Lock()
		queue := c.queues[to]
		if len(queue) == 0 || c.closed {
			delete(c.queues, to)
			c.mu.Unlock()
			return
		}
		c.queues[to] = queue[1:]
		c.mu.Unlock()
		_ = c.send(to, queue[0]) // ignore the error: the membership protocol retries
	}
}

func (c *courier) close() {
	c.mu.Lock()
	c.closed = true
	c.mu.Unlock()
	c.tasks.Wait()
}
