package broker

import (
	"net"
	"testing"
)

func TestRestartKeepsFreePorts(t *testing.T) {
	config := testConfig()
	config.Gossip = "127.0.0.1:0"
	run := func() (gossip, internal string) {
		b := mustStart(t, config)
		defer b.Close()
		return b.GossipAddr(), b.internalAddress
	}

	// Another program can take a port between two runs, but not every time.
	gossip, internal := run()
	for attempt := 1; ; attempt++ {
		g, i := run()
		if g == gossip && i == internal {
			break
		}
		if attempt == 3 {
			t.Fatalf("the addresses changed from %s and %s to %s and %s", gossip, internal, g, i)
		}
		gossip, internal = g, i
	}

	// If these calls fail, the ports are in use as well.
	if p, err := net.ListenPacket("udp", gossip); err == nil {
		defer p.Close()
	}
	if l, err := net.Listen("tcp", internal); err == nil {
		defer l.Close()
	}
	if g, i := run(); g == gossip || i == internal {
		t.Errorf("the node has the addresses %s and %s, but %s and %s are in use", g, i, gossip, internal)
	}
}

func TestNodeTellsItsAdvertisedAddress(t *testing.T) {
	config := testConfig()
	config.Gossip = "127.0.0.1:0"
	if err := config.Set("inter.node.advertised.listener", "proxy.test:9093"); err != nil {
		t.Fatal(err)
	}
	b := mustStart(t, config)
	defer b.Close()
	if b.internalAddress != "proxy.test:9093" {
		t.Errorf("the other nodes are told %s", b.internalAddress)
	}
}
