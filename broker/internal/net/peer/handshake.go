package peer

import (
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"github.com/leatlog/leat/broker/internal/access/limit"
)

const (
	handshakeVersion = 1
	// maxHello limits the size of a handshake frame, because the sender isn't authenticated yet.
	maxHello = 16 << 10
	// handshakeTimeout limits the duration of a handshake.
	handshakeTimeout = 5 * time.Second
	nonceBytes       = 32
)

// hello identifies one side of a connection.
type hello struct {
	Version   int    `json:"version"`
	Cluster   string `json:"cluster,omitempty"` // empty if the node is in none yet
	Node      int32  `json:"node"`
	To        int32  `json:"to"` // the intended recipient's node ID
	Directory string `json:"directory,omitempty"`
	Lane      string `json:"lane,omitempty"`
	Nonce     []byte `json:"nonce"`
	APIs      []API  `json:"apis,omitempty"`
	Proof     []byte `json:"proof,omitempty"`
	Error     string `json:"error,omitempty"`
	// These fields are sent only in the frames that follow the initial hellos. The authentication proof covers those
	// hellos, so a node that didn't recognize one of their fields would compute a different proof.
	Lineage
	Verdict Verdict `json:"verdict,omitempty"`
}

// messageLane is the lane of [Client.Send]. All other lanes are for requests.
const messageLane = "messages"

// secrets holds the cluster's shared keys. A node authenticates with the first key, and accepts any of them. If there
// are none, authentication is off.
type secrets [][]byte

func noKeys() [][]byte { return nil }

// proof authenticates one side of a connection, given both hellos as they were sent.
func proof(key []byte, side string, first, second []byte) []byte {
	sum := hmac.New(sha256.New, key)
	for _, part := range [][]byte{[]byte("leat peer 1 " + side), first, second} {
		sum.Write(binary.BigEndian.AppendUint32(nil, uint32(len(part))))
		sum.Write(part)
	}
	return sum.Sum(nil)
}

func (s secrets) prove(side string, first, second []byte) []byte {
	if len(s) == 0 {
		return nil
	}
	return proof(s[0], side, first, second)
}

func (s secrets) accept(side string, given, first, second []byte) bool {
	if len(s) == 0 {
		return true
	}
	accepted := false
	for _, key := range s {
		accepted = hmac.Equal(given, proof(key, side, first, second)) || accepted
	}
	return accepted
}

func writeHello(w io.Writer, h hello) error {
	data := marshalHello(h)
	frame := binary.BigEndian.AppendUint32(make([]byte, 0, 4+len(data)), uint32(len(data)))
	_, err := w.Write(append(frame, data...))
	return err
}

func readHello(r io.Reader) (data []byte, h hello, err error) {
	data, err = limit.ReadFrame(r, maxHello, ErrRefused)
	if err != nil {
		return nil, h, err
	}
	if err := json.Unmarshal(data, &h); err != nil {
		return nil, h, fmt.Errorf("%w: invalid frame in the handshake", ErrRefused)
	}
	if h.Error != "" {
		return nil, h, fmt.Errorf("%w by node %d: %.200q", ErrRefused, h.Node, h.Error)
	}
	return data, h, nil
}

// newHello returns a hello with the fields that both sides send.
func newHello(self Identity, cluster string, to int32) hello {
	nonce := make([]byte, nonceBytes)
	rand.Read(nonce) // never fails
	return hello{Version: handshakeVersion, Cluster: cluster, Node: self.Node, To: to, Directory: self.Directory, Nonce: nonce}
}

func marshalHello(h hello) []byte {
	data, err := json.Marshal(h)
	if err != nil {
		panic(err) // marshaling a plain struct can't fail
	}
	return data
}

// sayHello performs the dialer's side of the handshake, and returns the listener's hello.
func sayHello(ctx context.Context, conn net.Conn, cfg *Config, to int32, lane string) (hello, error) {
	self := cfg.Self
	cluster := cfg.ClusterID()
	keys := secrets(cfg.Keys())
	deadline, _ := ctx.Deadline() // connect has limited it to handshakeTimeout
	if err := conn.SetDeadline(deadline); err != nil {
		return hello{}, err
	}
	mine := newHello(self, cluster, to)
	mine.Lane = lane
	first := marshalHello(mine)
	if err := writeHello(conn, mine); err != nil {
		return hello{}, err
	}
	_, theirs, err := readHello(conn)
	if err != nil {
		return hello{}, err
	}
	given := theirs.Proof
	theirs.Proof = nil
	second := marshalHello(theirs)
	switch {
	case theirs.Node != to:
		return hello{}, fmt.Errorf("%w: node %d answers at the address of node %d", ErrRefused, theirs.Node, to)
	case foreign(cluster, theirs.Cluster):
		return hello{}, fmt.Errorf("%w: node %d belongs to cluster %.40q, not to %.40q", ErrRefused, to, theirs.Cluster, cluster)
	case !keys.accept("listener", given, first, second):
		return hello{}, fmt.Errorf("%w: node %d has another key: set the same gossip.encryption.key on all nodes", ErrRefused, to)
	}
	last := hello{Node: self.Node, Proof: keys.prove("dialer", first, second)}
	if cfg.Lineage != nil {
		last.Lineage = cfg.Lineage()
	}
	if err := writeHello(conn, last); err != nil {
		return hello{}, err
	}
	if _, answer, err := readHello(conn); err != nil {
		if answer.Verdict != Accepted && cfg.Judged != nil {
			cfg.Judged(to, answer.Verdict)
		}
		return hello{}, err
	}
	return theirs, conn.SetDeadline(time.Time{})
}

// hearHello performs the listener's side of the handshake, and returns the dialer's hello.
func hearHello(conn net.Conn, cfg *ListenerConfig) (hello, error) {
	if err := conn.SetDeadline(time.Now().Add(handshakeTimeout)); err != nil {
		return hello{}, err
	}
	first, theirs, err := readHello(conn)
	if err != nil {
		return theirs, err
	}
	self := cfg.Self
	cluster := cfg.ClusterID()
	keys := secrets(cfg.Keys())
	verdict := Accepted
	refuse := func(reason string) (hello, error) {
		err := writeHello(conn, hello{Version: handshakeVersion, Node: self.Node, Error: reason, Verdict: verdict})
		return theirs, errors.Join(fmt.Errorf("%w: %s", ErrRefused, reason), err)
	}
	switch {
	case theirs.Version != handshakeVersion || len(theirs.Nonce) != nonceBytes:
		return refuse(fmt.Sprintf("unsupported handshake version %d: this node supports %d", theirs.Version, handshakeVersion))
	case foreign(cluster, theirs.Cluster):
		return refuse("this node belongs to another cluster")
	case theirs.To != self.Node:
		return refuse(fmt.Sprintf("this is node %d, not %d", self.Node, theirs.To))
	}
	mine := newHello(self, cluster, theirs.Node)
	mine.APIs = cfg.APIs()
	second := marshalHello(mine)
	mine.Proof = keys.prove("listener", first, second)
	if err := writeHello(conn, mine); err != nil {
		return theirs, err
	}
	_, last, err := readHello(conn)
	if err != nil {
		return theirs, err
	}
	if !keys.accept("dialer", last.Proof, first, second) {
		return refuse("wrong key: set the same gossip.encryption.key on all nodes")
	}
	if cfg.Judge != nil {
		verdict = cfg.Judge(Identity{theirs.Node, theirs.Directory}, last.Lineage)
	}
	if verdict != Accepted {
		return refuse(fmt.Sprintf("node %d has dialed node %d, but %s", theirs.Node, self.Node, verdict))
	}
	if err := writeHello(conn, hello{Node: self.Node}); err != nil {
		return theirs, err
	}
	return theirs, conn.SetDeadline(time.Time{})
}

// foreign reports whether two cluster IDs conflict. A node that hasn't joined a cluster yet has an empty ID, which
// matches any other.
func foreign(a, b string) bool { return a != "" && b != "" && a != b }
