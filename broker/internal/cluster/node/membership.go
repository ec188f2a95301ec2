package node

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"github.com/leatlog/leat/broker/internal/cluster/quorum"
	"github.com/leatlog/leat/broker/internal/net/gossip"
	"github.com/leatlog/leat/broker/internal/scheduling"
	"github.com/leatlog/leat/broker/internal/workqueue"
	"github.com/leatlog/leat/internal/kafka/metadata"
)

// MembershipConfig configures a [Membership]. All fields are required unless their comment says
// otherwise.
type MembershipConfig struct {
	scheduling.Runtime
	Random io.Reader // safe for concurrent use
	Logger zerolog.Logger
	// Formation configures how this node forms the first quorum.
	Formation quorum.FormationConfig
	// Listen is how long this node waits to be found by an existing cluster before it forms a new one. It may be 0.
	Listen time.Duration
	// Meta describes this node to the others.
	Meta gossip.Meta
	// Gossip finds the other nodes. It is nil for a cluster of one node.
	Gossip Gossip
	Book   *AddressBook
	// Voter makes this node a voter after it has joined a cluster, even if it has never been one.
	Voter bool
	// Known is called once, as soon as both the cluster ID and this node's ID are known.
	Known func()
	Fatal func(error)
}

// Gossip finds the other nodes. Its information may be outdated.
type Gossip interface {
	Members() []gossip.Member // including this node
	SetMeta(gossip.Meta)
	Address() string // gossip address of this node
	// Send sends a message to the member with this name. It does not block. Messages can be lost.
	Send(to string, message []byte)
}

// Membership forms a cluster with the nodes that gossip finds, or joins an existing one. Afterwards
// it keeps this node in the quorum.
type Membership struct {
	cfg       MembershipConfig
	formation *quorum.Formation
	outcome   atomic.Pointer[quorum.Outcome]
	started   atomic.Bool
	node      atomic.Pointer[Node] // nil before [Node.Start]

	events  workqueue.Queue
	ticks   int
	failed  bool   // after an error, the formation must not be used
	refused string // the last logged reason why the cluster refused this node
}

// envelope is the JSON message that nodes exchange about membership. Exactly one field is set.
type envelope struct {
	Formation json.RawMessage `json:"formation,omitempty"`
	Join      *joinRequest    `json:"join,omitempty"`
	Joined    *joinAnswer     `json:"joined,omitempty"`
	Claim     *voterClaim     `json:"claim,omitempty"`
	Denied    *voterClaim     `json:"denied,omitempty"`
}

// joinRequest asks the active controller to add a replica to the quorum.
type joinRequest struct {
	Directory quorum.Directory `json:"directory"`
	Node      int32            `json:"node"` // -1 asks the controller to assign an ID
	Voter     bool             `json:"voter"`
}

type joinAnswer struct {
	Cluster string `json:"cluster"`
	Node    int32  `json:"node"`
	Error   string `json:"error,omitempty"`
}

const (
	// formationTick is the time between two ticks of the formation.
	formationTick = 100 * time.Millisecond
	// joinTicks is the number of ticks between two requests to join.
	joinTicks = 5
)

// MemberName returns the gossip name of the node that owns data directory d.
func MemberName(d quorum.Directory) string { return fmt.Sprintf("%08x", uint32(d)) }

func directoryOf(name string) (quorum.Directory, bool) {
	n, err := strconv.ParseUint(name, 16, 32)
	return quorum.Directory(n), err == nil
}

// OpenMembership loads the stored membership state. A single-node cluster is formed immediately.
func OpenMembership(cfg MembershipConfig) (*Membership, error) {
	m := &Membership{cfg: cfg}
	m.events.Go = cfg.Go
	f := cfg.Formation
	f.Logger = cfg.Logger
	f.ListenTicks = int(cfg.Listen / formationTick)
	f.NewDirectory = func() (quorum.Directory, error) { return quorum.NewDirectory(cfg.Random) }
	f.NewClusterID = func() (string, error) {
		id, err := metadata.NewUUID(cfg.Random)
		return id.String(), err
	}
	f.Send = func(to quorum.Directory, message []byte) { m.send(MemberName(to), envelope{Formation: message}) }
	var err error
	m.formation, err = quorum.OpenFormation(f)
	if err != nil {
		return nil, err
	}
	return m, errors.Join(m.formation.See(nil), m.conclude())
}

// Start begins to form or to join a cluster. The caller must call Close.
func (m *Membership) Start() {
	if m.cfg.Gossip == nil {
		return
	}
	m.formation.Located(m.cfg.Gossip.Address())
	m.started.Store(true)
	m.next()
}

// next runs a tick, and schedules the next one unless the membership is closed.
func (m *Membership) next() {
	if m.put(m.tick) {
		m.cfg.AfterFunc(formationTick, m.next)
	}
}

// put queues step to run on the event queue. It returns false if the membership is closed.
func (m *Membership) put(step func() error) bool {
	return m.events.Put(func() {
		if m.failed {
			return
		}
		if err := step(); err != nil {
			m.failed = true
			m.cfg.Fatal(fmt.Errorf("membership: %w", err))
		}
	})
}

// Close stops the membership. It does not tell the other nodes.
func (m *Membership) Close() { m.events.Close(func() {}) }

// Outcome returns the cluster that this node has formed or found, or nil if there is none yet. Its Node field is -1
// until the cluster has assigned an ID.
func (m *Membership) Outcome() *quorum.Outcome { return m.outcome.Load() }

// Name returns the gossip name of this node.
func (m *Membership) Name() string { return MemberName(m.formation.Self().Directory) }

// ClusterID returns the cluster's ID, or "" if it isn't known yet.
func (m *Membership) ClusterID() string {
	if o := m.Outcome(); o != nil && o.Cluster != "" {
		return o.Cluster
	}
	return m.image().ClusterID()
}

// image returns the published metadata.
func (m *Membership) image() *metadata.Image {
	if n := m.node.Load(); n != nil {
		return n.Log.Published()
	}
	return metadata.Empty()
}

// members returns the nodes that gossip has found.
func (m *Membership) members() []gossip.Member {
	if !m.started.Load() {
		return nil
	}
	return m.cfg.Gossip.Members()
}

// Meta returns the description of this node for gossip.
func (m *Membership) Meta() gossip.Meta {
	meta := m.cfg.Meta
	meta.Expect = m.formation.Self().Expect
	meta.Node = m.formation.Self().Node
	if o := m.Outcome(); o != nil {
		meta.Node = o.Node
		meta.Cluster = m.ClusterID()
	}
	if n := m.node.Load(); n != nil && n.Quorum.Role() == quorum.Voter {
		meta.Controller = true // if no controller has survived, a recovery makes a broker the voter
	}
	return meta
}

// Missed must be called when gossip reports that a node has left or failed.
func (m *Membership) Missed(was gossip.Meta) {
	if n := m.node.Load(); n != nil && was.Broker && was.Node > 0 {
		n.Suspicions.Raise(was.Node)
	}
}

// RunningBrokers returns the number of brokers that gossip sees, whether or not they have registered. It includes
// brokers that are still joining, and so don't know the cluster ID yet.
func (m *Membership) RunningBrokers() int {
	cluster := m.ClusterID()
	count := 0
	for _, x := range m.members() {
		foreign := x.Cluster != "" && x.Cluster != cluster
		if x.Broker && !foreign {
			count++
		}
	}
	return count
}

// Address returns the inter-node address of a node. It comes from gossip, from the metadata or,
// after a restart, from the address book.
func (m *Membership) Address(node int32) (string, bool) {
	for _, x := range m.members() {
		if x.Node == node && x.Internal != "" {
			return x.Internal, true
		}
	}
	if b, ok := m.image().Broker(node); ok {
		if l, ok := b.Listener(InterNode); ok {
			return net.JoinHostPort(l.Host, strconv.Itoa(int(l.Port))), true
		}
	}
	return m.cfg.Book.address(node)
}

func (m *Membership) tick() error {
	members := m.members()
	if err := errors.Join(m.formation.See(candidates(members)), m.formation.Tick(), m.conclude()); err != nil {
		return err
	}
	if err := m.cfg.Book.remember(members, m.cfg.Gossip.Address()); err != nil {
		return err
	}
	// Announce this node's description again. If the node lost its disk, gossip may still be spreading the old
	// description.
	m.cfg.Gossip.SetMeta(m.Meta())
	if err := m.noteVote(); err != nil {
		return err
	}
	m.restoreVotes(members)
	if m.ticks%joinTicks == 0 {
		m.join(members)
		m.forgetStopped()
	}
	m.ticks++
	return nil
}

func candidates(members []gossip.Member) []quorum.Candidate {
	var list []quorum.Candidate
	for _, x := range members {
		if d, ok := directoryOf(x.Name); ok {
			list = append(list, quorum.Candidate{Directory: d, Node: x.Node, Address: x.Address, Controller: x.Controller, Expect: x.Expect, Cluster: x.Cluster,
				Broker: x.Broker, Rack: x.Rack})
		}
	}
	return list
}

// conclude publishes the result of the formation.
func (m *Membership) conclude() error {
	o, before := m.formation.Outcome(), m.Outcome()
	if o == nil || (before != nil && before.Node == o.Node) {
		return nil
	}
	m.outcome.Store(o)
	if o.Node >= 0 {
		m.cfg.Known()
	}
	return nil
}

// join asks the controllers to add this node to the quorum, and to make it a voter if that is
// configured. It is called repeatedly until the node is a member. A node that was a voter before
// does not ask for its vote again, because an operator may have removed it.
func (m *Membership) join(members []gossip.Member) {
	o := m.Outcome()
	n := m.node.Load()
	if o == nil || (n == nil && o.Node >= 0) { // the node is starting
		return
	}
	request := joinRequest{Directory: o.Directory, Node: o.Node, Voter: m.cfg.Voter && m.cfg.Book.Page().Voted != o.Directory}
	if n != nil && hasJoined(n, request) {
		return
	}
	for _, x := range members {
		if x.Controller && x.Cluster == o.Cluster && x.Address != m.cfg.Gossip.Address() {
			m.send(x.Name, envelope{Join: &request})
		}
	}
}

// hasJoined reports whether a node already has the role in the quorum that it would ask for.
func hasJoined(n *Node, request joinRequest) bool {
	return n.Quorum.Role() == quorum.Voter || (n.Quorum.Role() == quorum.Learner && !request.Voter && !n.Quorum.Unheard())
}

// restoreVotes lets controllers that have returned with a new data directory vote again.
func (m *Membership) restoreVotes(members []gossip.Member) {
	n := m.node.Load()
	if n == nil {
		return
	}
	if leader, _ := n.Log.Leader(); leader != n.ID {
		return
	}
	n.Quorum.RestoreVotes(func(r quorum.Replica) bool {
		return slices.ContainsFunc(members, func(x gossip.Member) bool { return x.Controller && x.Name == MemberName(r.Directory) })
	})
}

// forgetStopped removes learners from the quorum once their brokers have stopped and been unregistered.
func (m *Membership) forgetStopped() {
	if n := m.node.Load(); n != nil {
		image := m.image()
		n.Quorum.ForgetStopped(func(id int32) bool {
			_, ok := image.Broker(id)
			return ok
		})
	}
}

// noteVote records in the address book that this node has been a voter.
func (m *Membership) noteVote() error {
	o := m.Outcome()
	n := m.node.Load()
	if o == nil || n == nil || !n.Quorum.Voted() || m.cfg.Book.Page().Voted == o.Directory {
		return nil
	}
	return m.cfg.Book.Keep(func(p *AddressPage) { p.Voted = o.Directory })
}

func (m *Membership) send(to string, e envelope) {
	data, err := json.Marshal(e)
	if err != nil {
		m.cfg.Logger.Error().Err(err).Msg("cannot encode a message to another node. This is a bug: please report it")
		return
	}
	if m.started.Load() {
		m.cfg.Gossip.Send(to, data)
	}
}

// Receive handles a membership message from another node.
func (m *Membership) Receive(from string, message []byte) {
	if m.started.Load() {
		m.put(func() error { return m.receive(from, message) })
	}
}

func (m *Membership) receive(from string, message []byte) error {
	var e envelope
	if err := json.Unmarshal(message, &e); err != nil {
		m.cfg.Logger.Debug().Err(err).Str("from", from).Msg("cannot read a message from another node")
		return nil
	}
	switch {
	case e.Formation != nil:
		return errors.Join(m.formation.Receive(e.Formation), m.conclude())
	case e.Join != nil:
		m.accept(from, *e.Join)
	case e.Joined != nil:
		return m.joined(*e.Joined)
	case e.Claim != nil:
		m.checkClaim(from, e.Claim)
	case e.Denied != nil:
		m.denied(e.Denied)
	}
	return nil
}

// accept adds a node to the quorum if this node is the active controller.
func (m *Membership) accept(from string, r joinRequest) {
	n := m.node.Load()
	cluster := m.ClusterID()
	if n == nil || cluster == "" {
		return
	}
	used := map[int32]bool{}
	for _, b := range m.image().Brokers() {
		used[b.ID] = true
	}
	for _, x := range m.members() {
		used[x.Node] = true
	}
	request := quorum.JoinRequest{Directory: r.Directory, Node: r.Node, Voter: r.Voter, Used: func(id int32) bool { return used[id] }}
	n.Quorum.Join(request, func(joined quorum.Replica, err error) {
		switch {
		case err == nil:
			m.send(from, envelope{Joined: &joinAnswer{Cluster: cluster, Node: joined.Node}})
		case errors.Is(err, quorum.ErrNodeInUse):
			m.send(from, envelope{Joined: &joinAnswer{Cluster: cluster, Node: r.Node, Error: err.Error()}})
		default:
			m.cfg.Logger.Debug().Err(err).Str("from", from).Msg("cannot add a node to the quorum now")
		}
	})
}

// joined handles the answer to a join request, and stores the node ID that the cluster assigned.
func (m *Membership) joined(a joinAnswer) error {
	o := m.formation.Outcome()
	switch {
	case o == nil || a.Cluster != o.Cluster:
		return nil
	case a.Error != "":
		if a.Error != m.refused {
			m.refused = a.Error
			m.cfg.Logger.Error().Str("reason", a.Error).Msg("the cluster refuses this node. Check whether another node has the same id. Trying again")
		}
		return nil
	case o.Node >= 0:
		return nil
	}
	if err := m.formation.Named(a.Node); err != nil {
		return err
	}
	m.cfg.Logger.Info().Int32("node", a.Node).Str("cluster", a.Cluster).Msg("joined the cluster")
	return m.conclude()
}
