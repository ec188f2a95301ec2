package brokertest_test

import (
	"errors"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/rs/zerolog"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/broker"
	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/broker/internal/log/vfs"
	"github.com/leatlog/leat/internal/sealed"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
)

// TestHungDiskHandsOver: a node whose disk stops answering reports that and loses its partitions, even
// if it is idle. When the disk answers again, the node returns without a restart.
func TestHungDiskHandsOver(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	t.Run("broker", func(t *testing.T) { hungDiskHandsOver(t, false) })
	t.Run("active controller", func(t *testing.T) {
		slow.Test(t)
		hungDiskHandsOver(t, true)
	})
}

// answers reports whether a broker responds to a request for metadata, or else closes the connection.
func answers(t *testing.T, addr string) bool {
	conn, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if _, err := conn.Write(kmsg.NewRequestFormatter().AppendRequest(nil, kmsg.NewPtrMetadataRequest(), 1)); err != nil {
		t.Fatal(err)
	}
	_, err = conn.Read(make([]byte, 1))
	return err == nil
}

func hungDiskHandsOver(t *testing.T, controller bool) {
	var nodes []*sickNode
	var frozen atomic.Int32 // index of the node plus one
	thawed := make(chan struct{})
	c := brokertest.StartCluster(t, 3, brokertest.Configure(func(c *broker.Config) {
		n := &sickNode{}
		number := int32(len(nodes) + 1)
		nodes = append(nodes, n)
		logger := zerolog.New(n).Level(zerolog.WarnLevel)
		c.Logger = logger
		c.Admin = "127.0.0.1:0"
		c.DataDir = "data"
		noError(t, c.Set("disk.timeout.ms", "1000"))
		// Neither the lag nor the session must be what removes the node.
		if err := errors.Join(c.Set("replica.lag.time.max.ms", "3600000"), c.Set("broker.session.timeout.ms", "9000")); err != nil {
			t.Fatal(err)
		}
		sealed.Edit(c).Disk = vfs.NewFaulty(vfs.NewMem(), func(o vfs.Operation) error {
			if o.Mutates() && frozen.Load() == number {
				<-thawed
			}
			return nil
		})
	}))
	thaw := sync.OnceFunc(func() { close(thawed) })
	defer thaw()
	newTopic(t, "orders", 3, 3, minInSync(2), c.Addrs()...)
	client := newSteady(t, c.Addrs(), "orders")
	client.produce()
	sick := 0
	for running := c.Node(sick).Running(); (running.Controller() == running.NodeID()) != controller; running = c.Node(sick).Running() {
		sick = (sick + 1) % 3
	}
	running := c.Node(sick).Running()
	shown := metadataAt(t, c.Addrs()[(sick+1)%3])
	url := "http://" + running.AdminAddr()

	frozen.Store(int32(sick + 1))
	await.True(t, "others to take over", func() bool { return withoutNode(shown("orders"), running.NodeID()) })
	client.produce()
	await.True(t, "the node to log why it handed over", func() bool { return nodes[sick].logged("the disk is not responding") })
	if status, text := get(t, url+"/healthz"); status != http.StatusServiceUnavailable || !strings.Contains(text, "the disk hangs") {
		t.Errorf("/healthz: %d %s", status, text)
	}
	if answers(t, c.Addrs()[sick]) {
		t.Error("the node still answers clients, with metadata that it cannot update")
	}
	if _, text := get(t, url+"/metrics"); !strings.Contains(text, "\nleat_disk_hung 1\n") {
		t.Error("leat_disk_hung is not 1")
	}

	thaw()
	await.True(t, "all replicas in sync", func() bool {
		topics := shown("orders")
		return topics != nil && allInSync(topics[0].Partitions, 3)
	})
	if status, text := get(t, url+"/healthz"); status != http.StatusOK {
		t.Errorf("/healthz after the disk has answered: %d %s", status, text)
	}
	client.produce()
	if got := valuesOf(t, c.Addrs(), "orders", kgo.ReadUncommitted(), client.produced); len(got) != client.produced {
		t.Errorf("%d of %d records", len(got), client.produced)
	}
}
