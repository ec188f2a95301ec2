// Package backups lets a test back up a broker to a directory, and replace it with a restored one.
package backups

import (
	"bytes"
	"os"
	"path/filepath"
	"regexp"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/broker"
	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/kafka/logcheck"
	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/internal/testenv/await"
)

// To returns the option that makes a broker back up to a directory ten times a second.
func To(dir string) brokertest.Option {
	return brokertest.Configure(func(c *broker.Config) {
		c.Backup.URL = dir
		c.Backup.Interval = 100 * time.Millisecond
	})
}

// Await waits until a cluster's backup has everything that was acknowledged before the call, and returns a time that
// restores it.
func Await(t testing.TB, address string) (newest time.Time) {
	t.Helper()
	c, err := client.New(client.Config{Bootstrap: []string{address}})
	must(t, err)
	defer c.Close()
	return AwaitAs(t, c)
}

// AwaitAs is like [Await], for a cluster that demands a login.
func AwaitAs(t testing.TB, c *client.Client) (newest time.Time) {
	t.Helper()
	began := time.Now()
	brokers, err := c.Brokers(t.Context())
	must(t, err)
	await.True(t, "the backup catches up", func() bool {
		report, err := logcheck.Ask(t.Context(), c.Broker(brokers[0].ID), logcheck.Show)
		if err == nil && report.Health != nil && report.Health.Backup != nil {
			newest = report.Health.Backup.Newest
		}
		return newest.After(began)
	})
	return newest
}

// Restore kills a broker that backs up to dir. It starts a new broker at the same address, which has the data of an
// earlier time in memory.
func Restore(t testing.TB, lost *brokertest.Broker, dir string, at time.Time, options ...brokertest.Option) *brokertest.Broker {
	t.Helper()
	lost.Kill()
	restoring := brokertest.Configure(func(c *broker.Config) {
		c.Listen = lost.Listening()
		c.Restore.URL = dir
		c.Restore.Time = at.Format(time.RFC3339Nano)
	})
	return brokertest.Start(t, append([]brokertest.Option{brokertest.InMemoryDisk(), restoring}, options...)...)
}

// Damage flips a bit in the backup's copy of a partition's last batch of data, so that a restore loses all records written
// so far. It does nothing if the partition is empty. Call [Await] first.
func Damage(t testing.TB, address, dir string, p client.Partition) {
	t.Helper()
	batch := lastBatch(t, address, p)
	if batch == nil {
		return
	}
	names, err := filepath.Glob(filepath.Join(dir, "*", "[0-9]*-*"))
	must(t, err)
	for _, name := range names {
		content, err := os.ReadFile(name)
		must(t, err)
		if at := bytes.Index(content, batch); at >= 0 {
			content[at+len(batch)-1] ^= 1
			must(t, os.WriteFile(name, content, 0o600))
		}
	}
}

func lastBatch(t testing.TB, address string, p client.Partition) (last record.Batch) {
	t.Helper()
	c, err := client.New(client.Config{Bootstrap: []string{address}})
	must(t, err)
	defer c.Close()
	brokers, err := c.Brokers(t.Context())
	must(t, err)
	topics, err := c.Topics(t.Context(), p.Topic)
	must(t, err)
	partition := kmsg.NewFetchRequestTopicPartition()
	partition.Partition = p.Partition
	partition.FetchOffset, err = c.ListOffset(t.Context(), p, client.EarliestOffset)
	must(t, err)
	partition.PartitionMaxBytes = 1 << 20
	request := kmsg.NewPtrFetchRequest()
	request.Topics = []kmsg.FetchRequestTopic{{Topic: p.Topic, TopicID: topics[p.Topic].ID, Partitions: []kmsg.FetchRequestTopicPartition{partition}}}
	response, err := request.RequestWith(t.Context(), c.Broker(brokers[0].ID))
	must(t, err)
	for rest := response.Topics[0].Partitions[0].RecordBatches; len(rest) > 0; {
		var batch record.Batch
		batch, rest, err = record.Parse(rest)
		must(t, err)
		if !batch.IsControl() { // other partitions may have the same marker
			last = batch
		}
	}
	return last
}

// AcceptingLoss tries to restore a damaged backup, and returns the option that accepts the loss which the refusal names.
func AcceptingLoss(t testing.TB, dir string, at time.Time) brokertest.Option {
	t.Helper()
	from := broker.RestoreSettings{URL: dir, Time: at.Format(time.RFC3339Nano)}
	b, err := broker.Start(t.Context(), broker.Config{DataDir: t.TempDir(), Listen: "127.0.0.1:0", Restore: from})
	if err == nil {
		must(t, b.Close())
		t.Fatal("a damaged backup was restored")
	}
	advice := regexp.MustCompile(`--restore-accept-loss (\w+)`).FindStringSubmatch(err.Error())
	if advice == nil {
		t.Fatal(err)
	}
	return brokertest.Set("restore.accept.loss", advice[1])
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
