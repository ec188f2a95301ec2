package backuptest

import (
	"os"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
)

// The broker restarts after the deletions, and is idle from then on.
func TestDeletedRecordsLeaveTheBucket(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	dir := t.TempDir()
	b := brokertest.Start(t, backingUp(dir, brokertest.Set("backup.retention.ms", "1000"), brokertest.Set("log.cleaner.backoff.ms", "50"))...)
	client := connect(t, []string{b.Addr()}, kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.ManualFlushing())
	write := func(records ...*kgo.Record) {
		for _, r := range records {
			client.Produce(t.Context(), r, func(_ *kgo.Record, err error) {
				if err != nil {
					t.Error(err)
				}
			})
		}
		noError(t, client.Flush(t.Context()))
	}
	createTopic(t, client, "table", 1, map[string]*string{"cleanup.policy": new("compact"), "segment.ms": new("1"), "min.cleanable.dirty.ratio": new("0")})
	for _, name := range []string{"deleted", "trimmed", "kept"} {
		createTopic(t, client, name, 1, nil)
	}
	write(&kgo.Record{Topic: "table", Key: []byte("ada"), Value: []byte("doomed row")}, &kgo.Record{Topic: "deleted", Value: []byte("doomed topic")},
		&kgo.Record{Topic: "trimmed", Value: []byte("doomed front")}, &kgo.Record{Topic: "trimmed", Value: []byte("rest of the batch")},
		&kgo.Record{Topic: "kept", Value: []byte("neighbor")})
	awaitBackup(t, client)

	write(&kgo.Record{Topic: "table", Key: []byte("ada"), Timestamp: time.Now().Add(time.Second)})
	write(&kgo.Record{Topic: "table", Key: []byte("bob"), Value: []byte("row"), Timestamp: time.Now().Add(2 * time.Second)})
	admin := kadm.NewClient(client)
	_, err := admin.DeleteTopic(t.Context(), "deleted")
	noError(t, err)
	_, err = admin.DeleteRecords(t.Context(), kadm.Offsets{"trimmed": {0: {Topic: "trimmed", At: 1}}})
	noError(t, err)
	b.Stop()
	b.Restart()
	client = connect(t, []string{b.Addr()})
	await.True(t, "the deleted records to leave the bucket", func() bool { return !bucketContains(t, dir, "doomed") })

	// A purge that finds nothing to remove uploads nothing.
	packs := filesIn(t, dir, "packs")
	since := time.Now()
	await.True(t, "another retention to pass", func() bool { return statusOf(t, client).Oldest.After(since) })
	for _, name := range filesIn(t, dir, "packs") {
		if !slices.Contains(packs, name) {
			t.Errorf("an idle cluster has uploaded %s", name)
		}
	}

	restored := []string{brokertest.Start(t, append(restoring(dir, time.Time{}), brokertest.Set("log.cleaner.enable", "false"))...).Addr()}
	expectValues(t, restored, "table", "", "row")
	expectValues(t, restored, "trimmed", "rest of the batch")
	expectValues(t, restored, "kept", "neighbor")
}

func TestADamagedPackIsRepaired(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	dir := t.TempDir()
	b := brokertest.Start(t, backingUp(dir, brokertest.Set("backup.retention.ms", "1000"))...)
	client := connect(t, []string{b.Addr()})
	createTopic(t, client, "orders", 1, nil)
	produce(t, client, "orders", "a")
	awaitBackup(t, client)
	damage(t, filesIn(t, dir, "packs")[0])
	await.True(t, "the damage to be reported", func() bool { return statusOf(t, client).MissingObjects == 1 })
	awaitBackup(t, client)
	b.Stop()
	expectValues(t, []string{brokertest.Start(t, restoring(dir, time.Time{})...).Addr()}, "orders", "a")
}

func damage(t *testing.T, path string) {
	content, err := os.ReadFile(path)
	noError(t, err)
	noError(t, os.WriteFile(path, flipped(content, len(content)-1), 0o600))
}

func TestALostManifestDoesNotStopTheBackup(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	remove := func(t *testing.T, path string) { noError(t, os.Remove(path)) }
	for name, test := range map[string]struct {
		lose    func(*testing.T, string)
		fromEnd int // 0 selects the first manifest, which is the base of all others
	}{
		"damaged base":   {damage, 0},
		"missing base":   {remove, 0},
		"missing delta":  {remove, 2},
		"damaged newest": {damage, 1},
		"missing newest": {remove, 1},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			b := brokertest.Start(t, backingUp(dir)...)
			client := connect(t, []string{b.Addr()})
			createTopic(t, client, "orders", 1, nil)
			for _, value := range []string{"a", "b"} {
				produce(t, client, "orders", value)
				awaitBackup(t, client)
			}
			b.Stop()
			manifests := filesIn(t, dir, "manifests")
			test.lose(t, manifests[(len(manifests)-test.fromEnd)%len(manifests)])
			b.Restart()
			client = connect(t, []string{b.Addr()})
			produce(t, client, "orders", "c")
			awaitBackup(t, client)
			expectValues(t, []string{brokertest.Start(t, restoring(dir, time.Time{})...).Addr()}, "orders", "a", "b", "c")
		})
	}
}
