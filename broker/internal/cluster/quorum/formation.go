package quorum

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"path"
	"slices"

	"github.com/rs/zerolog"

	"github.com/leatlog/leat/broker/internal/log/vfs"
)

// Candidate is a node that gossip has found.
type Candidate struct {
	Directory Directory
	// Node is the id of the node, or negative if it has none yet.
	Node int32
	// Address is unique. It orders nodes without an id.
	Address string
	// Controller reports whether the node can vote. Expect is the number of voters with which its
	// cluster begins, or 0 if the node only joins a cluster.
	Controller bool
	Expect     int
	// Cluster is the id of the node's cluster, or empty.
	Cluster string
}

// FormationConfig configures a [Formation]. All fields except ListenTicks and Logger are required.
type FormationConfig struct {
	// Dir is the directory of the metadata log. It is created if it is missing.
	Dir string
	FS  vfs.FS
	// Self is this node. For a new directory, Directory comes from NewDirectory. Otherwise it is
	// read from the directory.
	Self         Candidate
	NewDirectory func() (Directory, error)
	// ListenTicks is how long this node waits to be found by an existing cluster before it proposes a new one.
	ListenTicks int
	// NewClusterID returns a random id for a new cluster.
	NewClusterID func() (string, error)
	// Send sends a message to another node, which passes it to Receive. It must not block. It may
	// lose, repeat and reorder messages.
	Send   func(to Directory, message []byte)
	Logger zerolog.Logger
}

// Formation forms the first quorum of a cluster, or finds the cluster to join. Call See, Receive
// and Tick. It has no goroutine and no clock. Not safe for concurrent use. Do not use it after an
// error, because its disk has failed.
//
// # How exactly one quorum forms
//
// A node makes a proposal if it sees as many controllers as its cluster needs, if all of them
// expect that number and have no cluster, and if it comes first among them. A proposal has an id
// for the cluster, the voters, and ids for nodes without one. The cluster forms when every voter
// has voted for it. A node stores its vote on disk before it sends it, and votes for one proposal
// at a time. Only the proposer can withdraw a proposal, and only before it has all votes. Then its
// voters are free again. So of two proposals with a common voter at most one can succeed, even if
// messages are lost or repeated and nodes restart.
//
// If proposals compete, the one of the node that comes first remains. If a proposer loses its disk,
// its voters stay bound, as in any two-phase commit. They log a warning then.
type Formation struct {
	cfg      FormationConfig
	saved    formationRecord
	seen     []Candidate
	accepted map[Directory]bool // voters of the own proposal that have accepted it
	ticks    int                // since the start
	waiting  int                // ticks since the vote for a proposal of another node
	missing  int                // ticks for which a voter of the own proposal has been missing
}

// formationFile stores the state of a [Formation].
const formationFile = "formation.json"

// formationRecord is the durable state. The checksum covers the other fields.
type formationRecord struct {
	Version   int       `json:"version"`
	Directory Directory `json:"directory"`
	// Node is the id of the node, or -1 if it is unknown.
	Node int32 `json:"node"`
	// Cluster is the id of the node's cluster, or empty.
	Cluster string `json:"cluster,omitempty"`
	// Proposal is the proposal that the node voted for or, with a Cluster, the one that formed it.
	// It is nil if the node has not voted or has joined a cluster.
	Proposal *firstQuorum `json:"proposal,omitempty"`
	Checksum uint32       `json:"checksum"`
}

type firstQuorum struct {
	Cluster  string    `json:"cluster"`
	Proposer Directory `json:"proposer"`
	// Rank orders proposals. The lowest one remains.
	Rank   string          `json:"rank"`
	Voters []proposedVoter `json:"voters"`
}

type proposedVoter struct {
	Node      int32     `json:"node"`
	Directory Directory `json:"directory"`
}

func (p *firstQuorum) voter(d Directory) (proposedVoter, bool) {
	n := slices.IndexFunc(p.Voters, func(v proposedVoter) bool { return v.Directory == d })
	if n < 0 {
		return proposedVoter{}, false
	}
	return p.Voters[n], true
}

// Outcome is the result of a [Formation].
type Outcome struct {
	// Cluster is the id of the cluster.
	Cluster string
	// Node is the id of this node, or -1 if the cluster must choose one.
	Node      int32
	Directory Directory
	// Voters is the first quorum, which includes this node. It is nil if the node joins a cluster.
	Voters []Replica
}

// ErrFormation says that the configurations of the nodes do not allow them to form a cluster.
var ErrFormation = errors.New("quorum: the cluster cannot be formed")

// OpenFormation opens the directory and continues with its state.
func OpenFormation(cfg FormationConfig) (*Formation, error) {
	f := &Formation{cfg: cfg, accepted: map[Directory]bool{}}
	if err := cfg.FS.MkdirAll(cfg.Dir); err != nil {
		return nil, fmt.Errorf("quorum: %w", err)
	}
	if err := cfg.FS.SyncDir(path.Dir(cfg.Dir)); err != nil {
		return nil, fmt.Errorf("quorum: %w", err)
	}
	saved, found, err := readFormation(cfg.FS, cfg.Dir)
	if err != nil {
		return nil, err
	}
	if found {
		f.saved = saved
	} else if err := f.begin(); err != nil {
		return nil, err
	}
	f.cfg.Self.Directory = f.saved.Directory
	if f.saved.Node >= 0 {
		if own := f.cfg.Self.Node; own >= 0 && own != f.saved.Node {
			return nil, fmt.Errorf("%w: %s belongs to node %d, not %d", ErrFormation, cfg.Dir, f.saved.Node, own)
		}
		f.cfg.Self.Node = f.saved.Node
	}
	f.cfg.Self.Cluster = f.saved.Cluster
	return f, nil
}

// begin writes the state of a new directory.
func (f *Formation) begin() error {
	directory, err := f.cfg.NewDirectory()
	if err != nil {
		return err
	}
	return f.save(formationRecord{Directory: directory, Node: f.cfg.Self.Node})
}

// Located sets the address of this node, see Candidate.Address.
func (f *Formation) Located(address string) { f.cfg.Self.Address = address }

// Self returns this node, as other nodes should see it.
func (f *Formation) Self() Candidate { return f.cfg.Self }

// Outcome returns the result, or nil.
func (f *Formation) Outcome() *Outcome {
	if f.saved.Cluster == "" {
		return nil
	}
	o := &Outcome{Cluster: f.saved.Cluster, Node: f.saved.Node, Directory: f.saved.Directory}
	if p := f.saved.Proposal; p != nil {
		for _, v := range p.Voters {
			o.Voters = append(o.Voters, Replica(v))
		}
	}
	return o
}

// Named stores the id that the cluster chose for this node.
func (f *Formation) Named(node int32) error {
	r := f.saved
	r.Node = node
	return f.save(r)
}

// See handles the nodes that gossip has found. They need not include this one.
func (f *Formation) See(candidates []Candidate) error {
	f.seen = slices.DeleteFunc(slices.Clone(candidates), func(c Candidate) bool { return c.Directory == f.saved.Directory })
	if f.saved.Cluster != "" {
		return nil
	}
	p := f.saved.Proposal
	for _, c := range f.seen {
		switch {
		case c.Cluster == "":
		case p != nil && c.Cluster == p.Cluster:
			return f.commit(p) // the cluster exists, so the proposal has succeeded
		case p == nil:
			return f.joinCluster(c.Cluster)
		case p.Proposer == f.saved.Directory:
			if err := f.withdraw("a cluster is there already"); err != nil {
				return err
			}
			return f.joinCluster(c.Cluster)
		}
	}
	if p == nil {
		return f.propose()
	}
	return nil
}

func (f *Formation) joinCluster(id string) error {
	f.cfg.Logger.Info().Str("cluster", id).Msg("found a cluster. Joining it")
	r := f.saved
	r.Cluster = id
	r.Proposal = nil
	return f.save(r)
}

// rank orders candidates: first those with an id, by id, and then the others by address.
func (c *Candidate) rank() string {
	node := int64(c.Node)
	if c.Node < 0 {
		node = 1 << 40
	}
	return fmt.Sprintf("%013d %s %08x", node, c.Address, uint32(c.Directory))
}

// propose makes a proposal if this node comes first among enough candidates.
func (f *Formation) propose() error {
	self := f.cfg.Self
	if !self.Controller || self.Expect < 1 || f.ticks < f.cfg.ListenTicks {
		return nil
	}
	list := []Candidate{self}
	for _, c := range f.seen {
		if c.Controller && c.Expect == self.Expect {
			list = append(list, c)
		}
	}
	slices.SortFunc(list, func(a, b Candidate) int { return cmp.Compare(a.rank(), b.rank()) })
	if len(list) < self.Expect || list[0].Directory != self.Directory {
		return nil
	}
	taken := map[int32]bool{}
	for _, c := range f.seen { // includes nodes that will not vote
		taken[c.Node] = true
	}
	taken[self.Node] = true
	p := &firstQuorum{Proposer: self.Directory, Rank: self.rank()}
	next := int32(1)
	given := map[int32]bool{}
	for _, c := range list[:self.Expect] {
		if c.Node < 0 {
			for taken[next] {
				next++
			}
			c.Node = next
			taken[next] = true
		}
		if given[c.Node] {
			f.cfg.Logger.Error().Int32("node", c.Node).Msg("two nodes have the same id. Stop one of them and change its --node-id")
			return nil
		}
		given[c.Node] = true
		p.Voters = append(p.Voters, proposedVoter{c.Node, c.Directory})
	}
	var err error
	p.Cluster, err = f.cfg.NewClusterID()
	if err != nil {
		return err
	}
	if err := f.vote(p); err != nil {
		return err
	}
	clear(f.accepted)
	f.accepted[self.Directory] = true
	f.missing = 0
	f.cfg.Logger.Info().Int("voters", len(p.Voters)).Str("cluster", p.Cluster).Msg("proposing to form a cluster")
	return f.solicit()
}

// vote stores a vote on disk before it is sent.
func (f *Formation) vote(p *firstQuorum) error {
	r := f.saved
	r.Proposal = p
	f.waiting = 0
	return f.save(r)
}

// solicit asks for the missing votes. If there are none, it forms the cluster.
func (f *Formation) solicit() error {
	p := f.saved.Proposal
	all := true
	for _, v := range p.Voters {
		if !f.accepted[v.Directory] {
			all = false
			f.send(v.Directory, formationMessage{Kind: proposeKind, Proposal: p})
		}
	}
	if !all {
		return nil
	}
	return f.commit(p)
}

func (f *Formation) commit(p *firstQuorum) error {
	own, ok := p.voter(f.saved.Directory)
	if !ok {
		return fmt.Errorf("%w: cluster %s was formed without this node's vote", ErrFormation, p.Cluster)
	}
	r := f.saved
	r.Cluster = p.Cluster
	r.Node = own.Node
	r.Proposal = p
	if err := f.save(r); err != nil {
		return err
	}
	f.cfg.Logger.Info().Str("cluster", p.Cluster).Int32("node", own.Node).Int("voters", len(p.Voters)).Msg("formed a cluster")
	if p.Proposer == f.saved.Directory {
		f.tell(p, formationMessage{Kind: commitKind, Proposal: p})
	}
	return nil
}

// withdraw withdraws the own proposal. Its voters are free then.
func (f *Formation) withdraw(reason string) error {
	p := f.saved.Proposal
	f.cfg.Logger.Info().Str("cluster", p.Cluster).Str("reason", reason).Msg("withdrew the proposal to form a cluster")
	if err := f.vote(nil); err != nil {
		return err
	}
	f.tell(p, formationMessage{Kind: abortKind, Proposal: p})
	return nil
}

// tell sends a message to the other voters of a proposal.
func (f *Formation) tell(p *firstQuorum, m formationMessage) {
	for _, v := range p.Voters {
		if v.Directory != f.saved.Directory {
			f.send(v.Directory, m)
		}
	}
}

// save replaces the state on disk and in memory.
func (f *Formation) save(r formationRecord) error {
	if err := writeFormation(f.cfg.FS, f.cfg.Dir, &r); err != nil {
		return err
	}
	f.saved = r
	f.cfg.Self.Cluster = r.Cluster
	if r.Node >= 0 {
		f.cfg.Self.Node = r.Node
	}
	return nil
}

// These are numbers of ticks.
const (
	// missingTicks is how long a voter may be missing before the proposal is withdrawn.
	missingTicks = 10
	// boundTicks is how long a proposer may be silent before its voters log a warning.
	boundTicks = 300
)

// Tick repeats messages that may have been lost. Call it about every 100 ms.
func (f *Formation) Tick() error {
	f.ticks++
	p := f.saved.Proposal
	switch {
	case p == nil && f.saved.Cluster == "":
		return f.propose()
	case p == nil:
		return nil
	case f.saved.Cluster != "":
		if p.Proposer == f.saved.Directory {
			for _, c := range f.seen {
				if _, ok := p.voter(c.Directory); ok && c.Cluster == "" {
					f.send(c.Directory, formationMessage{Kind: commitKind, Proposal: p})
				}
			}
		}
		return nil
	case p.Proposer != f.saved.Directory:
		f.waiting++
		if f.waiting%boundTicks == 0 {
			f.cfg.Logger.Warn().Str("cluster", p.Cluster).Msg("waiting for the node that proposed to form a cluster. Start that node. If its disk is lost, and no node of this cluster runs, stop this node and move its quorum directory to a safe place")
		}
		f.send(p.Proposer, formationMessage{Kind: askKind, Proposal: p})
		return nil
	}
	if f.gone(p) {
		f.missing++
		if f.missing >= missingTicks {
			return f.withdraw("a voter is gone")
		}
	} else {
		f.missing = 0
	}
	return f.solicit()
}

// gone reports whether a voter that has not voted is missing.
func (f *Formation) gone(p *firstQuorum) bool {
	for _, v := range p.Voters {
		if !f.accepted[v.Directory] && !slices.ContainsFunc(f.seen, func(c Candidate) bool { return c.Directory == v.Directory }) {
			return true
		}
	}
	return false
}

// formationMessage is a message between nodes that form a cluster, encoded as JSON.
type formationMessage struct {
	Kind     formationKind `json:"kind"`
	From     Directory     `json:"from"`
	Proposal *firstQuorum  `json:"proposal"`
	// Held is the proposal for which a refusing node has voted.
	Held *firstQuorum `json:"held,omitempty"`
}

type formationKind string

const (
	proposeKind formationKind = "propose" // proposer to voter: vote for this
	acceptKind  formationKind = "accept"  // voter to proposer: voted
	refuseKind  formationKind = "refuse"  // voter to proposer: voted for Held
	commitKind  formationKind = "commit"  // proposer to voter: all voted, the cluster is formed
	abortKind   formationKind = "abort"   // proposer to voter: withdrawn, it will never succeed
	askKind     formationKind = "ask"     // voter to proposer: what is the state of this proposal?
	yieldKind   formationKind = "yield"   // proposer to proposer of Held: this proposal comes first
)

func (f *Formation) send(to Directory, m formationMessage) {
	m.From = f.saved.Directory
	data, err := json.Marshal(m)
	if err != nil {
		panic(err) // plain data
	}
	f.cfg.Send(to, data)
}

func (f *Formation) Receive(message []byte) error {
	var m formationMessage
	if err := json.Unmarshal(message, &m); err != nil || m.Proposal == nil {
		f.cfg.Logger.Debug().Err(err).Msg("ignored an invalid message about the formation of a cluster")
		return nil
	}
	p := m.Proposal
	held := f.saved.Proposal
	mine := held != nil && held.Proposer == f.saved.Directory && f.saved.Cluster == ""
	same := held != nil && held.Cluster == p.Cluster
	switch m.Kind {
	case proposeKind:
		return f.asked(m.From, p)
	case acceptKind:
		if _, ok := p.voter(m.From); mine && same && ok {
			f.accepted[m.From] = true
			return f.solicit()
		}
	case refuseKind:
		if mine && same && m.Held != nil {
			if m.Held.Rank < held.Rank {
				return f.withdraw("another proposal comes first")
			}
			f.send(m.Held.Proposer, formationMessage{Kind: yieldKind, Proposal: p, Held: m.Held})
		}
	case yieldKind:
		if mine && m.Held != nil && m.Held.Cluster == held.Cluster && p.Rank < held.Rank {
			return f.withdraw("another proposal comes first")
		}
		proposedHere := m.Held != nil && m.Held.Proposer == f.saved.Directory
		abandoned := proposedHere && !mine && (held == nil || held.Cluster != m.Held.Cluster)
		if abandoned {
			f.tell(m.Held, formationMessage{Kind: abortKind, Proposal: m.Held})
		}
	case commitKind:
		if same && f.saved.Cluster == "" && m.From == p.Proposer {
			return f.commit(held)
		}
	case abortKind:
		if same && f.saved.Cluster == "" && m.From == p.Proposer && m.From != f.saved.Directory {
			return f.vote(nil)
		}
	case askKind:
		return f.inquired(m.From, p, same)
	}
	return nil
}

// asked answers a request for this node's vote.
func (f *Formation) asked(from Directory, p *firstQuorum) error {
	own, isVoter := p.voter(f.saved.Directory)
	held := f.saved.Proposal
	wrongNodeID := isVoter && f.cfg.Self.Node >= 0 && f.cfg.Self.Node != own.Node
	switch {
	case p.Proposer != from || !isVoter || wrongNodeID:
		return nil
	case held != nil && held.Cluster == p.Cluster:
		f.send(from, formationMessage{Kind: acceptKind, Proposal: p})
		return nil
	case f.saved.Cluster != "":
		return nil // the proposer learns of the cluster from gossip
	case held != nil && held.Proposer == f.saved.Directory && p.Rank < held.Rank:
		if err := f.withdraw("another proposal comes first"); err != nil {
			return err
		}
	case held != nil:
		f.send(from, formationMessage{Kind: refuseKind, Proposal: p, Held: held})
		return nil
	}
	if err := f.vote(p); err != nil {
		return err
	}
	f.send(from, formationMessage{Kind: acceptKind, Proposal: p})
	return nil
}

// inquired answers a voter that asks for the state of a proposal of this node. If this node no
// longer has it, it was withdrawn, because a node never repeats a proposal.
func (f *Formation) inquired(from Directory, p *firstQuorum, same bool) error {
	switch {
	case p.Proposer != f.saved.Directory:
	case !same:
		f.send(from, formationMessage{Kind: abortKind, Proposal: p})
	case f.saved.Cluster != "":
		f.send(from, formationMessage{Kind: commitKind, Proposal: p})
	default:
		f.send(from, formationMessage{Kind: proposeKind, Proposal: p})
	}
	return nil
}
