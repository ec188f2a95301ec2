package brokertest_test

import (
	"context"
	"crypto/tls"
	"encoding/base64"
	"errors"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rs/zerolog"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/leatlog/leat/broker"
	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/broker/internal/net/gossip"
	"github.com/leatlog/leat/internal/security/certs"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
)

// rotation is a cluster under load whose nodes have their secrets in separate directories.
type rotation struct {
	t            *testing.T
	cluster      *brokertest.Cluster
	dirs         []string
	acknowledged atomic.Int64
}

// startRotation starts the cluster and a producer that needs all three nodes and never retries.
func startRotation(t *testing.T, secure func(c *broker.Config, dir string)) *rotation {
	r := &rotation{t: t}
	r.cluster = brokertest.StartCluster(t, 3, brokertest.InMemoryDisk(), brokertest.Configure(func(c *broker.Config) {
		if err := errors.Join(c.Set("broker.heartbeat.interval.ms", "250"), c.Set("broker.session.timeout.ms", "60000")); err != nil {
			t.Fatal(err)
		}
		r.dirs = append(r.dirs, t.TempDir())
		secure(c, r.dirs[len(r.dirs)-1])
	}))
	newTopic(t, "load", 3, 3, minInSync(3), r.cluster.Addrs()...)
	for _, addr := range r.cluster.Addrs() {
		awaitReplicas(t, addr, "load")
	}
	client := quickProducer(t, r.cluster.Addrs(), "load", kgo.DisableIdempotentWrite(), kgo.RecordRetries(0), kgo.RecordPartitioner(kgo.RoundRobinPartitioner()))
	var load sync.WaitGroup
	load.Go(func() {
		for ; t.Context().Err() == nil; time.Sleep(5 * time.Millisecond) {
			if err := client.ProduceSync(context.Background(), kgo.StringRecord("x")).FirstErr(); err != nil {
				t.Errorf("a request failed: %v", err)
			}
			r.acknowledged.Add(1)
		}
	})
	t.Cleanup(load.Wait)
	return r
}

// each changes one node after the other, with records for all leaders in between.
func (r *rotation) each(change func(dir string) error) {
	for _, dir := range r.dirs {
		noError(r.t, change(dir))
		want := r.acknowledged.Load() + 3
		await.True(r.t, "more records", func() bool { return r.acknowledged.Load() >= want })
	}
}

// meets reports whether gossip with a configuration finds the cluster soon.
func (r *rotation) meets(node int, c gossip.Config) bool {
	b := r.cluster.Node(node)
	c.Name = "visitor" + brokertest.FreeAddress(r.t)
	c.Bind = "127.0.0.1:0"
	c.Meta.Node = -1
	c.Label = b.Config().ClusterName
	c.Join = []string{b.Running().GossipAddr()}
	var failed atomic.Bool
	c.Logger = zerolog.New(nil).Hook(zerolog.HookFunc(func(_ *zerolog.Event, _ zerolog.Level, message string) {
		if message == "gossip: node does not answer, trying again" {
			failed.Store(true)
		}
	}))
	g, err := gossip.Start(c)
	noError(r.t, err)
	defer g.Kill()
	await.True(r.t, "an answer", func() bool { return failed.Load() || len(g.Members()) > 1 })
	return len(g.Members()) > 1
}

// awaitMeeting waits until all nodes accept, or all refuse, gossip with a configuration.
func (r *rotation) awaitMeeting(want bool, c gossip.Config) {
	for node := range r.dirs {
		await.True(r.t, "the node follows its files", func() bool {
			time.Sleep(20 * time.Millisecond)
			return r.meets(node, c) == want
		})
	}
}

// join starts another node, which needs new connections in both directions.
func (r *rotation) join(secure func(*broker.Config)) {
	brokertest.Start(r.t, brokertest.InMemoryDisk(), brokertest.Configure(func(c *broker.Config) {
		c.Gossip = "127.0.0.1:0"
		for i := range r.dirs {
			c.Join = append(c.Join, r.cluster.Node(i).Running().GossipAddr())
		}
		secure(c)
	})).Kill()
}

func TestGossipKeyRotatesUnderLoad(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	old, next := certs.NewGossipKey(), certs.NewGossipKey()
	write := func(keys ...[]byte) func(string) error {
		return func(dir string) error { return certs.GossipKeys(keys).Write(filepath.Join(dir, "key")) }
	}
	r := startRotation(t, func(c *broker.Config, dir string) {
		noError(t, write(old)(dir))
		noError(t, c.Set("gossip.encryption.key.file", filepath.Join(dir, "key")))
	})
	r.each(write(old, next))
	r.awaitMeeting(true, gossip.Config{Keys: [][]byte{next, old}})
	r.each(write(next, old))
	r.awaitMeeting(true, gossip.Config{Keys: [][]byte{next}})
	r.each(write(next))
	r.awaitMeeting(false, gossip.Config{Keys: [][]byte{old, next}})
	r.join(func(c *broker.Config) {
		noError(t, c.Set("gossip.encryption.key", base64.StdEncoding.EncodeToString(next)))
	})
}

func newAuthority(t *testing.T) *certs.Authority {
	ca, err := certs.NewAuthority()
	noError(t, err)
	return ca
}

// presenting returns a client that has a certificate and accepts any server.
func presenting(t *testing.T, ca *certs.Authority, r certs.Request) *tls.Config {
	keyStore, err := ca.Issue(r)
	noError(t, err)
	pair, err := tls.X509KeyPair(keyStore, keyStore)
	noError(t, err)
	return &tls.Config{Certificates: []tls.Certificate{pair}, InsecureSkipVerify: true}
}

func TestNodeCertificatesRotateUnderLoad(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	old := newAuthority(t)
	next := newAuthority(t)
	node := certs.Request{Name: "node", Node: true}
	secure := func(ca *certs.Authority, c *broker.Config, dir string) {
		files, err := ca.Write(dir, node)
		noError(t, err)
		noError(t, c.Set("inter.node.ssl.keystore.location", files.KeyStore))
		noError(t, c.Set("inter.node.ssl.truststore.location", files.TrustStore))
	}
	trust := func(pem []byte) func(string) error {
		return func(dir string) error { return certs.WriteFile(certs.FilesIn(dir).TrustStore, pem) }
	}
	r := startRotation(t, func(c *broker.Config, dir string) { secure(old, c, dir) })
	r.each(trust(slices.Concat(old.TrustStore(), next.TrustStore())))
	r.each(func(dir string) error {
		keyStore, err := next.Issue(node)
		noError(t, err)
		return certs.WriteFile(certs.FilesIn(dir).KeyStore, keyStore)
	})
	r.each(trust(next.TrustStore()))
	r.join(func(c *broker.Config) { secure(next, c, t.TempDir()) })
	r.awaitMeeting(false, gossip.Config{TLS: presenting(t, old, node)})
	r.awaitMeeting(true, gossip.Config{TLS: presenting(t, next, node)})
}
