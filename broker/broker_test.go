package broker

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
	"go.uber.org/goleak"

	"github.com/leatlog/leat/broker/internal/cluster/datadir"
	"github.com/leatlog/leat/broker/internal/log/vfs"
	"github.com/leatlog/leat/internal/kafka/wire"
	"github.com/leatlog/leat/internal/sealed"
	"github.com/leatlog/leat/internal/testenv/await"
)

// testConfig is a broker on a free port with a disk in memory.
func testConfig() Config {
	c := Config{DataDir: "data", Listen: "127.0.0.1:0"}
	sealed.Edit(&c).Disk = vfs.NewMem()
	return c
}

func get(t *testing.T, url string) (int, string) {
	t.Helper()
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: 10 * time.Second}
	r, err := client.Get(url)
	if err != nil {
		t.Fatal(err)
	}
	defer r.Body.Close()
	body, err := io.ReadAll(r.Body)
	if err != nil {
		t.Fatal(err)
	}
	return r.StatusCode, string(body)
}

func TestLifecycle(t *testing.T) {
	defer goleak.VerifyNone(t)
	c := testConfig()
	c.Admin = "127.0.0.1:0"
	b, err := Start(context.Background(), c)
	if err != nil {
		t.Fatal(err)
	}
	if !b.Ready() || len(b.ClusterID()) != 22 || b.NodeID() != 1 || b.Err() != nil {
		t.Errorf("ready %v, cluster %q, node %d, error %v", b.Ready(), b.ClusterID(), b.NodeID(), b.Err())
	}
	for path, want := range map[string]string{"/healthz": "ok\n", "/readyz": "ok\n", "/metrics": "leat_ready 1\n"} {
		if status, body := get(t, "http://"+b.AdminAddr()+path); status != http.StatusOK || !strings.Contains(body, want) {
			t.Errorf("%s: %d %.200s", path, status, body)
		}
	}
	cluster := b.ClusterID()
	if err := b.Close(); err != nil {
		t.Fatal(err)
	}
	if err := b.Close(); err != nil || b.Ready() {
		t.Errorf("second close: %v, ready %v", err, b.Ready())
	}

	// Restarting on the same disk keeps the cluster ID. A different node must not be able to use that disk.
	again, err := Start(context.Background(), c)
	if err != nil {
		t.Fatal(err)
	}
	if again.ClusterID() != cluster {
		t.Errorf("cluster %s after a restart, was %s", again.ClusterID(), cluster)
	}
	if _, err := Start(context.Background(), c); !errors.Is(err, vfs.ErrLocked) {
		t.Errorf("two brokers in one directory: %v", err)
	}
	if err := again.Close(); err != nil {
		t.Fatal(err)
	}
	c.NodeID = 2
	if _, err := Start(context.Background(), c); !errors.Is(err, ErrConfig) || !strings.Contains(err.Error(), "belongs to node 1") {
		t.Errorf("another node's directory: %v", err)
	}
}

func TestDirectoryOfAnotherFormatIsRefused(t *testing.T) {
	c := testConfig()
	disk := sealed.Open(&c).Disk
	if err := errors.Join(disk.MkdirAll("data"), vfs.ReplaceFile(disk, "data", datadir.IdentityFile, []byte("version=1\nnode.id=1\n"))); err != nil {
		t.Fatal(err)
	}
	if _, err := Start(context.Background(), c); err == nil || !strings.Contains(err.Error(), "another version of Leat wrote the directory") {
		t.Errorf("start: %v", err)
	}
	if names, err := disk.List("data"); err != nil || len(names) != 1 {
		t.Errorf("the directory has %v, %v", names, err)
	}
}

func TestStartFails(t *testing.T) {
	defer goleak.VerifyNone(t)
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()
	cancelled, cancel := context.WithCancel(context.Background())
	cancel()
	for name, test := range map[string]struct {
		ctx    context.Context
		change func(*Config)
		want   string
	}{
		"configuration": {context.Background(), func(c *Config) { c.Roles = []string{"broker"} }, "must join others"},
		"port":          {context.Background(), func(c *Config) { c.Listen = taken.Addr().String() }, "in use"},
		"admin port":    {context.Background(), func(c *Config) { c.Admin = taken.Addr().String() }, "in use"},
		"cancelled":     {cancelled, func(*Config) {}, "canceled"},
		"disk": {context.Background(), func(c *Config) {
			sealed.Edit(c).Disk = vfs.NewFaulty(vfs.NewMem(), func(o vfs.Operation) error {
				if o.Mutates() {
					return vfs.ErrNoSpace
				}
				return nil
			})
		}, "no space left"},
	} {
		c := testConfig()
		test.change(&c)
		b, err := Start(test.ctx, c)
		if err == nil {
			_ = b.Close()
		}
		if err == nil || !strings.Contains(err.Error(), test.want) || strings.Contains(err.Error(), "\n") {
			t.Errorf("%s: %v; want one line with %q", name, err, test.want)
		}
	}
}

// After a failed fsync, the node reports that it is unhealthy and why, and can still be stopped.
func TestFailedDisk(t *testing.T) {
	defer goleak.VerifyNone(t)
	c := testConfig()
	c.Admin = "127.0.0.1:0"
	broken := make(chan struct{})
	sealed.Edit(&c).Disk = vfs.NewFaulty(vfs.NewMem(), func(o vfs.Operation) error {
		select {
		case <-broken:
			if o.Mutates() {
				return errors.New("the disk is on fire")
			}
		default:
		}
		return nil
	})
	b, err := Start(context.Background(), c)
	if err != nil {
		t.Fatal(err)
	}
	close(broken)
	// Any metadata change triggers the failure.
	request := kmsg.NewPtrAllocateProducerIDsRequest()
	request.BrokerID = b.NodeID()
	request.BrokerEpoch = b.node.Registration.Epoch()
	responses := make(chan kmsg.Response, 1)
	b.node.Controller.Submit(request, func(r kmsg.Response) { responses <- r })
	if wire.ErrorOf(<-responses) == nil {
		t.Error("metadata was changed on a broken disk")
	}
	select {
	case <-b.Done():
	case <-time.After(await.Timeout):
		t.Fatal("the broker goes on without its metadata log")
	}
	if b.Ready() || b.Err() == nil || !strings.Contains(b.Err().Error(), "on fire") {
		t.Errorf("ready %v, error %v", b.Ready(), b.Err())
	}
	if status, body := get(t, "http://"+b.AdminAddr()+"/healthz"); status != http.StatusServiceUnavailable || body != "the broker has failed: see its log\n" {
		t.Errorf("/healthz: %d %s", status, body)
	}
	_ = b.Close() // may return an error, but must not hang
}
