package backuptest

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/leatlog/leat/broker"
	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/broker/offline"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
)

var initAdvice = regexp.MustCompile("has had a backup.*`leat backup init (.+) --cluster=(.+)`")

// awaitVanished waits for the alert about an empty location, and returns the arguments of the command that it gives.
func awaitVanished(t *testing.T, client *kgo.Client) (url, cluster string) {
	t.Helper()
	var found []string
	await.True(t, "the empty location to be reported", func() bool {
		status := statusOf(t, client)
		found = initAdvice.FindStringSubmatch(status.Obstacle)
		return found != nil && status.IsLate(time.Now()) && status.Newest.IsZero()
	})
	return found[1], found[2]
}

func beginAsAdvised(t *testing.T, client *kgo.Client) {
	t.Helper()
	url, cluster := awaitVanished(t, client)
	noError(t, offline.InitBackup(t.Context(), url, cluster))
}

// mount makes the symbolic link at point lead to dir.
func mount(t *testing.T, dir, point string) {
	t.Helper()
	noError(t, os.Symlink(dir, point+".new"))
	noError(t, os.Rename(point+".new", point))
}

func expectEmpty(t *testing.T, dir string) {
	t.Helper()
	if entries, err := os.ReadDir(dir); err != nil || len(entries) > 0 {
		t.Errorf("the empty location now has %v, %v", entries, err)
	}
}

func TestAClusterWaitsForItsBackup(t *testing.T) {
	t.Parallel()
	server, local := t.TempDir(), t.TempDir()
	point := filepath.Join(t.TempDir(), "mnt")
	mount(t, server, point)
	b := brokertest.Start(t, backingUp(point)...)
	client := connect(t, []string{b.Addr()})
	createTopic(t, client, "orders", 1, nil)
	produce(t, client, "orders", "a")
	awaitBackup(t, client)

	mount(t, local, point)
	awaitVanished(t, client)
	b.Stop()
	b.Restart()
	client = connect(t, []string{b.Addr()})
	produce(t, client, "orders", "b")
	awaitVanished(t, client)
	expectEmpty(t, local)

	mount(t, server, point)
	awaitBackup(t, client)
	expectValues(t, []string{brokertest.Start(t, restoring(server, time.Time{})...).Addr()}, "orders", "a", "b")
}

func TestABrokerWithoutItsMountUploadsNothing(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	server, local := t.TempDir(), t.TempDir()
	var points []string
	ownMount := brokertest.Configure(func(c *broker.Config) {
		c.Backup.URL = filepath.Join(t.TempDir(), "mnt")
		mount(t, server, c.Backup.URL)
		points = append(points, c.Backup.URL)
	})
	cluster := brokertest.StartCluster(t, 2, backingUp(server, ownMount)...)
	client := connect(t, cluster.Addrs())
	createTopic(t, client, "orders", 1, nil)
	for _, point := range points { // one of them is the leader's, and one the controller's
		awaitBackup(t, client)
		mount(t, local, point)
		produce(t, client, "orders", "a")
		since := time.Now()
		await.True(t, "a round after the write", func() bool {
			status := statusOf(t, client)
			return status.Newest.After(since) || strings.Contains(status.Obstacle, "the backup is not at its location")
		})
		expectEmpty(t, local)
		mount(t, server, point)
	}
	awaitBackup(t, client)
	expectValues(t, []string{brokertest.Start(t, restoring(server, time.Time{})...).Addr()}, "orders", "a", "a")
}

func TestABackupContinuesWhereverItIs(t *testing.T) {
	t.Parallel()
	first, data := t.TempDir(), t.TempDir()
	var copied string
	for i, location := range []*string{&first, new(t.TempDir()), &first, &copied} {
		b := brokertest.Start(t, backingUp(*location, brokertest.Dir(data))...)
		client := connect(t, []string{b.Addr()})
		switch i {
		case 0:
			createTopic(t, client, "orders", 1, nil)
		case 1:
			copied = snapshotOf(t, first) // it will be outdated when the cluster moves there
			beginAsAdvised(t, client)
		}
		produce(t, client, "orders", "a")
		awaitBackup(t, client)
		b.Stop()
	}

	// A restore takes the backup over, although its two settings spell the location differently.
	alias := filepath.Join(t.TempDir(), "alias")
	mount(t, copied, alias)
	restored := brokertest.Start(t, backingUp(alias, restoring(copied, time.Time{})...)...)
	awaitBackup(t, connect(t, []string{restored.Addr()}))
	expectValues(t, []string{restored.Addr()}, "orders", "a", "a", "a", "a")
}

func TestARestoreReadsTheCopyAndContinuesTheOriginal(t *testing.T) {
	t.Parallel()
	original := t.TempDir()
	b := brokertest.Start(t, backingUp(original)...)
	client := connect(t, []string{b.Addr()})
	createTopic(t, client, "orders", 1, nil)
	produce(t, client, "orders", "a")
	b.Stop()
	copied := snapshotOf(t, original)
	manifests := len(filesIn(t, copied, "manifests"))
	damage(t, filesIn(t, original, "packs")[0])

	restored := []string{brokertest.Start(t, backingUp(original, restoring(copied, time.Time{})...)...).Addr()}
	expectValues(t, restored, "orders", "a")
	client = connect(t, restored)
	await.True(t, "the damage to be reported", func() bool { return statusOf(t, client).MissingObjects > 0 })
	awaitBackup(t, client)
	expectValues(t, []string{brokertest.Start(t, restoring(original, time.Time{})...).Addr()}, "orders", "a")
	if len(filesIn(t, copied, "manifests")) != manifests {
		t.Error("the restore has written to the copy")
	}
}
