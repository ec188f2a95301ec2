package brokertest_test

import (
	"crypto/tls"
	"encoding/base64"
	"encoding/binary"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/broker/internal/net/gossip"
	"github.com/leatlog/leat/broker/internal/net/peer"
	"github.com/leatlog/leat/internal/security/certs"
	"github.com/leatlog/leat/internal/testenv/await"
)

func init() {
	badInputClass("forged node messages with a key", func(a *attack) {
		key := certs.NewGossipKey()
		forgeNodeMessages(a, []string{"gossip.encryption.key=" + base64.StdEncoding.EncodeToString(key)}, gossip.Config{Keys: [][]byte{key}},
			gossip.Config{}, gossip.Config{Keys: [][]byte{certs.NewGossipKey()}})
	})
	badInputClass("forged node messages with TLS", func(a *attack) {
		ca := newAuthority(a.t)
		node := certs.Request{Name: "node", Node: true}
		files, err := ca.Write(a.dir, node)
		a.must(err)
		forgeNodeMessages(a, []string{"inter.node.ssl.keystore.location=" + files.KeyStore, "inter.node.ssl.truststore.location=" + files.TrustStore},
			gossip.Config{TLS: presenting(a.t, ca, node)},
			gossip.Config{}, gossip.Config{TLS: &tls.Config{InsecureSkipVerify: true}}, gossip.Config{TLS: presenting(a.t, newAuthority(a.t), node)},
			gossip.Config{TLS: presenting(a.t, ca, certs.Request{Name: "node", Hosts: []string{"127.0.0.1"}})}) // a user
	})
}

// forgeNodeMessages attacks both ports for nodes with the credentials of strangers, and with garbage. A
// node with the real credentials must still get in.
func forgeNodeMessages(a *attack, settings []string, real gossip.Config, strangers ...gossip.Config) {
	gossipPort, nodePort := brokertest.FreeAddress(a.t), brokertest.FreeAddress(a.t)
	a.start(append(settings, "cluster.name=x", "gossip.listener="+gossipPort, "inter.node.listener="+nodePort))
	join := func(name string, c gossip.Config) {
		c.Name = name
		c.Bind = "127.0.0.1:0"
		c.Label = "x"
		c.Join = []string{gossipPort}
		c.Meta.Node = -1
		g, err := gossip.Start(c)
		a.must(err)
		a.t.Cleanup(func() { g.Kill() })
	}
	connect := func(c gossip.Config) error {
		client := peer.NewClient(peer.Config{Self: peer.Identity{Node: 2}, TLS: c.TLS, Keys: func() [][]byte { return c.Keys },
			ClusterID: func() string { return "" }, Address: func(int32) (string, bool) { return nodePort, true }})
		defer client.Close()
		return client.Probe(a.t.Context(), 1)
	}
	send := func(network, address string, message []byte) net.Conn {
		conn, err := net.Dial(network, address)
		a.must(err)
		a.t.Cleanup(func() { conn.Close() })
		_ = conn.SetDeadline(time.Now().Add(testTimeout))
		if len(message) > 1<<20 {
			a.limitSendBuffer(conn)
		}
		_, _ = conn.Write(message) // the broker may have closed the connection
		return conn
	}
	const label = "\xf4\x01x"
	// An encrypted stream of memberlist that announces 20 MiB and ends early.
	huge := append(binary.BigEndian.AppendUint32([]byte(label+"\x0a"), 20<<20), strings.Repeat("\x01", 19<<20)...)
	// A packet of memberlist that announces a member.
	alive := label + "\x04\x86\xa4Addr\xa4\x7f\x00\x00\x01\xabIncarnation\x01\xa4Meta\xa2{}\xa4Node\xa8stranger\xa4Port\x01\xa3Vsn\xa6\x01\x05\x02\x00\x00\x00"
	members := func() string {
		text, _ := os.ReadFile(filepath.Join(a.dir, "data", "members.json"))
		return string(text)
	}
	a.measure(func() {
		for _, c := range strangers {
			join("stranger", c)
			if connect(c) == nil {
				a.t.Errorf("a stranger connected as a node: %+v", c)
			}
		}
		for range sized(4, 20) {
			send("tcp", gossipPort, huge)
			send("tcp", nodePort, huge)
			// The answer to garbage is encrypted. Return it with another version of the encryption.
			if answer, _ := io.ReadAll(send("tcp", gossipPort, []byte(label+"garbage"))); len(answer) > 5 {
				answer[5] = 0
				send("tcp", gossipPort, append([]byte(label), answer...))
			}
		}
		for range sized(150, 2000) {
			send("udp", gossipPort, []byte(alive)).Close()
			send("tcp", gossipPort, nil)
			send("tcp", nodePort, nil)
			time.Sleep(sized(0, time.Millisecond))
		}
		a.must(connect(real))
		join("friend", real)
		await.True(a.t, "the broker meets the real node", func() bool { return strings.Contains(members(), "friend") })
	})
	if strings.Contains(members(), "stranger") {
		a.t.Errorf("the broker believed a stranger: %s", members())
	}
	if n := strings.Count(a.log(), "refused a message on an inter-node port"); n == 0 || n > 10 {
		a.t.Errorf("%d warnings, want a few", n)
	}
}
