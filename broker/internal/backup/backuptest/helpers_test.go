package backuptest

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/broker/internal/backup"
	"github.com/leatlog/leat/broker/internal/scheduling"
	"github.com/leatlog/leat/internal/bucket"
	"github.com/leatlog/leat/internal/kafka/health"
	"github.com/leatlog/leat/internal/kafka/logcheck"
	"github.com/leatlog/leat/internal/testenv/await"
)

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// backingUp returns the options of a node that backs up to dir ten times a second.
func backingUp(dir string, more ...brokertest.Option) []brokertest.Option {
	return append([]brokertest.Option{brokertest.Set("backup.url", dir), brokertest.Set("backup.interval.ms", "100"),
		brokertest.Set("transaction.state.log.num.partitions", "4"), brokertest.Set("offsets.topic.num.partitions", "4")}, more...)
}

// restoring returns the options of a node that restores dir to a time, or to its newest instant if the time is zero.
func restoring(dir string, at time.Time) []brokertest.Option {
	options := []brokertest.Option{brokertest.Set("restore.url", dir)}
	if !at.IsZero() {
		options = append(options, brokertest.Set("restore.time", at.Format(time.RFC3339Nano)))
	}
	return options
}

func connect(t *testing.T, addresses []string, options ...kgo.Opt) *kgo.Client {
	t.Helper()
	defaults := []kgo.Opt{kgo.SeedBrokers(addresses...), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerLinger(0),
		kgo.MetadataMinAge(10 * time.Millisecond), kgo.FetchMaxWait(100 * time.Millisecond)}
	client, err := kgo.NewClient(append(defaults, options...)...)
	noError(t, err)
	t.Cleanup(client.Close)
	return client
}

func createTopic(t *testing.T, client *kgo.Client, name string, partitions int32, settings map[string]*string) {
	t.Helper()
	_, err := kadm.NewClient(client).CreateTopic(t.Context(), partitions, -1, settings, name)
	noError(t, err)
}

func produce(t *testing.T, client *kgo.Client, topic string, values ...string) {
	t.Helper()
	for _, value := range values {
		noError(t, client.ProduceSync(t.Context(), &kgo.Record{Topic: topic, Key: []byte(value), Value: []byte(value)}).FirstErr())
	}
}

// readAll returns a topic's committed records, by partition. It waits until no transaction is open.
func readAll(t *testing.T, addresses []string, topic string) map[int32][]*kgo.Record {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	client := connect(t, addresses, kgo.ConsumeTopics(topic), kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.KeepControlRecords())
	defer client.Close()
	admin := kadm.NewClient(client)
	unread := map[int32]int64{}
	await.True(t, "all partitions to have leaders, and all transactions to end", func() bool {
		starts, startErr := admin.ListStartOffsets(ctx, topic)
		ends, endErr := admin.ListEndOffsets(ctx, topic)
		stable, stableErr := admin.ListCommittedOffsets(ctx, topic)
		if startErr != nil || endErr != nil || stableErr != nil || starts.Error() != nil || ends.Error() != nil || stable.Error() != nil {
			return false
		}
		clear(unread)
		for p, end := range ends[topic] {
			if stable[topic][p].Offset != end.Offset {
				return false
			}
			if end.Offset > starts[topic][p].Offset {
				unread[p] = end.Offset
			}
		}
		return true
	})
	records := map[int32][]*kgo.Record{}
	for len(unread) > 0 {
		fetches := client.PollFetches(ctx)
		noError(t, fetches.Err())
		fetches.EachRecord(func(r *kgo.Record) {
			if !r.Attrs.IsControl() {
				records[r.Partition] = append(records[r.Partition], r)
			}
			if r.Offset+1 >= unread[r.Partition] {
				delete(unread, r.Partition)
			}
		})
	}
	return records
}

func expectValues(t *testing.T, addresses []string, topic string, want ...string) {
	t.Helper()
	var got []string
	for _, r := range readAll(t, addresses, topic)[0] {
		got = append(got, string(r.Value))
	}
	if fmt.Sprint(got) != fmt.Sprint(want) {
		t.Fatalf("%s has %q, want %q", topic, got, want)
	}
}

// statusOf returns the backup's status according to the broker that the client reaches.
func statusOf(t *testing.T, client *kgo.Client) health.Backup {
	t.Helper()
	report, err := logcheck.Ask(t.Context(), client.SeedBrokers()[0], logcheck.Show)
	noError(t, err)
	return *report.Health.Backup
}

// awaitBackup waits until the backup has everything that was acknowledged before the call, and returns a time that
// restores it.
func awaitBackup(t *testing.T, client *kgo.Client) time.Time {
	t.Helper()
	now := time.Now()
	var status health.Backup
	defer func() {
		if t.Failed() {
			t.Logf("the backup's status: %+v", status)
		}
	}()
	await.True(t, "the backup to catch up", func() bool {
		status = statusOf(t, client)
		return status.Newest.After(now)
	})
	return status.Newest
}

func storeOf(t *testing.T, dir string) backup.Store {
	return backup.Store{Bucket: bucket.Directory(dir), Context: t.Context(), Runtime: scheduling.Real(t.Context(), func(f func()) { go f() })}
}

// filesIn returns the paths of the objects in one of a backup's folders.
func filesIn(t *testing.T, dir, folder string) []string {
	t.Helper()
	names, err := filepath.Glob(filepath.Join(dir, folder, "[0-9]*"))
	noError(t, err)
	return names
}

// bytesIn returns the size of the objects in one of a backup's folders.
func bytesIn(t *testing.T, dir, folder string) (total int64) {
	for _, name := range filesIn(t, dir, folder) {
		if info, err := os.Stat(name); err == nil { // it may just have been deleted
			total += info.Size()
		}
	}
	return total
}
