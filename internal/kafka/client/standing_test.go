package client_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"net"
	"slices"
	"sync"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/testenv/slow"
)

// rewritten lets a test see and change each request. It relies on kgo, which writes one whole request at a time.
type rewritten struct {
	net.Conn
	change func([]byte) []byte
}

func (c rewritten) Write(b []byte) (int, error) { return c.Conn.Write(c.change(b)) }

func TestStandingTakesNoEndFromAReplacedLeader(t *testing.T) {
	t.Parallel()
	var (
		mu                   sync.Mutex
		coordinator          string
		toldBy               []string // the brokers that were asked for metadata since
		behind, withoutEpoch bool
		attempts             int
	)
	watch := func(address string, b []byte) []byte {
		mu.Lock()
		defer mu.Unlock()
		switch kmsg.Key(binary.BigEndian.Uint16(b[4:])) {
		case kmsg.OffsetFetch:
			coordinator, toldBy = address, nil
		case kmsg.Metadata:
			toldBy = append(toldBy, address)
		case kmsg.ListOffsets:
			body := 15 + int(binary.BigEndian.Uint16(b[12:])) // skip the header's client ID and tags
			req := &kmsg.ListOffsetsRequest{Version: int16(binary.BigEndian.Uint16(b[6:]))}
			if err := req.ReadFrom(b[body:]); err != nil {
				t.Error(err)
			}
			p := &req.Topics[0].Partitions[0]
			attempts, withoutEpoch = attempts+1, withoutEpoch || p.CurrentLeaderEpoch < 0
			if behind {
				// as if the broker had missed an election
				p.CurrentLeaderEpoch++
				behind = false
			}
			return req.AppendTo(bytes.Clone(b[:body]))
		}
		return b
	}
	c, err := client.New(client.Config{
		Bootstrap: brokertest.StartCluster(t, 3, brokertest.InMemoryDisk()).Addrs(),
		Dialer: func(ctx context.Context, network, address string) (net.Conn, error) {
			conn, err := new(net.Dialer).DialContext(ctx, network, address)
			return rewritten{conn, func(b []byte) []byte { return watch(address, b) }}, err
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	if err := c.CreateTopics(t.Context(), client.NewTopic{Name: "t", Partitions: 1, Replication: 3}); err != nil {
		t.Fatal(err)
	}
	produceN(t, c, "t", 3)
	if err := c.CommitOffsets(t.Context(), "g", map[client.Partition]client.Offset{{Topic: "t"}: {Offset: 2}}); err != nil {
		t.Fatal(err)
	}
	for range 6 { // otherwise kgo asks the brokers in turn
		mu.Lock()
		behind, attempts = true, 0
		mu.Unlock()
		s, err := c.Standing(t.Context(), "g", []string{"t", "missing"}, func(string, client.PartitionState) bool { return true }, "t")
		if p := (client.Partition{Topic: "t"}); err != nil || s.Appended[p] != 3 || s.Committed[p].Offset != 2 || s.Ends[p] != 3 || len(s.Topics) != 1 {
			t.Fatalf("got %+v, %v", s, err)
		}
		mu.Lock()
		if attempts < 2 || withoutEpoch || !slices.Contains(toldBy, coordinator) {
			t.Errorf("%d attempts, without an epoch: %t, metadata from %v, offsets from %s", attempts, withoutEpoch, toldBy, coordinator)
		}
		mu.Unlock()
	}
}

// One of the three brokers is the coordinator. The client sends no other requests, from which it could learn that a broker is gone.
func TestStandingFindsTheNextCoordinator(t *testing.T) {
	slow.Test(t)
	cluster := brokertest.StartCluster(t, 3, brokertest.InMemoryDisk())
	c, err := client.New(client.Config{Bootstrap: cluster.Addrs()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	read := func() {
		t.Helper()
		if _, err := c.Standing(t.Context(), "g", []string{"missing"}, nil); err != nil {
			t.Fatal(err)
		}
	}
	for i := range cluster.Size() {
		read()
		cluster.Node(i).Stop()
		read()
		cluster.Restart(i)
	}
}
