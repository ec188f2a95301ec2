package brokertest_test

import (
	"errors"
	"io"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/rs/zerolog"
	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/broker/internal/cluster/datadir"
	"github.com/leatlog/leat/broker/internal/cluster/node"
	"github.com/leatlog/leat/broker/internal/cluster/olddir"
	"github.com/leatlog/leat/broker/internal/log/storage"
	"github.com/leatlog/leat/broker/internal/log/vfs"
	"github.com/leatlog/leat/broker/offline"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
)

// afterPowerFailure returns a directory of afc7905 in which two records are only in the journal.
func afterPowerFailure(t *testing.T) string {
	dir := extract(t, oldData+"/afc7905-killed.tar.gz", t.TempDir(), "")
	noError(t, os.Truncate(filepath.Join(dir, journaledSegment), syncedBytes))
	return dir
}

func contentsOf(t *testing.T, dir string) map[string]string {
	contents := map[string]string{}
	noError(t, filepath.WalkDir(dir, func(name string, entry fs.DirEntry, err error) error {
		var content []byte
		if err == nil && entry.Type().IsRegular() {
			content, err = os.ReadFile(name)
		}
		contents[name] = string(content)
		return err
	}))
	return contents
}

func TestPreviewsChangeNoFiles(t *testing.T) {
	t.Parallel()
	killed := afterPowerFailure(t)
	b := startOnOldData(t, afterPowerFailure(t))
	expectOldData(t, b)
	b.Kill()
	for name, dir := range map[string]string{
		"unversioned": killed, "archive": extract(t, oldData+"/afc7905-archive.tar.gz", t.TempDir(), ""), "today's": b.Config().DataDir,
	} {
		before := contentsOf(t, dir)
		var report strings.Builder
		noError(t, offline.RepairLog(filepath.Join(dir, "recent-0"), offline.RepairOptions{DryRun: true}, &report))
		if !strings.HasSuffix(report.String(), "is not damaged\n") {
			t.Errorf("%s: the dry run reports: %s", name, &report)
		}
		if !maps.Equal(contentsOf(t, dir), before) {
			t.Errorf("%s: the dry run has changed files", name)
		}
		recovery, err := offline.PlanQuorumRecovery(dir)
		noError(t, err)
		if err := recovery.Check(); err == nil || !strings.Contains(err.Error(), "the quorum isn't lost") {
			t.Errorf("%s: the check of an intact quorum returns %v", name, err)
		}
		noError(t, recovery.Close())
		if !maps.Equal(contentsOf(t, dir), before) {
			t.Errorf("%s: planning a recovery has changed files", name)
		}
	}
}

func TestQuorumOfOldDataIsRecovered(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	for _, dir := range []string{afterPowerFailure(t), extract(t, oldData+"/afc7905-archive.tar.gz", t.TempDir(), "")} {
		recovery, err := offline.PlanQuorumRecovery(dir)
		noError(t, err)
		noError(t, errors.Join(recovery.Apply(), recovery.Close()))
		b := startOnOldData(t, dir)
		expectOldData(t, b)
	}
}

func TestDamagedStartOfOldJournalIsReported(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"journal.0", "journal.1"} {
		dir := afterPowerFailure(t)
		content, err := os.ReadFile(filepath.Join(dir, name))
		noError(t, err)
		content[0] ^= 1
		noError(t, os.WriteFile(filepath.Join(dir, name), content, 0o600))
		partition := filepath.Join(dir, "recent-0")
		var report strings.Builder
		noError(t, offline.RepairLog(partition, offline.RepairOptions{DryRun: true}, &report))
		if !strings.Contains(report.String(), "journal: ") {
			t.Errorf("%s: the dry run reports: %s", name, &report)
		}
		noError(t, offline.RepairLog(partition, offline.RepairOptions{}, io.Discard))
		if kept, err := filepath.Glob(filepath.Join(dir, "damaged", "journal-*", name)); err != nil || len(kept) != 1 {
			t.Errorf("%s: the copies of the journal are %v, %v", name, kept, err)
		}
	}
}

// Kafka parses the version as a number, whereas 1363a66 and afc7905 compare it with "1". Leat 0.3 checks only leat.format.
func TestConvertedDirectoryKeepsUnversionedReleasesOut(t *testing.T) {
	t.Parallel()
	dir := extract(t, oldData+"/1363a66-killed.tar.gz", t.TempDir(), "")
	_, err := olddir.Convert(storage.Env{FS: vfs.OS{}, Now: time.Now, Logger: zerolog.Nop()}, dir)
	noError(t, err)
	content, err := os.ReadFile(filepath.Join(dir, datadir.IdentityFile))
	noError(t, err)
	lines := strings.Fields(string(content))
	version := strings.TrimPrefix(lines[0], "version=")
	number, err := strconv.Atoi(version)
	noError(t, err)
	if number != 1 || version == "1" || !slices.Contains(lines, "leat.format=1") {
		t.Errorf("the identity file has %q", lines)
	}
}

func TestArchiveIsDurableBeforeItsMarkersGo(t *testing.T) {
	t.Parallel()
	for _, syncAllErr := range []error{nil, errors.ErrUnsupported} {
		disk := vfs.NewMem()
		files := map[string]string{}
		eachFileIn(t, oldData+"/d40fd669-archive.tar.gz", func(name string, content []byte) {
			if !strings.HasPrefix(name, "backup.") {
				files[name] = string(content)
			}
			noError(t, errors.Join(disk.MkdirAll(path.Dir(name)), vfs.WriteFile(disk, name, content, false)))
		})
		removals := 0
		faulty := vfs.NewFaulty(disk, func(o vfs.Operation) error {
			if o.Kind == vfs.KindSyncAll {
				return syncAllErr
			}
			if o.Kind != vfs.KindRemove {
				return nil
			}
			removals++
			crashed := disk.Crash(rand.New(rand.NewPCG(1, 2)))
			for name, want := range files {
				if got, err := vfs.ReadFile(crashed, name); err != nil || string(got) != want {
					t.Fatalf("a crash before the removal of %s damages %s: %v", o.Path, name, err)
				}
			}
			return nil
		})
		_, err := olddir.Convert(storage.Env{FS: faulty, Now: time.Now, Logger: zerolog.Nop()}, ".")
		if err != nil || removals != 2 {
			t.Errorf("the conversion has removed %d files: %v", removals, err)
		}
	}
}

// Releases before 0.1 didn't store which member the logs belong to.
func TestRejoinWithoutStoredOwnerSetsMovedLogsAside(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	c := brokertest.StartCluster(t, 3, brokertest.Dir(t.TempDir()))
	newTopic(t, "orders", 1, 3, minInSync(2), c.Addrs()...)
	(&steady{t: t, client: quickProducer(t, c.Addrs(), "orders")}).produce()
	restored := c.Node(2)
	restored.Config().NodeID = restored.Running().NodeID()
	restored.Stop()
	old := t.TempDir()
	noError(t, os.CopyFS(old, os.DirFS(restored.Config().DataDir)))
	book, err := node.OpenAddressBook(vfs.OS{}, old, zerolog.Nop())
	noError(t, err)
	noError(t, book.Keep(func(p *node.AddressPage) { p.LogsOwner = node.AddressPage{}.LogsOwner }))

	c.Restart(2)
	var move kadm.AlterPartitionAssignmentsReq
	move.Assign("orders", 0, []int32{c.Node(0).Running().NodeID(), c.Node(1).Running().NodeID()})
	a := admin(t, c.Addrs()...)
	await.True(t, "the controller to accept the move", func() bool {
		answer, err := a.AlterPartitionAssignments(clusterContext(t), move)
		return err == nil && answer.Error() == nil
	})
	await.True(t, "the partition to move", func() bool {
		topics := metadataAt(t, restored.Addr())("orders")
		return topics != nil && len(topics[0].Partitions[0].Replicas) == 2
	})
	restored.Stop()

	restored.Config().DataDir = old
	if err := restored.TryStart(); err == nil { // the node that knows better was not the first that it met
		await.True(t, "the node to fail", func() bool { return restored.Running().Err() != nil })
		restored.Stop()
	}
	noError(t, restored.Config().Set("rejoin.enable", "true"))
	c.Restart(2)
	if kept, err := filepath.Glob(filepath.Join(old, "truncated", "*", "orders-0", "*.log")); err != nil || len(kept) == 0 {
		t.Errorf("the moved partition's segments weren't set aside: %v", err)
	}
}
