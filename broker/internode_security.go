package broker

import (
	"bytes"
	"crypto/tls"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/leatlog/leat/internal/background"
	"github.com/leatlog/leat/internal/security/certs"
)

// nodeSecurity holds the keys and certificates with which nodes authenticate each other.
type nodeSecurity struct {
	tls     *tls.Config     // nil without certificates
	keys    func() [][]byte // returns the current gossip keys, if there are any
	refused func(error)     // logs and counts a failed authentication
}

// keyCheck is how often gossip.encryption.key.file is checked for changes.
const keyCheck = 250 * time.Millisecond

// secureNodes reads the keys and certificates. internal is the address of the inter-node listener.
func (b *Broker) secureNodes(internal string) error {
	s := &b.nodeSecurity
	fixed, _ := certs.ParseGossipKeys(strings.Join(b.cfg.tuning.GossipKeys, " ")) // fails only if there are none
	s.keys = func() [][]byte { return fixed }
	if file := b.cfg.tuning.GossipKeyFile; file != "" {
		if len(b.cfg.tuning.GossipKeys) > 0 {
			return invalid("gossip.encryption.key.file", file, "gossip.encryption.key is set too: set only one of them")
		}
		keys, err := certs.Watch(b.logger, func(contents [][]byte) ([][]byte, error) { return certs.ParseGossipKeys(string(contents[0])) }, file)
		if err != nil {
			return invalid("gossip.encryption.key.file", file, err.Error())
		}
		s.keys = keys.Get
	}
	if files := (certs.Files{KeyStore: b.cfg.tuning.NodeKeyStore, TrustStore: b.cfg.tuning.NodeTrustStore}); files != (certs.Files{}) {
		store, err := certs.Open(files, b.logger)
		if err == nil {
			s.tls, err = store.Node()
		}
		if err != nil {
			return invalid("inter.node.ssl.keystore.location", files.KeyStore, err.Error())
		}
		b.metrics.registry.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{Namespace: "leat", Name: "node_certificate_expiry_timestamp_seconds",
			Help: "Unix time at which this node's inter-node certificate expires."}, func() float64 { return float64(store.Expiry().Unix()) }))
	}
	for _, l := range []struct{ setting, address string }{{"gossip.listener", b.cfg.Gossip}, {"inter.node.listener", internal}} {
		if s.tls != nil || len(s.keys()) > 0 {
			break
		}
		if a, err := net.ResolveTCPAddr("tcp", l.address); err != nil || !a.IP.IsLoopback() {
			return invalid(l.setting, l.address, "any machine that reaches this address could join the cluster: run `leat cert gossip-key create FILE`, "+
				"copy the file to all nodes and set gossip.encryption.key.file=FILE, or create certificates with `leat cert init`")
		}
	}
	refusals := prometheus.NewCounter(prometheus.CounterOpts{Namespace: "leat", Name: "node_refusals_total",
		Help: "Number of connections and packets on the inter-node ports that failed authentication."})
	b.metrics.registry.MustRegister(refusals)
	logger := b.perMinute(3)
	s.refused = func(err error) {
		refusals.Inc()
		if line := logger.Warn(); line.Enabled() {
			line.Str("reason", fmt.Sprintf("%.300q", err)).Msg("refused a message on an inter-node port. If a node sent it, check that node's key or certificate")
		}
	}
	return nil
}

// followKeys updates the gossip keys whenever the key file changes. keys holds the initial keys.
func (b *Broker) followKeys(keys [][]byte) {
	if b.cfg.tuning.GossipKeyFile == "" {
		return
	}
	b.every("gossip keys", keyCheck, func() {
		if next := b.nodeSecurity.keys(); !slices.EqualFunc(next, keys, bytes.Equal) {
			keys = next
			if err := b.gossip.SetKeys(keys); err != nil {
				b.logger.Error().Err(err).Msg("gossip cannot use the new keys: restart this node")
			}
		}
	})
}

// every calls step at the given interval until the broker shuts down.
func (b *Broker) every(name string, interval time.Duration, step func()) {
	b.started(name, neverFails(background.Every(interval, func(time.Time) { step() })))
}
