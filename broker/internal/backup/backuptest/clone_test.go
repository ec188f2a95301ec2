package backuptest

import (
	"os"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
)

// snapshotOf copies a directory that no broker is using.
func snapshotOf(t *testing.T, dir string) string {
	t.Helper()
	snapshot := t.TempDir()
	noError(t, os.CopyFS(snapshot, os.DirFS(dir)))
	return snapshot
}

func awaitRefusalAsCopy(t *testing.T, client *kgo.Client) {
	t.Helper()
	await.True(t, "the copy to be refused", func() bool {
		return strings.Contains(statusOf(t, client).Obstacle, "is a clone or an older snapshot")
	})
}

func TestRevertedDisksLeaveTheBackupUnchanged(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	dir, data := t.TempDir(), t.TempDir()
	cluster := brokertest.StartCluster(t, 3, backingUp(dir, brokertest.Dir(data))...)
	client := connect(t, cluster.Addrs())
	createTopic(t, client, "orders", 1, nil)
	produce(t, client, "orders", "a")
	awaitBackup(t, client)
	cluster.Stop()
	snapshot := snapshotOf(t, data)

	cluster.Restart()
	client = connect(t, cluster.Addrs())
	produce(t, client, "orders", "b")
	awaitBackup(t, client)
	cluster.Stop()
	manifests := len(filesIn(t, dir, "manifests"))

	noError(t, os.RemoveAll(data))
	noError(t, os.Rename(snapshot, data))
	cluster.Restart()
	client = connect(t, cluster.Addrs())
	produce(t, client, "orders", "x", "y") // in the same leader epoch as "b", and beyond it
	awaitRefusalAsCopy(t, client)
	if now := len(filesIn(t, dir, "manifests")); now != manifests {
		t.Errorf("the reverted cluster has written %d manifests", now-manifests)
	}
	expectValues(t, []string{brokertest.Start(t, restoring(dir, time.Time{})...).Addr()}, "orders", "a", "b")
}

func TestOnlyOneOfTwoEqualCopiesKeepsTheBackup(t *testing.T) {
	t.Parallel()
	dir, data := t.TempDir(), t.TempDir()
	original := brokertest.Start(t, backingUp(dir, brokertest.Dir(data))...)
	client := connect(t, []string{original.Addr()})
	createTopic(t, client, "orders", 1, nil)
	produce(t, client, "orders", "a")
	original.Stop()
	cloneData := snapshotOf(t, data)

	original.Restart()
	client = connect(t, []string{original.Addr()})
	awaitBackup(t, client)
	clone := brokertest.Start(t, backingUp(dir, brokertest.Dir(cloneData))...)
	cloneClient := connect(t, []string{clone.Addr()})
	produce(t, cloneClient, "orders", "x", "y")
	awaitRefusalAsCopy(t, cloneClient)
	produce(t, client, "orders", "b")
	awaitBackup(t, client)
	expectValues(t, []string{brokertest.Start(t, restoring(dir, time.Time{})...).Addr()}, "orders", "a", "b")

	// The clone follows the advice.
	clone.Stop()
	unused := t.TempDir()
	clone = brokertest.Start(t, backingUp(unused, brokertest.Dir(cloneData))...)
	cloneClient = connect(t, []string{clone.Addr()})
	beginAsAdvised(t, cloneClient)
	awaitBackup(t, cloneClient)
	expectValues(t, []string{brokertest.Start(t, restoring(unused, time.Time{})...).Addr()}, "orders", "a", "x", "y")
}
