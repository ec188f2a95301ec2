package brokertest_test

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/leatlog/leat/broker"
	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/broker/offline"
	"github.com/leatlog/leat/internal/bucket"
	"github.com/leatlog/leat/internal/kafka/logcheck"
	"github.com/leatlog/leat/internal/plan/entityinfo"
	"github.com/leatlog/leat/internal/testenv/await"
)

// adjustableBucket is a directory whose behavior the test controls.
type adjustableBucket struct {
	bucket.Directory
	full, versioned atomic.Bool
	// downloads is locked while the records can't be downloaded.
	downloads sync.RWMutex
}

// adjustableBuckets holds the buckets by their directory.
var adjustableBuckets sync.Map

func init() {
	bucket.Register("adjustable", func(_ context.Context, location *url.URL) (bucket.Bucket, error) {
		b, _ := adjustableBuckets.Load(location.Path)
		return b.(*adjustableBucket), nil
	})
}

func newAdjustableBucket(t *testing.T) *adjustableBucket {
	dir := t.TempDir()
	b := &adjustableBucket{Directory: bucket.Directory(dir)}
	adjustableBuckets.Store(dir, b)
	return b
}

func (b *adjustableBucket) url() string { return "adjustable://" + string(b.Directory) }

// target makes a node back up to the bucket four times a second.
func (b *adjustableBucket) target() brokertest.Option {
	return brokertest.Configure(func(c *broker.Config) {
		c.Backup = broker.BackupSettings{URL: b.url(), Interval: 250 * time.Millisecond}
	})
}

func (b *adjustableBucket) Create(ctx context.Context, name string, content *io.SectionReader) error {
	if b.full.Load() {
		return errors.New("the bucket is full")
	}
	return b.Directory.Create(ctx, name, content)
}

func (b *adjustableBucket) ReadAt(ctx context.Context, name string, buffer []byte, position int64) error {
	b.downloads.RLock()
	defer b.downloads.RUnlock()
	return b.Directory.ReadAt(ctx, name, buffer, position)
}

func (b *adjustableBucket) KeepsDeleted(context.Context) (bool, error) {
	return b.versioned.Load(), nil
}

// awaitBackup waits until the backup has everything that was acknowledged before the call.
func (c *monitoredCluster) awaitBackup() {
	c.t.Helper()
	client := c.client()
	defer client.Close()
	now := time.Now()
	await.True(c.t, "the backup to catch up", func() bool {
		report, err := logcheck.Ask(c.t.Context(), client.SeedBrokers()[0], logcheck.Show)
		return err == nil && report.Health.Backup.Newest.After(now)
	})
}

func lateBackupScenario(m *monitor) {
	to := newAdjustableBucket(m.t)
	c := m.startCluster(3, to.target())
	c.leat("topic create orders")
	c.awaitBackup()
	m.expect()
	c.shows("cluster brokers", "restorable from")

	to.full.Store(true)
	c.write("not backed up")
	m.expect("LeatBackupLate")
	c.shows("cluster brokers", "The backup is late: a restore would lose the last")
	c.shows("cluster brokers", "the bucket is full")
	to.full.Store(false)
	c.awaitBackup()
}

// lostObjectScenario restarts the broker, because the bucket is checked at the start and then only once an hour.
func lostObjectScenario(m *monitor) {
	to := newAdjustableBucket(m.t)
	c := m.startCluster(1, to.target())
	c.leat("topic create orders")
	c.write("first")
	c.awaitBackup()
	c.Stop()
	c.must(os.RemoveAll(filepath.Join(string(to.Directory), "packs")))
	c.Restart()
	m.expect("LeatBackupLostObjects")
	c.shows("cluster brokers", "The backup has lost at least 1 object")

	c.awaitBackup()
	c.Stop()
	c.Restart()
	c.awaitBackup()
}

// erasureScenario backs a vault up to a bucket with versioning, which then fills up. The remedy for both is a new bucket.
func erasureScenario(m *monitor) {
	to := newAdjustableBucket(m.t)
	to.versioned.Store(true)
	c := m.startCluster(1, to.target())
	c.awaitBackup()
	m.expect() // versioning is harmless without a vault

	c.leat("topic create keys --config cleanup.policy=compact --config max.compaction.lag.ms=1000")
	key := &kgo.Record{Topic: "keys", Key: []byte("key/1/ada"), Value: []byte("secret"), Headers: []kgo.RecordHeader{{Key: entityinfo.HeaderSecret}}}
	c.must(c.client().ProduceSync(clusterContext(m.t), key).FirstErr())
	m.expect("LeatBackupKeepsErasedKeys")
	c.shows("cluster brokers", "The backup's bucket keeps erased keys")

	to.full.Store(true)
	erasure := &kgo.Record{Topic: "keys", Key: []byte(entityinfo.VaultErased + "ada"), Value: []byte("true")}
	c.must(c.client().ProduceSync(clusterContext(m.t), erasure).FirstErr())
	m.expect("LeatBackupKeepsErasedKeys", "LeatBackupLate", "LeatBackupErasureOverdue")
	c.shows("cluster brokers", "The backup may hold deleted records or erased keys past their deadline")

	old, err := offline.OpenBackup(m.t.Context(), to.url())
	c.must(err)
	c.Stop()
	unused := newAdjustableBucket(m.t).url()
	c.must(offline.InitBackup(m.t.Context(), unused, old.Cluster()))
	c.Node(0).Config().Backup.URL = unused
	c.Restart()
	c.awaitBackup()
}

func TestTheConsolesAddressShowsTheProgressOfARestore(t *testing.T) {
	t.Parallel()
	oneNodeOnly(t, "only a single broker completes its backup when it stops")
	from := newAdjustableBucket(t)
	b := brokertest.Start(t, from.target())
	createTopic(t, b, "orders", 1, nil)
	noError(t, newClient(t, b).ProduceSync(t.Context(), &kgo.Record{Topic: "orders"}).FirstErr())
	b.Stop()

	config := b.Config()
	config.DataDir = t.TempDir()
	config.Admin = brokertest.FreeAddress(t)
	config.Restore.URL = from.url()
	config.AdminHandler = http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, "the console") })
	address := config.Admin
	awaitPage := func(text string) {
		await.True(t, "the page to show "+text, func() bool {
			response, err := http.Get("http://" + address + "/")
			if err != nil {
				return false
			}
			defer response.Body.Close()
			page, err := io.ReadAll(response.Body)
			return err == nil && strings.HasPrefix(string(page), text)
		})
	}
	from.downloads.Lock()
	resume := sync.OnceFunc(from.downloads.Unlock)
	defer resume()
	started := make(chan error, 1)
	go func() { started <- b.TryStart() }()
	awaitPage("restoring: 0% (0 of 0 MiB)")
	resume()
	noError(t, <-started)
	defer b.Stop()
	awaitPage("the console")
}

// restoredClusterScenario restores a backup with an open transaction onto fewer nodes. Nothing may suggest a repair.
func restoredClusterScenario(m *monitor) {
	from := newAdjustableBucket(m.t)
	old := (&monitor{t: m.t}).startCluster(4, from.target(), firstThreeVote)
	old.leat("topic create orders --partitions 4")
	old.write("first")
	old.openTransaction("shop", "orders", 4)
	old.awaitBackup()
	old.Stop()

	c := m.startCluster(3, from.target(), brokertest.Set("restore.url", from.url()), brokertest.Set("transaction.max.timeout.ms", "2000"))
	c.inSync(3)
	c.awaitBackup()
	c.shows("txn describe shop", "CompleteAbort")
	m.expect()
	await.True(m.t, "no problems", func() bool {
		out, err := c.try("cluster brokers")
		return err == nil && !strings.Contains(out, "critical:") && !strings.Contains(out, "warning:")
	})
}
