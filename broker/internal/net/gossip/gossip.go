// Package gossip discovers a cluster's nodes, with their addresses and roles, using hashicorp/memberlist. It is only
// for discovery: its view may be stale and may differ between nodes. The metadata quorum is the authority on
// membership, leadership and liveness.
//
// It ignores nodes that use a different label, lack the right key or certificate, or belong to another cluster. Two
// clusters on the same network therefore never merge.
package gossip

import (
	"bytes"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"
	"github.com/rs/zerolog"

	"github.com/leatlog/leat/internal/wake"
)

// Meta describes a node to the others. Its JSON encoding must fit in 512 bytes.
type Meta struct {
	Node       int32  `json:"n"` // -1 until the node has an ID
	Broker     bool   `json:"b,omitempty"`
	Controller bool   `json:"v,omitempty"`
	Rack       string `json:"r,omitempty"`
	Cluster    string `json:"c,omitempty"` // cluster ID; empty until the node has joined one
	Internal   string `json:"i,omitempty"` // HOST:PORT of the inter-node listener
	Client     string `json:"k,omitempty"` // HOST:PORT that clients connect to
	Expect     int    `json:"e,omitempty"` // number of controllers that form the cluster
}

// Member is a live node.
type Member struct {
	// Name identifies the data directory of the node.
	Name string
	// Address is the gossip address, HOST:PORT.
	Address string
	Meta
}

// Config configures a [Gossip].
type Config struct {
	// Name of this node. See [Member].
	Name string
	// Bind is the address to listen on, HOST:PORT, over UDP and TCP. Port 0 chooses a free port.
	Bind string
	// Label separates networks. Nodes ignore gossip with another label.
	Label string
	// Keys are encryption keys of 16, 24 or 32 bytes. The first is used to encrypt, and all are tried to decrypt. By
	// default, gossip isn't encrypted.
	Keys [][]byte
	// TLS, if set, sends all gossip over TLS connections. It is used for both dialing and accepting.
	TLS *tls.Config
	// Join lists other nodes' gossip addresses. This node keeps contacting any of them that aren't currently members.
	Join []string
	Meta Meta
	// Gone is called when a member leaves or fails. Like Received, it runs on one of memberlist's goroutines and must not
	// block.
	Gone func(Meta)
	// Received is called for each message from another member.
	Received func(from string, message []byte)
	// Refused is called for gossip without the right key or certificate. It must not block.
	Refused func(error)
	Logger  zerolog.Logger
}

const (
	// firstRetry is the interval between join attempts while this node is alone. After that, attempts continue every
	// laterRetry, in order to heal network partitions.
	firstRetry = 200 * time.Millisecond
	laterRetry = 2 * time.Second
	// leaveTimeout limits the time spent telling the other nodes that this node is leaving.
	leaveTimeout = 500 * time.Millisecond
	// updateTimeout limits the time to send a changed Meta.
	updateTimeout = time.Second
	// streamTimeout limits an exchange over TCP.
	streamTimeout = 2 * time.Second
)

// Gossip is this node's membership in the gossip network. It is safe for concurrent use.
type Gossip struct {
	cfg   Config
	list  *memberlist.Memberlist
	keys  *memberlist.Keyring // nil without keys
	stop  chan struct{}
	tasks sync.WaitGroup
	meta  chan struct{} // signaled when g.own changes

	mu       sync.Mutex
	own      Meta
	members  map[string]Member
	conflict error
}

// Start joins the network. It does not wait until another node answers.
func Start(cfg Config) (*Gossip, error) {
	if cfg.Gone == nil {
		cfg.Gone = func(Meta) {}
	}
	if cfg.Received == nil {
		cfg.Received = func(string, []byte) {}
	}
	if cfg.Refused == nil {
		cfg.Refused = func(error) {}
	}
	g := &Gossip{cfg: cfg, stop: make(chan struct{}), meta: make(chan struct{}, 1), own: cfg.Meta, members: map[string]Member{}}
	c, err := g.config()
	if err != nil {
		return nil, err
	}
	if n := len(g.NodeMeta(memberlist.MetaMaxSize)); n == 0 {
		return nil, fmt.Errorf("gossip: the description of this node exceeds %d bytes: use shorter names for rack and hosts", memberlist.MetaMaxSize)
	}
	c.Transport, err = listen(&g.cfg, c)
	if err != nil {
		return nil, fmt.Errorf("gossip at %s: %w", cfg.Bind, err)
	}
	g.keys = c.Keyring
	g.list, err = memberlist.Create(c)
	if err != nil {
		_ = c.Transport.Shutdown() // the first error is more important
		return nil, fmt.Errorf("gossip at %s: %w", cfg.Bind, err)
	}
	g.tasks.Go(g.run)
	return g, nil
}

func (g *Gossip) config() (*memberlist.Config, error) {
	c := memberlist.DefaultLANConfig()
	c.Name = g.cfg.Name
	c.Label = g.cfg.Label
	var err error
	c.BindAddr, c.BindPort, err = resolve(g.cfg.Bind)
	if err != nil {
		return nil, err
	}
	if len(g.cfg.Keys) > 0 {
		c.Keyring, err = memberlist.NewKeyring(g.cfg.Keys, g.cfg.Keys[0])
		if err != nil {
			return nil, fmt.Errorf("gossip: key: %w", err)
		}
	}
	// Clusters are small and have fast networks, so detect failures quickly.
	c.ProbeInterval = 500 * time.Millisecond
	c.ProbeTimeout = 250 * time.Millisecond
	c.GossipInterval = 100 * time.Millisecond
	c.PushPullInterval = 5 * time.Second
	c.TCPTimeout = streamTimeout
	c.DeadNodeReclaimTime = time.Second
	c.LogOutput = nil
	c.Logger = log.New(logWriter{&g.cfg}, "", 0)
	c.Delegate = g
	c.Events = g
	c.Alive = g
	c.Conflict = g
	return c, nil
}

// resolve splits HOST:PORT and resolves the host, because memberlist needs an IP address.
func resolve(address string) (host string, port int, err error) {
	host, text, err := net.SplitHostPort(address)
	if err == nil {
		port, err = strconv.Atoi(text)
	}
	if err != nil {
		return "", 0, fmt.Errorf("gossip: address %.200q: must be HOST:PORT", address)
	}
	if host == "" {
		return "0.0.0.0", port, nil
	}
	if net.ParseIP(host) != nil {
		return host, port, nil
	}
	found, err := net.LookupHost(host)
	if err != nil || len(found) == 0 {
		return "", 0, fmt.Errorf("gossip: address %.200q: %w", address, err)
	}
	return found[0], port, nil
}

// Address returns the gossip address of this node, HOST:PORT.
func (g *Gossip) Address() string {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.members[g.cfg.Name].Address
}

// Members returns the live nodes, including this one, sorted by name.
func (g *Gossip) Members() []Member {
	g.mu.Lock()
	defer g.mu.Unlock()
	return slices.SortedFunc(maps.Values(g.members), func(a, b Member) int { return strings.Compare(a.Name, b.Name) })
}

// SetMeta updates this node's description. The change reaches other nodes asynchronously.
func (g *Gossip) SetMeta(m Meta) {
	g.mu.Lock()
	same := g.own == m
	g.own = m
	g.mu.Unlock()
	if same {
		return
	}
	wake.Up(g.meta)
}

// SetKeys replaces the keys of a node that started with keys. There must be at least one.
func (g *Gossip) SetKeys(keys [][]byte) error {
	var err error
	for _, key := range keys {
		err = errors.Join(err, g.keys.AddKey(key))
	}
	err = errors.Join(err, g.keys.UseKey(keys[0]))
	for _, old := range slices.Backward(slices.Clone(g.keys.GetKeys())) {
		if !slices.ContainsFunc(keys, func(key []byte) bool { return bytes.Equal(key, old) }) {
			err = errors.Join(err, g.keys.RemoveKey(old))
		}
	}
	return err
}

// envelope is the encoded form of a message.
type envelope struct {
	From string `json:"f"`
	Body []byte `json:"b"`
}

// Send sends a message to a member over a new connection. It can block for some seconds. A nil
// error does not mean that the member received the message.
func (g *Gossip) Send(name string, message []byte) error {
	data, err := json.Marshal(envelope{g.cfg.Name, message})
	if err != nil {
		return err
	}
	g.mu.Lock()
	m, ok := g.members[name]
	g.mu.Unlock()
	if !ok {
		return fmt.Errorf("gossip: unknown member %.100q", name)
	}
	// Build a new Node, because memberlist modifies its own nodes concurrently.
	to, err := netip.ParseAddrPort(m.Address)
	if err != nil {
		return fmt.Errorf("gossip: address of member %.100q: %w", name, err)
	}
	return g.list.SendReliable(&memberlist.Node{Name: name, Addr: to.Addr().AsSlice(), Port: to.Port()}, data)
}

// Close tells the other nodes that this node is leaving, and shuts down.
func (g *Gossip) Close() error {
	close(g.stop)
	g.tasks.Wait()
	if err := g.list.Leave(leaveTimeout); err != nil {
		g.cfg.Logger.Debug().Err(err).Msg("gossip: other nodes may believe that this node failed")
	}
	return g.list.Shutdown()
}

// Kill stops without telling the others, like a process that crashes.
func (g *Gossip) Kill() error {
	close(g.stop)
	g.tasks.Wait()
	return g.list.Shutdown()
}

// run keeps trying to join other nodes, and announces changes to this node's Meta.
func (g *Gossip) run() {
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-g.stop:
			return
		case <-g.meta:
		case <-timer.C:
			timer.Reset(g.join())
		}
		g.announce()
	}
}

// announce sends this node's Meta to the others, unless memberlist already has the current one.
//
// One attempt isn't enough. If memberlist refutes a suspicion during an update, the refutation wins and keeps the
// previous Meta. The other nodes would then never learn this node's ID, and couldn't connect to it.
func (g *Gossip) announce() {
	g.mu.Lock()
	current := g.members[g.cfg.Name].Meta == g.own
	g.mu.Unlock()
	if current {
		return
	}
	if err := g.list.UpdateNode(updateTimeout); err != nil {
		g.cfg.Logger.Debug().Err(err).Msg("gossip: cannot announce a change to this node yet, trying again")
	}
}

// join contacts the nodes of Config.Join that are not members, and returns the time until the next attempt.
func (g *Gossip) join() time.Duration {
	present := map[string]bool{}
	for _, m := range g.Members() {
		present[m.Address] = true
	}
	for _, address := range g.cfg.Join {
		if host, port, err := resolve(address); err == nil && present[net.JoinHostPort(host, strconv.Itoa(port))] {
			continue
		}
		if _, err := g.list.Join([]string{address}); err != nil {
			g.cfg.Logger.Debug().Str("address", address).Err(err).Msg("gossip: node does not answer, trying again")
		}
	}
	if len(g.Members()) > 1 || len(g.cfg.Join) == 0 {
		return laterRetry
	}
	return firstRetry
}

// NodeMeta implements memberlist.Delegate.
func (g *Gossip) NodeMeta(limit int) []byte {
	g.mu.Lock()
	defer g.mu.Unlock()
	data, err := json.Marshal(g.own)
	if err != nil || len(data) > limit {
		return nil
	}
	return data
}

// NotifyMsg implements memberlist.Delegate.
func (g *Gossip) NotifyMsg(data []byte) {
	var e envelope
	if err := json.Unmarshal(data, &e); err != nil {
		g.cfg.Logger.Debug().Err(err).Msg("gossip: invalid message")
		return
	}
	g.cfg.Received(e.From, e.Body)
}

// GetBroadcasts implements memberlist.Delegate.
func (g *Gossip) GetBroadcasts(int, int) [][]byte { return nil }

// LocalState implements memberlist.Delegate.
func (g *Gossip) LocalState(bool) []byte { return nil }

// MergeRemoteState implements memberlist.Delegate.
func (g *Gossip) MergeRemoteState([]byte, bool) {}

// NotifyAlive implements memberlist.AliveDelegate. It refuses nodes of other clusters.
func (g *Gossip) NotifyAlive(n *memberlist.Node) error {
	m, err := memberOf(n)
	if err != nil {
		return err
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if own := g.own.Cluster; own != "" && m.Cluster != "" && own != m.Cluster {
		g.conflict = fmt.Errorf("the node at %s belongs to cluster %.40q, but this one to %.40q", m.Address, m.Cluster, own)
		return g.conflict
	}
	return nil
}

// NotifyConflict implements memberlist.ConflictDelegate.
func (g *Gossip) NotifyConflict(_, other *memberlist.Node) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if other.Name == g.cfg.Name {
		g.conflict = fmt.Errorf("the cluster knows this data directory at the address %s", other.Address())
	}
}

// Conflict describes the last node that was ignored because it belongs to another cluster or has the same name as
// this node. It returns nil if there was none.
func (g *Gossip) Conflict() error {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.conflict
}

// NotifyJoin implements memberlist.EventDelegate.
func (g *Gossip) NotifyJoin(n *memberlist.Node) { g.note(n) }

// NotifyUpdate implements memberlist.EventDelegate.
func (g *Gossip) NotifyUpdate(n *memberlist.Node) { g.note(n) }

// NotifyLeave implements memberlist.EventDelegate.
func (g *Gossip) NotifyLeave(n *memberlist.Node) {
	g.mu.Lock()
	was := g.members[n.Name]
	delete(g.members, n.Name)
	g.mu.Unlock()
	g.cfg.Gone(was.Meta)
}

func (g *Gossip) note(n *memberlist.Node) {
	m, err := memberOf(n)
	if err != nil {
		g.cfg.Logger.Debug().Err(err).Msg("gossip: invalid description of a node")
		return
	}
	g.mu.Lock()
	g.members[m.Name] = m
	g.mu.Unlock()
}

func memberOf(n *memberlist.Node) (Member, error) {
	m := Member{Name: n.Name, Address: n.Address()}
	if err := json.Unmarshal(n.Meta, &m.Meta); err != nil {
		return m, fmt.Errorf("description of the node at %s: %w", m.Address, err)
	}
	return m, nil
}

// logWriter forwards memberlist's log at debug level, because memberlist recovers from the problems that it warns
// about. It also looks for encryption errors, since memberlist has no other way to report gossip with the wrong key.
type logWriter struct{ cfg *Config }

func (w logWriter) Write(line []byte) (int, error) {
	text := strings.TrimSpace(string(line))
	if strings.HasPrefix(text, "[ERR]") && strings.Contains(text, "crypt") {
		w.cfg.Refused(errors.New(text))
	} else {
		w.cfg.Logger.Debug().Msg(text)
	}
	return len(line), nil
}
