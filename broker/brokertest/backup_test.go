package brokertest_test

import (
	"archive/tar"
	"bytes"
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/internal/tool/brokerops"
)

// backUp returns a directory with an extracted backup.
func backUp(t *testing.T, b *brokertest.Broker) string {
	t.Helper()
	var archive bytes.Buffer
	noError(t, b.Running().Backup(&archive))
	return extract(t, archive.Bytes(), t.TempDir())
}

func extract(t *testing.T, archive []byte, dir string) string {
	t.Helper()
	for files := tar.NewReader(bytes.NewReader(archive)); ; {
		header, err := files.Next()
		if err == io.EOF {
			return dir
		}
		noError(t, err)
		content, err := io.ReadAll(files)
		noError(t, err)
		name := filepath.Join(dir, header.Name)
		noError(t, os.MkdirAll(filepath.Dir(name), 0o700))
		noError(t, os.WriteFile(name, content, 0o600))
	}
}

// A processor copies each input to three partitions, in transactions with its offsets, and aborts some.
// In every backup, the committed output must be exactly the input before the committed offset.
func TestBackupUnderLoadIsConsistent(t *testing.T) {
	t.Parallel()
	oneNodeOnly(t, "the backup of one node does not contain a cluster")
	b := brokertest.Start(t, brokertest.Set("transaction.state.log.num.partitions", "1"))
	createTopic(t, b, "in", 1, nil)
	createTopic(t, b, "out", 3, nil)
	var input []*kgo.Record
	for n := range 10_000 {
		input = append(input, &kgo.Record{Topic: "in", Value: value(n)})
	}
	noError(t, newClient(t, b, kgo.ProducerBatchMaxBytes(4096)).ProduceSync(t.Context(), input...).FirstErr())
	session, err := kgo.NewGroupTransactSession(kgo.SeedBrokers(b.Addr()), kgo.TransactionalID("copy"), kgo.ConsumerGroup("copy"), kgo.ConsumeTopics("in"),
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerLinger(0), kgo.FetchMaxPartitionBytes(1))
	noError(t, err)
	defer session.Close()
	var committed atomic.Int64
	var load sync.WaitGroup
	loading, stop := context.WithCancel(t.Context())
	defer load.Wait()
	defer stop()
	load.Go(func() {
		for n := 0; loading.Err() == nil; n++ {
			for _, r := range session.PollRecords(loading, 1).Records() {
				if err := session.Begin(); err != nil {
					t.Error(err)
				}
				for p := range int32(3) {
					session.Produce(t.Context(), &kgo.Record{Topic: "out", Partition: p, Value: r.Value}, nil)
				}
				_ = session.Client().Flush(t.Context()) // so that aborted records reach the log
				if ok, err := session.End(t.Context(), n%4 != 1); err != nil {
					t.Error(err)
				} else if ok {
					committed.Store(r.Offset + 1)
				}
			}
		}
	})
	backups := map[string]int64{} // with the offset that was committed before
	for range sized(3, 40) {
		before := committed.Load() + 2
		await.True(t, "more transactions", func() bool { return committed.Load() >= before })
		backups[backUp(t, b)] = before
	}
	stop()

	for dir, before := range backups {
		restored := brokertest.Start(t, brokertest.Dir(dir))
		// The next producer with the id ends the transaction that was open.
		next := transactional(t, []string{restored.Addr()}, "copy")
		transact(t, next, "out", kgo.TryCommit, "end", "end", "end")
		offsets, err := kadm.NewClient(next).FetchOffsets(kadm.RequireStable(testContext(t)), "copy")
		noError(t, err)
		offset := offsets["in"][0].At
		want := []string{"end", "end", "end"}
		for n := range 3 * int(offset) {
			want = append(want, string(value(n/3)))
		}
		if got := valuesOf(t, []string{restored.Addr()}, "out", kgo.ReadCommitted(), len(want)); offset < before || !slices.Equal(got, want) {
			t.Fatalf("offset %d, at least %d was committed; output %q", offset, before, got)
		}
		restored.Stop()
	}
}

func TestABackupMustBeCompleteAndAlone(t *testing.T) {
	t.Parallel()
	oneNodeOnly(t, "the backup of one node does not contain a cluster")
	used := t.TempDir()
	b := brokertest.Start(t, brokertest.Dir(used))
	createTopic(t, b, "orders", 1, nil)
	var archive bytes.Buffer
	noError(t, b.Running().Backup(&archive))
	b.Stop()
	refuses := func(dir, why string) {
		t.Helper()
		b.Config().DataDir = dir
		if err := b.TryStart(); err == nil || !strings.Contains(err.Error(), why) {
			t.Fatalf("the start returns %v, want %q", err, why)
		}
	}
	refuses(extract(t, archive.Bytes(), used), "has run there before")
	part := extract(t, archive.Bytes(), t.TempDir())
	noError(t, os.Remove(filepath.Join(part, "backup.end")))
	refuses(part, "only a part of a backup")

	restored := extract(t, archive.Bytes(), t.TempDir())
	b.Config().DataDir = restored
	for range 2 { // the second start finds the files of the first
		noError(t, b.TryStart())
		b.Stop()
	}
	refuses(extract(t, archive.Bytes(), restored), "has run there before")
}

func TestBackupsOfACluster(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	c := brokertest.StartCluster(t, 3)
	newTopic(t, "orders", 1, 3, minInSync(2), c.Addrs()...)
	client := &steady{t: t, addrs: c.Addrs(), topic: "orders", client: quickProducer(t, c.Addrs(), "orders")}
	client.produce()
	all := []string{backUp(t, c.Node(0)), backUp(t, c.Node(1)), backUp(t, c.Node(2))}

	// All disks are lost.
	for i, dir := range all {
		c.Node(i).Kill()
		c.Node(i).Config().DataDir = dir
	}
	recoverQuorum(t, all...)
	c.Restart()
	client.check()

	// One disk is lost, with the only replica of a partition.
	newTopic(t, "single", 1, 1, nil, c.Addrs()...)
	single := &steady{t: t, addrs: c.Addrs(), topic: "single", client: quickProducer(t, c.Addrs(), "single")}
	single.produce()
	a := admin(t, c.Addrs()...)
	node := c.Node(leaderOf(t, a, c, "single"))
	dir := backUp(t, node)
	client.produce()
	node.Stop()
	node.Config().DataDir = dir
	wantOutdated(t, node, "backup of a node in a cluster")
	noError(t, node.Config().Set("rejoin.enable", "true"))
	node.Restart()
	awaitReplicas(t, node.Addr(), "orders")
	client.check()
	if leader := metadataAt(t, node.Addr())("single")[0].Partitions[0].Leader; leader != -1 {
		t.Errorf("node %d leads with the records of a backup, although no operator has accepted a loss", leader)
	}
	_, err := a.ElectLeaders(clusterContext(t), kadm.ElectLiveReplica, kadm.TopicsSet{"single": {0: {}}})
	noError(t, err)
	single.check()
}

func TestRepairedLogServesClients(t *testing.T) {
	t.Parallel()
	oneNodeOnly(t, "a cluster repairs itself")
	dir := t.TempDir()
	b := brokertest.Start(t, brokertest.Dir(dir))
	createTopic(t, b, "orders", 1, nil)
	client := &steady{t: t, client: quickProducer(t, []string{b.Addr()}, "orders", kgo.ProducerBatchCompression(kgo.NoCompression()))}
	client.produce()
	b.Kill()
	b.Restart() // empties the journal, which would undo the damage
	b.Kill()
	partition := filepath.Join(dir, "orders-0")
	_ = os.Remove(filepath.Join(partition, "recovery-point-offset-checkpoint"))
	flipBit(t, filepath.Join(partition, "00000000000000000000.log"))
	b.Restart()
	if err := b.Running().Backup(io.Discard); err == nil || !strings.Contains(err.Error(), "`leat log repair "+partition+"`") {
		t.Errorf("the error does not name the command: %v", err)
	}
	if err := brokerops.RepairLog(partition, brokerops.RepairOptions{}, io.Discard); err == nil || !strings.Contains(err.Error(), "stop the broker") {
		t.Fatalf("repair while the broker runs: %v", err)
	}
	b.Kill()
	for _, dryRun := range []bool{true, false} {
		var report strings.Builder
		noError(t, brokerops.RepairLog(partition, brokerops.RepairOptions{DryRun: dryRun}, &report))
		if !strings.HasPrefix(report.String(), "missing: offsets 2 to 2:") {
			t.Errorf("report: %s", &report)
		}
	}
	b.Restart()
	client.produce()
	for _, r := range consume(t, b, "orders", 15)[0] {
		if r.Offset == 2 || string(r.Value[:8]) != fmt.Sprintf("%08d", r.Offset) {
			t.Errorf("offset %d has %.8s", r.Offset, r.Value)
		}
	}
}
