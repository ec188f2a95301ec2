package broker

import (
	"errors"
	"strings"
	"testing"

	"github.com/leatlog/leat/internal/security/certs"
)

func TestPortsForNodesNeedAKeyOrACertificate(t *testing.T) {
	ca, err := certs.NewAuthority()
	if err != nil {
		t.Fatal(err)
	}
	user, err := ca.Write(t.TempDir(), certs.Request{Name: "alice"})
	if err != nil {
		t.Fatal(err)
	}
	for _, test := range []struct {
		config Config
		want   string
	}{
		{Config{Gossip: "0.0.0.0:0"}, "leat cert gossip-key create"},
		{Config{Gossip: "127.0.0.1:0", Internal: ":0"}, "leat cert gossip-key create"},
		{Config{Gossip: "127.0.0.1:0", tuning: tuning{GossipKeyFile: "/dev/null"}}, "no key found"},
		{Config{Gossip: "127.0.0.1:0", tuning: tuning{NodeKeyStore: user.KeyStore}}, "both a key store and a trust store"},
		{Config{Gossip: "127.0.0.1:0", tuning: tuning{NodeKeyStore: user.KeyStore, NodeTrustStore: user.TrustStore}}, "not a node certificate"},
	} {
		test.config.DataDir = t.TempDir()
		test.config.Listen = "127.0.0.1:0"
		b, err := Start(t.Context(), test.config)
		if err == nil {
			b.Close()
		}
		if !errors.Is(err, ErrConfig) || !strings.Contains(err.Error(), test.want) {
			t.Errorf("%v, want %q", err, test.want)
		}
	}
}
