package backuptest

import (
	"bytes"
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/leatlog/leat/broker"
	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/plan/entityinfo"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
)

func TestObjectsFollowRoundsAndNotPartitions(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	const partitions = 200
	dir := t.TempDir()
	b := brokertest.Start(t, backingUp(dir)...)
	client := connect(t, []string{b.Addr()})
	createTopic(t, client, "wide", partitions, nil)
	var records []*kgo.Record
	for p := range int32(partitions) {
		records = append(records, &kgo.Record{Topic: "wide", Partition: p, Value: []byte("x")})
	}
	noError(t, client.ProduceSync(t.Context(), records...).FirstErr())
	awaitBackup(t, client)
	packs, manifests := len(filesIn(t, dir, "packs")), len(filesIn(t, dir, "manifests"))
	if packs >= manifests {
		t.Errorf("%d packs for %d manifests", packs, manifests)
	}

	for range 3 {
		awaitBackup(t, client)
	}
	if now := len(filesIn(t, dir, "packs")) + len(filesIn(t, dir, "manifests")); now != packs+manifests {
		t.Errorf("an idle broker has added %d objects", now-packs-manifests)
	}
}

func TestClientsDontNoticeAnOutageOfTheBucket(t *testing.T) {
	t.Parallel()
	parent := filepath.Join(t.TempDir(), "mount")
	dir := filepath.Join(parent, "backup")
	b := brokertest.Start(t, backingUp(dir)...)
	client := connect(t, []string{b.Addr()})
	createTopic(t, client, "orders", 1, nil)
	awaitBackup(t, client)

	noError(t, os.Rename(parent, parent+"-away"))
	noError(t, os.WriteFile(parent, nil, 0o600)) // a file in its place makes every request fail
	produce(t, client, "orders", "a", "b")
	await.True(t, "the backup to be late", func() bool {
		status := statusOf(t, client)
		return status.Obstacle != "" && time.Now().After(status.Due)
	})
	noError(t, os.Remove(parent))
	noError(t, os.Rename(parent+"-away", parent))
	awaitBackup(t, client)
	expectValues(t, []string{brokertest.Start(t, restoring(dir, time.Time{})...).Addr()}, "orders", "a", "b")
}

func TestAVanishedObjectIsUploadedAgain(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	dir := t.TempDir()
	b := brokertest.Start(t, backingUp(dir, brokertest.Set("backup.retention.ms", "10000"))...)
	client := connect(t, []string{b.Addr()})
	createTopic(t, client, "orders", 1, nil)
	produce(t, client, "orders", "a")
	awaitBackup(t, client)
	noError(t, os.Remove(filesIn(t, dir, "packs")[0]))
	await.True(t, "the loss to be reported", func() bool { return statusOf(t, client).MissingObjects == 1 })
	awaitBackup(t, client)
	expectValues(t, []string{brokertest.Start(t, restoring(dir, time.Time{})...).Addr()}, "orders", "a")
}

func TestBrokersMustShareTheirDirectory(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	ownDirectory := brokertest.Configure(func(c *broker.Config) { c.Backup.URL = t.TempDir() })
	cluster := brokertest.StartCluster(t, 2, backingUp(t.TempDir(), ownDirectory)...)
	client := connect(t, cluster.Addrs())
	await.True(t, "the mistake to be reported", func() bool { return strings.Contains(statusOf(t, client).Obstacle, "same backup.url") })
}

func TestTheBucketShrinksAfterCompactionAndDeletion(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	const valueBytes = 100 << 10
	dir := t.TempDir()
	b := brokertest.Start(t, backingUp(dir, brokertest.Set("backup.retention.ms", "1000"), brokertest.Set("log.cleaner.backoff.ms", "50"))...)
	client := connect(t, []string{b.Addr()}, kgo.ProducerBatchCompression(kgo.NoCompression()))
	createTopic(t, client, "table", 1, map[string]*string{"cleanup.policy": new("compact"), "segment.ms": new("1"), "min.cleanable.dirty.ratio": new("0")})
	createTopic(t, client, "scratch", 1, nil)
	var last []byte
	for n := range 40 {
		last = make([]byte, valueBytes)
		rand.Read(last)
		at := time.Now().Add(time.Duration(n) * time.Second) // each record gets its own segment
		noError(t, client.ProduceSync(t.Context(), &kgo.Record{Topic: "table", Key: []byte("k"), Value: last, Timestamp: at}, &kgo.Record{Topic: "scratch", Value: last}).FirstErr())
		if n%4 == 0 {
			awaitBackup(t, client)
		}
	}
	_, err := kadm.NewClient(client).DeleteTopic(t.Context(), "scratch")
	noError(t, err)
	awaitBackup(t, client)
	await.True(t, "the bucket to shrink", func() bool { return bytesIn(t, dir, "packs") < 16*valueBytes })

	b.Stop()
	records := readAll(t, []string{brokertest.Start(t, restoring(dir, time.Time{})...).Addr()}, "table")[0]
	if r := records[len(records)-1]; r.Offset != 39 || !bytes.Equal(r.Value, last) {
		t.Errorf("the last record has offset %d, or another value", r.Offset)
	}
}

// keyOf returns the record with which a vault stores a person's key.
func keyOf(person string, id int) *kgo.Record {
	return &kgo.Record{Topic: "keys", Key: fmt.Appendf(nil, "key/%d/%s", id, person), Value: []byte("secret of " + person),
		Headers: []kgo.RecordHeader{{Key: entityinfo.HeaderSecret}}}
}

func erasureOf(person string) *kgo.Record {
	return &kgo.Record{Topic: "keys", Key: []byte(entityinfo.VaultErased + person), Value: []byte("true")}
}

var vaultSettings = map[string]*string{"cleanup.policy": new("compact"), "max.compaction.lag.ms": new("500")}

// expectVault restores a time, and compares the record keys in its vault.
func expectVault(t *testing.T, dir string, at time.Time, want string) {
	t.Helper()
	restored := brokertest.Start(t, append(restoring(dir, at), brokertest.Set("log.cleaner.enable", "false"))...)
	defer restored.Stop()
	var keys []string
	for _, r := range readAll(t, []string{restored.Addr()}, "keys")[0] {
		keys = append(keys, string(r.Key))
	}
	if got := strings.Join(keys, " "); got != want {
		t.Errorf("the restored vault has %q, want %q", got, want)
	}
}

func bucketContains(t *testing.T, dir, text string) bool {
	for _, path := range append(filesIn(t, dir, "packs"), filesIn(t, dir, "vaults")...) {
		if content, _ := os.ReadFile(path); bytes.Contains(content, []byte(text)) { // it may just have been deleted
			return true
		}
	}
	return false
}

func TestErasureReachesEarlierTimes(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	b := brokertest.Start(t, backingUp(dir, brokertest.Set("log.cleaner.enable", "false"))...)
	client := connect(t, []string{b.Addr()}, kgo.ProducerBatchCompression(kgo.NoCompression()))
	createTopic(t, client, "keys", 1, vaultSettings)
	noError(t, client.ProduceSync(t.Context(), keyOf("ada", 1), keyOf("bob", 1)).FirstErr())
	early := awaitBackup(t, client)
	if !bucketContains(t, dir, "secret of ada") {
		t.Fatal("the key was never backed up")
	}

	noError(t, client.ProduceSync(t.Context(), keyOf("cy", 1), erasureOf("ada")).FirstErr())
	awaitBackup(t, client)
	_, err := kadm.NewClient(client).DeleteTopic(t.Context(), "keys")
	noError(t, err)
	await.True(t, "the key to leave the bucket", func() bool { return !bucketContains(t, dir, "secret of ada") })
	if status := statusOf(t, client); !status.ErasureDue.After(time.Now()) {
		t.Errorf("erasure is due at %v", status.ErasureDue)
	}
	expectVault(t, dir, early, "key/1/bob erased/ada")

	// The erasures in a recreated vault also apply to its predecessor.
	client.PurgeTopicsFromClient("keys")
	createTopic(t, client, "keys", 1, vaultSettings)
	noError(t, client.ProduceSync(t.Context(), keyOf("bob", 1), erasureOf("bob")).FirstErr())
	awaitBackup(t, client)
	expectVault(t, dir, early, "erased/ada erased/bob")
	await.True(t, "the key to leave the bucket", func() bool { return !bucketContains(t, dir, "secret of bob") })
}

func TestEachHistoryKeepsItsOwnKeys(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	dir := t.TempDir()
	first := brokertest.Start(t, backingUp(dir)...)
	client := connect(t, []string{first.Addr()}, kgo.ProducerBatchCompression(kgo.NoCompression()))
	createTopic(t, client, "keys", 1, vaultSettings)
	noError(t, client.ProduceSync(t.Context(), keyOf("bob", 1)).FirstErr())
	early := awaitBackup(t, client)
	noError(t, client.ProduceSync(t.Context(), keyOf("ada", 1)).FirstErr())
	abandoned := awaitBackup(t, client)
	first.Stop()

	second := brokertest.Start(t, backingUp(dir, restoring(dir, early)...)...)
	client = connect(t, []string{second.Addr()}, kgo.ProducerBatchCompression(kgo.NoCompression()))
	noError(t, client.ProduceSync(t.Context(), keyOf("ada", 2)).FirstErr())
	awaitBackup(t, client)
	expectVault(t, dir, time.Time{}, "key/1/bob key/2/ada")
	expectVault(t, dir, abandoned, "key/1/bob key/1/ada")

	noError(t, client.ProduceSync(t.Context(), erasureOf("ada")).FirstErr())
	await.True(t, "both keys to leave the bucket", func() bool { return !bucketContains(t, dir, "secret of ada") })
	expectVault(t, dir, abandoned, "key/1/bob erased/ada")
}
