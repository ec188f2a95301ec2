package brokertest_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/broker"
	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/kafka/logcheck"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
)

// flipBit changes a bit in the middle of a record of a segment, which is read by nobody
// but its consumers, and returns what the file was before.
func flipBit(t *testing.T, segment string) (whole []byte) {
	t.Helper()
	whole, err := os.ReadFile(segment)
	if err != nil {
		t.Fatal(err)
	}
	f, err := os.OpenFile(segment, os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if _, err := f.WriteAt([]byte{whole[20_000] ^ 8}, 20_000); err != nil {
		t.Fatal(err)
	}
	return whole
}

// A flipped bit must be found and repaired on leaders and followers, even if no one consumes the record. Otherwise it
// could go unnoticed until the intact replicas are gone, because a restart only rereads the last segment.
func TestFlippedBitIsFoundAndRepaired(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	for _, who := range []string{"leader", "follower"} {
		t.Run(who, func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			c := brokertest.StartCluster(t, 3, brokertest.Dir(dir), brokertest.Set("log.verify.interval.ms", "100"))
			newTopic(t, "orders", 1, 3, minInSync(2), c.Addrs()...)
			client := newSteady(t, c.Addrs(), "orders")
			client.produce()
			leader := leaderOf(t, admin(t, c.Addrs()...), c, "orders")
			damaged := leader
			if who == "follower" {
				damaged = (leader + 1) % 3
			}
			segment := filepath.Join(dir, fmt.Sprint("node-", damaged), "orders-0", "00000000000000000000.log")
			whole := flipBit(t, segment)
			shown := metadataAt(t, c.Addrs()[(damaged+2)%3])
			await.True(t, "the file to be as it was, all replicas in sync, and another one to lead", func() bool {
				topics := shown("orders")
				again, err := os.ReadFile(segment)
				return err == nil && len(again) >= 60_000 && bytes.Equal(again[:60_000], whole[:60_000]) && topics != nil &&
					allInSync(topics[0].Partitions, 3) && topics[0].Partitions[0].Leader != c.Node(damaged).Running().NodeID()
			})
			client.produce()
			client.check()
		})
	}
}

// A damaged partition with no other replica stays in service. The damage is reported, and the other records remain
// readable.
func TestFlippedBitOfTheOnlyReplicaIsReported(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	b := brokertest.Start(t, brokertest.Dir(dir), brokertest.Set("log.verify.interval.ms", "100"),
		brokertest.Configure(func(c *broker.Config) { c.Admin = "127.0.0.1:0" }))
	newTopic(t, "orders", 1, 1, nil, b.Addr())
	client := newSteady(t, []string{b.Addr()}, "orders")
	client.produce()
	flipBit(t, filepath.Join(dir, "orders-0", "00000000000000000000.log"))
	var metrics string
	await.True(t, "the damage to be counted", func() bool {
		_, metrics = get(t, "http://"+b.Running().AdminAddr()+"/metrics")
		return !strings.Contains(metrics, "\nleat_verification_damage_total 0\n")
	})
	client.produce()
	if !strings.Contains(metrics, "\nleat_partitions_failed 0\n") {
		t.Error("a partition is out of service")
	}
}

// A verification reads a whole log and can empty a replica, so describing the cluster is not enough.
func TestVerificationNeedsThePermissionToAlter(t *testing.T) {
	t.Parallel()
	address := startWithACLs(t)
	admin, alice := connectAs(t, address, "admin"), connectAs(t, address, "alice")
	for acl, allowed := range map[string]logcheck.Action{"allow describe cluster -": logcheck.Show, "allow alter cluster -": logcheck.Repair} {
		admin.permit("alice", acl)
		for _, action := range []logcheck.Action{logcheck.Show, logcheck.Verify, logcheck.Repair} {
			if _, err := logcheck.Ask(t.Context(), flexible{alice}, action); errors.Is(err, kerr.ClusterAuthorizationFailed) != (action > allowed) {
				t.Errorf("%s, action %d: %v", acl, action, err)
			}
		}
	}
}

// flexible sends DescribeLogDirs in a version with tagged fields.
type flexible struct{ conn *wireConn }

func (f flexible) Request(_ context.Context, r kmsg.Request) (kmsg.Response, error) {
	return f.conn.request(r, 4)
}
