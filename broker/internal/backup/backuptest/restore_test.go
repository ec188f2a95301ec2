package backuptest

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/leatlog/leat/broker"
	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/broker/internal/backup"
	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
)

const paymentPartitions = 4

// pay writes transactions with one record in each partition, and aborts every third. Each transaction commits its number
// as a record's value. It counts the commits until ctx is done.
func pay(ctx context.Context, client *kgo.Client, commits *atomic.Int64) {
	for attempt := 0; ctx.Err() == nil && client.BeginTransaction() == nil; attempt++ {
		commit := attempt%3 != 2
		value := strconv.FormatInt(commits.Load(), 10)
		if !commit {
			value = "aborted"
		}
		for p := range int32(paymentPartitions) {
			if client.ProduceSync(ctx, &kgo.Record{Topic: "payments", Partition: p, Value: []byte(value)}).FirstErr() != nil {
				return
			}
		}
		if client.EndTransaction(ctx, kgo.TransactionEndTry(commit)) != nil {
			return
		}
		if commit {
			commits.Add(1)
		}
	}
}

func TestFourBusyBrokersAreRestoredOntoThree(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	dir := t.TempDir()
	old := brokertest.StartCluster(t, 4, backingUp(dir)...)
	client := connect(t, old.Addrs())
	createTopic(t, client, "payments", paymentPartitions, map[string]*string{"retention.ms": new("123456789")})
	var commits atomic.Int64
	var paying sync.WaitGroup
	ctx, stop := context.WithCancel(t.Context())
	payer := connect(t, old.Addrs(), kgo.TransactionalID("payer"))
	paying.Go(func() { pay(ctx, payer, &commits) })
	await.True(t, "some transactions", func() bool { return commits.Load() >= 10 })
	backedUp := commits.Load()
	awaitBackup(t, client)
	for i := range old.Size() {
		old.Node(i).Kill()
	}
	stop()
	payer.Close()
	paying.Wait()

	restored := brokertest.StartCluster(t, 3, backingUp(dir, restoring(dir, time.Time{})...)...)
	records := readAll(t, restored.Addrs(), "payments")
	count := len(records[0])
	for p := range int32(paymentPartitions) {
		if len(records[p]) != count || count < int(backedUp) {
			t.Fatalf("partition %d has %d payments, partition 0 has %d, and %d were backed up", p, len(records[p]), count, backedUp)
		}
		for n, r := range records[p] {
			if string(r.Value) != strconv.Itoa(n) {
				t.Fatalf("payment %d in partition %d is %q", n, p, r.Value)
			}
		}
	}

	// A copy of the topic has the same records, without a cluster to finish the open transaction.
	catalog, err := backup.OpenCatalog(storeOf(t, dir))
	noError(t, err)
	point, err := catalog.At(time.Time{})
	noError(t, err)
	topic, _ := point.Image.Topic("payments")
	copied := 0
	noError(t, point.ReadCommitted(topic, func(int32, *record.Record) error {
		copied++
		return nil
	}))
	if copied != count*paymentPartitions || topic.Config["retention.ms"] != "123456789" {
		t.Errorf("the copy has %d records and the settings %v, want %d records", copied, topic.Config, count*paymentPartitions)
	}

	// The restored cluster continues the backup, also after a restart with the same settings.
	restored.Stop()
	restored.Restart()
	client = connect(t, restored.Addrs())
	createTopic(t, client, "later", 1, nil)
	produce(t, client, "later", "a")
	awaitBackup(t, client)
	single := brokertest.Start(t, restoring(dir, time.Time{})...)
	expectValues(t, []string{single.Addr()}, "later", "a")
}

func TestAnEarlierTimeUndoesADeletion(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	running := brokertest.Start(t, backingUp(dir)...)
	client := connect(t, []string{running.Addr()})
	admin := kadm.NewClient(client)
	createTopic(t, client, "orders", 1, nil)
	produce(t, client, "orders", "a", "b", "c")
	var offsets kadm.Offsets
	offsets.AddOffset("orders", 0, 2, -1)
	noError(t, admin.CommitAllOffsets(t.Context(), "billing", offsets))
	_, err := admin.AlterUserSCRAMs(t.Context(), nil, []kadm.UpsertSCRAM{{User: "ada", Mechanism: kadm.ScramSha256, Iterations: 4096, Password: "secret"}})
	noError(t, err)
	before := awaitBackup(t, client)
	_, err = admin.DeleteTopic(t.Context(), "orders")
	noError(t, err)
	awaitBackup(t, client)

	rehearsal := brokertest.Start(t, restoring(dir, before)...)
	expectValues(t, []string{rehearsal.Addr()}, "orders", "a", "b", "c")
	admin = kadm.NewClient(connect(t, []string{rehearsal.Addr()}))
	committed, err := admin.FetchOffsets(t.Context(), "billing")
	noError(t, err)
	users, err := admin.DescribeUserSCRAMs(t.Context())
	noError(t, err)
	if committed["orders"][0].At != 2 || len(users["ada"].CredInfos) != 1 {
		t.Errorf("offsets %v, users %v", committed, users)
	}

	// The rehearsal hasn't disturbed the running broker.
	createTopic(t, client, "later", 1, nil)
	awaitBackup(t, client)
}

func TestMistakesInARehearsalAreRefused(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	dir, rehearsalDir := t.TempDir(), t.TempDir()
	running := brokertest.Start(t, backingUp(dir, brokertest.Set("backup.interval.ms", "1000"))...)
	client := connect(t, []string{running.Addr()})
	createTopic(t, client, "orders", 1, nil)
	awaitBackup(t, client)
	brokertest.Start(t, brokertest.Dir(rehearsalDir), brokertest.Set("restore.url", dir)).Stop()

	ctx, stop := context.WithCancel(t.Context())
	var producing sync.WaitGroup
	defer producing.Wait()
	defer stop()
	producing.Go(func() {
		for ctx.Err() == nil {
			client.ProduceSync(ctx, &kgo.Record{Topic: "orders"})
		}
	})
	awaitBackup(t, client)
	from := broker.RestoreSettings{URL: dir}
	expectRefusal(t, broker.Config{DataDir: t.TempDir(), Restore: from, Backup: broker.BackupSettings{URL: dir}}, "is still writing to the backup")
	expectRefusal(t, broker.Config{DataDir: rehearsalDir, Restore: from}, "the backup now has another instant")
	awaitBackup(t, client)
}

func TestATakeoverStopsAnIdlePreviousCluster(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	dir := t.TempDir()
	previous := brokertest.Start(t, backingUp(dir)...)
	client := connect(t, []string{previous.Addr()})
	createTopic(t, client, "orders", 1, nil)
	produce(t, client, "orders", "a")
	early := awaitBackup(t, client)
	produce(t, client, "orders", "b")
	late := awaitBackup(t, client)

	next := brokertest.Start(t, backingUp(dir, restoring(dir, early)...)...)
	await.True(t, "the previous cluster to notice", func() bool { return strings.Contains(statusOf(t, client).Obstacle, next.ClusterID()) })
	produce(t, client, "orders", "not backed up")
	client = connect(t, []string{next.Addr()})
	produce(t, client, "orders", "c")
	awaitBackup(t, client)

	expectValues(t, []string{brokertest.Start(t, restoring(dir, time.Time{})...).Addr()}, "orders", "a", "c")
	expectValues(t, []string{brokertest.Start(t, restoring(dir, late)...).Addr()}, "orders", "a", "b")
}

func TestALeftoverRestoreTimeDoesNotDiscardNewerRecords(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	dir, _ := backupOfOrders(t, brokertest.Set("backup.interval.ms", "100")) // a takeover first waits for two intervals
	at := time.Now()
	dataDir := brokertest.Dir(t.TempDir())
	brokertest.Start(t, backingUp(dir, append(restoring(dir, at), dataDir)...)...).Stop()
	restarted := brokertest.Start(t, backingUp(dir, append(restoring(dir, time.Time{}), dataDir)...)...)
	produce(t, connect(t, []string{restarted.Addr()}), "orders", "c")
	restarted.Stop()

	leftover := broker.RestoreSettings{URL: dir, Time: at.Format(time.RFC3339Nano)}
	expectRefusal(t, broker.Config{DataDir: t.TempDir(), Restore: leftover, Backup: broker.BackupSettings{URL: dir}}, "remove --restore-time")

	// Both remedies work.
	expectValues(t, []string{brokertest.Start(t, backingUp(t.TempDir(), restoring(dir, at)...)...).Addr()}, "orders", "a", "b")
	newest := brokertest.Start(t, backingUp(dir, restoring(dir, time.Time{})...)...)
	expectValues(t, []string{newest.Addr()}, "orders", "a", "b", "c")
	newest.Stop()

	// The time is still refused after that further restore.
	expectRefusal(t, broker.Config{DataDir: t.TempDir(), Restore: leftover, Backup: broker.BackupSettings{URL: dir}}, "remove --restore-time")
}

// backupOfOrders returns a stopped broker's backup and data directory. The broker's shutdown backs up its records.
func backupOfOrders(t *testing.T, options ...brokertest.Option) (dir, dataDir string) {
	dir = t.TempDir()
	dataDir = t.TempDir()
	defaults := []brokertest.Option{brokertest.Dir(dataDir), brokertest.Set("backup.url", dir), brokertest.Set("backup.interval.ms", "3600000")}
	b := brokertest.Start(t, append(defaults, options...)...)
	client := connect(t, []string{b.Addr()})
	createTopic(t, client, "orders", 1, nil)
	produce(t, client, "orders", "a", "b")
	b.Stop()
	return dir, dataDir
}

func expectRefusal(t *testing.T, cfg broker.Config, want string) {
	t.Helper()
	cfg.Listen = "127.0.0.1:0"
	b, err := broker.Start(t.Context(), cfg)
	if err == nil {
		err = errors.Join(errors.New("the broker has started"), b.Close())
	}
	if !strings.Contains(err.Error(), want) {
		t.Fatalf("got %q, want %q in it", err, want)
	}
}

func TestRefusals(t *testing.T) {
	t.Parallel()
	dir, used := backupOfOrders(t, brokertest.Set("log.retention.ms", "-1"))
	from := broker.RestoreSettings{URL: dir}
	forever := broker.TopicSettings{Defaults: map[string]string{"retention.ms": "-1"}}
	fresh := t.TempDir()

	expectRefusal(t, broker.Config{DataDir: used, Restore: from}, "A restore never overwrites data")
	expectRefusal(t, broker.Config{DataDir: fresh, Backup: broker.BackupSettings{URL: dir}}, "add --restore "+dir)
	expectRefusal(t, broker.Config{DataDir: fresh, Restore: broker.RestoreSettings{URL: t.TempDir()}}, "there is no backup")
	expectRefusal(t, broker.Config{DataDir: fresh, Restore: broker.RestoreSettings{URL: dir, Time: "2026-01-01T00:00:00Z"}}, "doesn't go back to 2026")
	expectRefusal(t, broker.Config{DataDir: fresh, Restore: from}, "add --set log.retention.ms=-1")
	brief := broker.BackupSettings{URL: dir, Retention: time.Hour}
	expectRefusal(t, broker.Config{DataDir: fresh, Restore: from, Topics: forever, Backup: brief}, "add --set backup.retention.ms=86400000")
	expectRefusal(t, broker.Config{DataDir: fresh, Backup: broker.BackupSettings{URL: "s3://ada:secret@bucket"}}, "backup.url=(hidden)")
	expectRefusal(t, broker.Config{DataDir: fresh, Backup: broker.BackupSettings{URL: "s3://bucket"}}, "broker/s3backup")
	expectRefusal(t, broker.Config{DataDir: fresh, Backup: broker.BackupSettings{URL: "s3:/bucket"}}, "s3://BUCKET/PREFIX")
	expectRefusal(t, broker.Config{DataDir: fresh, Backup: broker.BackupSettings{URL: filepath.Join(fresh, "backup")}}, "inside the data directory")

	// None of the refusals keeps their advice from working.
	restored := brokertest.Start(t, brokertest.Dir(fresh), brokertest.Set("restore.url", dir), brokertest.Set("log.retention.ms", "-1"))
	expectValues(t, []string{restored.Addr()}, "orders", "a", "b")
	restored.Stop()
	from.Time = time.Now().Format(time.RFC3339)
	expectRefusal(t, broker.Config{DataDir: fresh, Restore: from, Topics: forever}, "already restored")
	expectValues(t, []string{brokertest.Start(t, brokertest.Dir(used)).Addr()}, "orders", "a", "b")
}

func TestADamagedOrMissingObjectIsNamed(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	dir, _ := backupOfOrders(t)
	damages := map[string]func(content []byte) []byte{
		"missing":     func([]byte) []byte { return nil },
		"short":       func(content []byte) []byte { return content[:len(content)-1] },
		"first bytes": func(content []byte) []byte { return flipped(content, 7) }, // a batch's checksum doesn't cover its offset
		"last byte":   func(content []byte) []byte { return flipped(content, len(content)-1) },
	}
	for _, folder := range []string{"packs", "manifests"} {
		for name, damage := range damages {
			t.Run(fmt.Sprint(folder, " ", name), func(t *testing.T) {
				path := filesIn(t, dir, folder)[0]
				original, err := os.ReadFile(path)
				noError(t, err)
				noError(t, os.Remove(path))
				if content := damage(original); content != nil {
					noError(t, os.WriteFile(path, content, 0o600))
				}
				dataDir := t.TempDir()
				expectRefusal(t, broker.Config{DataDir: dataDir, Restore: broker.RestoreSettings{URL: dir}}, folder+"/"+filepath.Base(path))

				// Once the object is back, the same restore continues.
				noError(t, os.WriteFile(path, original, 0o600))
				restored := brokertest.Start(t, brokertest.Dir(dataDir), brokertest.Set("restore.url", dir))
				expectValues(t, []string{restored.Addr()}, "orders", "a", "b")
			})
		}
	}
}

func flipped(content []byte, at int) []byte {
	content = append([]byte{}, content...)
	content[at] ^= 1
	return content
}
