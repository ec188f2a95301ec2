package brokertest_test

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/testenv/await"
)

var oldLeat = flag.String("old-leat", "", "record testdata/old with this `PROGRAM`, whose directory is named after its release")

// TestRecordOldData lets an earlier release write the files that old_data_test.go opens:
//
//   - RELEASE-killed.tar.gz is the data directory after kill -9.
//   - RELEASE-archive.tar.gz is from `leat broker backup`, if the release has that command.
//   - RELEASE-restored.tar.gz is the data directory after the release has run on that archive.
//
// Keep only the files whose format differs from that of the next release.
func TestRecordOldData(t *testing.T) {
	if *oldLeat == "" {
		t.Skip("set -old-leat to record")
	}
	prefix := filepath.Join(oldData, filepath.Base(filepath.Dir(*oldLeat)))
	dir := t.TempDir()
	address, kill := startOldLeat(t, dir)
	fillOldData(t, address)
	archive, noArchive := exec.Command(*oldLeat, "broker", "backup", "--data-dir", dir, "-").Output()
	kill()
	writeCompressed(t, prefix+"-killed.tar.gz", tarOf(t, dir))
	if noArchive != nil {
		t.Logf("the release wrote no archive: %v", noArchive)
		return
	}
	writeCompressed(t, prefix+"-archive.tar.gz", archive)

	restored := extract(t, prefix+"-archive.tar.gz", t.TempDir(), "")
	address, kill = startOldLeat(t, restored)
	valuesOf(t, []string{address}, "recent", kgo.ReadCommitted(), oldRecent)
	kill()
	writeCompressed(t, prefix+"-restored.tar.gz", tarOf(t, restored))
}

func startOldLeat(t *testing.T, dir string) (address string, kill func()) {
	address = brokertest.FreeAddress(t)
	cmd := exec.CommandContext(t.Context(), *oldLeat, "broker", "--data-dir", dir, "--listen", address, "--admin", brokertest.FreeAddress(t),
		"--set", "log.cleaner.backoff.ms=100")
	cmd.Stderr = t.Output()
	noError(t, cmd.Start())
	await.True(t, "the broker listens", func() bool {
		conn, err := net.Dial("tcp", address)
		return err == nil && conn.Close() == nil
	})
	return address, func() {
		noError(t, cmd.Process.Kill())
		t.Log(cmd.Wait())
	}
}

// fillOldData writes what expectOldData expects. Each record is a batch, and 20 or so fill a segment.
func fillOldData(t *testing.T, address string) {
	ctx := testContext(t)
	connect := func(opts ...kgo.Opt) *kgo.Client {
		c, err := kgo.NewClient(append(opts, kgo.SeedBrokers(address), kgo.ProducerLinger(0), kgo.ProducerBatchCompression(kgo.NoCompression()))...)
		noError(t, err)
		t.Cleanup(c.Close)
		return c
	}
	write := func(c *kgo.Client, topic string, n int) {
		record := &kgo.Record{Topic: topic, Key: []byte(strconv.Itoa(n % oldKeys)), Value: fmt.Appendf(nil, "%03d", n),
			Headers: []kgo.RecordHeader{{Key: "padding", Value: make([]byte, 50_000)}}}
		noError(t, c.ProduceSync(ctx, record).FirstErr())
	}
	plain := connect()
	admin := kadm.NewClient(plain)
	for topic, policy := range map[string]string{"trimmed": "delete", "compacted": "compact", "transactions": "delete", "recent": "delete"} {
		config := map[string]*string{"cleanup.policy": &policy, "retention.ms": new("-1"), "segment.bytes": new("1048576"),
			"min.cleanable.dirty.ratio": new("0.01")}
		created, err := admin.CreateTopic(ctx, 1, -1, config, topic)
		noError(t, errors.Join(err, created.Err))
	}

	transactional := connect(kgo.TransactionalID("writer"))
	for n := range oldRecords {
		write(plain, "trimmed", n)
		write(plain, "compacted", n)
		noError(t, transactional.BeginTransaction())
		write(transactional, "transactions", n)
		noError(t, transactional.EndTransaction(ctx, kgo.TransactionEndTry(!isAbortedInOldData(n))))
	}
	var offsets kadm.Offsets
	offsets.AddOffset("trimmed", 0, oldStart, -1)
	deleted, err := admin.DeleteRecords(ctx, offsets)
	noError(t, errors.Join(err, deleted.Error()))
	noError(t, admin.CommitAllOffsets(ctx, "readers", offsets))
	await.True(t, "the topic is compacted", func() bool {
		return valuesOf(t, []string{address}, "compacted", kgo.ReadCommitted(), 1)[0] != "000"
	})
	for n := range oldRecent {
		write(plain, "recent", n)
	}
}

func tarOf(t *testing.T, dir string) []byte {
	noError(t, filepath.WalkDir(dir, func(name string, entry fs.DirEntry, err error) error {
		if err == nil && entry.Type() == fs.ModeSocket {
			return os.Remove(name)
		}
		return err
	}))
	var content bytes.Buffer
	w := tar.NewWriter(&content)
	noError(t, errors.Join(w.AddFS(os.DirFS(dir)), w.Close()))
	return content.Bytes()
}

func writeCompressed(t *testing.T, name string, content []byte) {
	var compressed bytes.Buffer
	w, err := gzip.NewWriterLevel(&compressed, gzip.BestCompression)
	noError(t, err)
	_, err = w.Write(content)
	noError(t, errors.Join(err, w.Close(), os.WriteFile(name, compressed.Bytes(), 0o666)))
}
