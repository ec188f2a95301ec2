package brokertest_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/leatlog/leat/broker"
	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/broker/internal/log/vfs"
	"github.com/leatlog/leat/internal/sealed"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/tool/cli"
	streamcli "github.com/leatlog/leat/stream/cli"
)

// adjustableDisk is a real directory whose free space and failures the test controls.
type adjustableDisk struct {
	vfs.FS
	usedPercent atomic.Uint64
	fault       atomic.Pointer[func(vfs.Operation) error]
}

func newAdjustableDisk() *adjustableDisk {
	d := &adjustableDisk{}
	d.FS = vfs.NewFaulty(vfs.OS{}, func(o vfs.Operation) error {
		if fault := d.fault.Load(); fault != nil {
			return (*fault)(o)
		}
		return nil
	})
	return d
}

// Space describes a disk on which the last percent is smaller than disk.min.free.bytes.
func (d *adjustableDisk) Space(string) (free, total uint64, err error) {
	const percent = 60 << 20
	return (100 - d.usedPercent.Load()) * percent, 100 * percent, nil
}

// monitoredCluster is a cluster with an operator, who uses the leat command. The node with the index i has the id i+1.
type monitoredCluster struct {
	*brokertest.Cluster
	t     *testing.T
	disks []*adjustableDisk
}

// startCluster starts a cluster, and adds its nodes to the targets.
func (m *monitor) startCluster(nodes int, opts ...brokertest.Option) *monitoredCluster {
	c := &monitoredCluster{t: m.t}
	monitored := brokertest.Configure(func(config *broker.Config) {
		disk := newAdjustableDisk()
		c.disks = append(c.disks, disk)
		sealed.Edit(config).Disk = disk
		config.NodeID = int32(len(c.disks))
		config.Admin = brokertest.FreeAddress(m.t)
		m.targets = append(m.targets, config.Admin)
	})
	c.Cluster = brokertest.StartCluster(m.t, nodes, append([]brokertest.Option{monitored}, opts...)...)
	return c
}

// try runs the leat command, and returns its output and its warnings.
func (c *monitoredCluster) try(line string) (string, error) {
	root := &cobra.Command{Use: "leat", SilenceErrors: true, SilenceUsage: true}
	root.AddCommand(cli.Commands(streamcli.Apps{})...)
	var out bytes.Buffer
	root.SetOut(&out)
	root.SetErr(&out)
	root.SetArgs(append(strings.Fields(line), "--bootstrap", strings.Join(c.Addrs(), ",")))
	ctx, cancel := context.WithTimeout(c.t.Context(), await.Timeout)
	defer cancel()
	err := root.ExecuteContext(ctx)
	return out.String(), errors.Join(err, ctx.Err())
}

func (c *monitoredCluster) leat(format string, args ...any) {
	c.t.Helper()
	line := fmt.Sprintf(format, args...)
	if out, err := c.try(line); err != nil {
		c.t.Fatalf("leat %s: %v\n%s", line, err, out)
	}
}

// shows waits until a command succeeds and prints a text.
func (c *monitoredCluster) shows(line, text string) {
	c.t.Helper()
	await.True(c.t, fmt.Sprintf("leat %s prints %q", line, text), func() bool {
		out, err := c.try(line)
		return err == nil && strings.Contains(out, text)
	})
}

func (c *monitoredCluster) client(opts ...kgo.Opt) *kgo.Client {
	client, err := kgo.NewClient(append(opts, kgo.SeedBrokers(c.Addrs()...), kgo.AlwaysRetryEOF(), kgo.DefaultProduceTopic("orders"),
		kgo.MetadataMinAge(50*time.Millisecond), kgo.ProducerBatchCompression(kgo.NoCompression()))...)
	c.must(err)
	c.t.Cleanup(client.Close)
	return client
}

func (c *monitoredCluster) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

// write writes a record to the topic orders.
func (c *monitoredCluster) write(value string) {
	c.t.Helper()
	client := c.client()
	defer client.Close()
	c.must(client.ProduceSync(clusterContext(c.t), kgo.StringRecord(value)).FirstErr())
}

// openTransaction writes to a topic's first partitions in a transaction, and leaves it open for ten minutes.
func (c *monitoredCluster) openTransaction(id, topic string, partitions int32) {
	c.t.Helper()
	producer := c.client(kgo.TransactionalID(id), kgo.TransactionTimeout(10*time.Minute), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	defer producer.Close()
	c.must(producer.BeginTransaction())
	for p := range partitions {
		c.must(producer.ProduceSync(clusterContext(c.t), &kgo.Record{Topic: topic, Partition: p, Value: []byte("open")}).FirstErr())
	}
}

// writeIsRefused waits until a write to the topic orders fails because of the disk.
func (c *monitoredCluster) writeIsRefused() {
	c.t.Helper()
	client := c.client(kgo.DisableIdempotentWrite(), kgo.RecordRetries(0))
	defer client.Close()
	await.True(c.t, "a refused write", func() bool {
		err := client.ProduceSync(clusterContext(c.t), kgo.SliceRecord(make([]byte, 500<<10))).FirstErr()
		return errors.Is(err, kerr.KafkaStorageError)
	})
}

// inSync waits until the first partition of the topic orders has n replicas in sync, and returns the indexes of all its nodes.
func (c *monitoredCluster) inSync(n int) (nodes []int) {
	c.t.Helper()
	admin := kadm.NewClient(c.client())
	defer admin.Close()
	var p kadm.PartitionDetail
	await.True(c.t, fmt.Sprint(n, " replicas in sync"), func() bool {
		topics, err := admin.ListTopics(c.t.Context(), "orders")
		p = topics["orders"].Partitions[0]
		return err == nil && p.Leader >= 0 && len(p.ISR) == n
	})
	for _, id := range p.Replicas {
		nodes = append(nodes, int(id)-1)
	}
	return nodes
}

// files returns the paths in a node's data directory that match a pattern. There must be some.
func (c *monitoredCluster) files(node int, pattern string) []string {
	c.t.Helper()
	paths, err := filepath.Glob(filepath.Join(c.Node(node).Config().DataDir, pattern))
	if len(paths) == 0 {
		c.t.Fatalf("no file matches %s: %v", pattern, err)
	}
	return paths
}

// startInBackground starts a node that cannot become ready yet. The returned function waits until it is ready.
func (c *monitoredCluster) startInBackground(node int) (wait func()) {
	started := make(chan error, 1)
	go func() { started <- c.Node(node).TryStart() }()
	return func() { c.must(<-started) }
}
