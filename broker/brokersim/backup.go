package brokersim

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/leatlog/leat/broker/internal/backup"
	"github.com/leatlog/leat/broker/internal/scheduling"
	"github.com/leatlog/leat/internal/bucket"
)

// backupStore is the bucket, together with the backup's settings. It outlives the cluster (lost_cluster.go).
type backupStore struct {
	interval, retention time.Duration
	limits              backup.Limits

	objects objects
	faults  bucketFaults
	// publications describes each manifest that was ever stored, by its name.
	publications map[string]publication
	// erasures lists every attempt to erase a person from the vault, in any of the backup's clusters.
	erasures []*erasure
}

// publication describes how a manifest came about.
type publication struct {
	cluster *Cluster
	// The manifest's cut was taken between roundBegan and sent.
	roundBegan, sent time.Duration
	clock            wallClock // the coordinator's, when it sent the manifest
}

// cutAt converts a point's time to virtual time. If the coordinator's clock was unsteady, it returns an earlier time.
func (p publication) cutAt(point time.Time) time.Duration {
	if p.clock.drift != 0 || p.clock.since > p.roundBegan {
		return p.roundBegan
	}
	return point.Sub(epoch) - p.clock.offset
}

func (b *backupStore) publicationOf(point *backup.Point) publication {
	return b.publications[fmt.Sprintf("%s%012d", manifestFolder, point.Manifest)]
}

// drawBackup decides whether the cluster is backed up. The limits are tiny, so that a short run sees many packs,
// rewrites and sweeps, and rounds that can't upload everything. The clients write about 10 kB/s to each broker, and a round
// that purges a vault can take two seconds, so the backup could never catch up with less than 32 KiB per round.
func (c *Cluster) drawBackup() {
	if c.cfg.OnlyApp || (!c.cfg.Backup && c.cfg.Seed%5 != 0) {
		return
	}
	s := c.s
	extentBytes := int64(2 << 10 << s.Random.IntN(4))
	c.backup = &backupStore{objects: objects{}, publications: map[string]publication{},
		faults:   bucketFaults{down: true}, // until the topics exist, so that every point has them
		interval: s.Between(200*time.Millisecond, 700*time.Millisecond), retention: 3 * time.Second << s.Random.IntN(4),
		limits: backup.Limits{PackBytes: extentBytes << s.Random.IntN(3), ExtentBytes: extentBytes,
			RoundBytes: 32 << 10 << s.Random.IntN(4), RoundFiles: 16 << s.Random.IntN(4),
			SmallExtents: 4 + s.Random.IntN(12), WastedBytes: 4 << 10, Deltas: 1 + s.Random.Int64N(10)}}
}

// backupConfig returns the settings of a process's backup service.
func (p *process) backupConfig() backup.Config {
	c := p.node.c
	b := c.backup
	if b == nil {
		return backup.Config{}
	}
	p.node.bucket = &bucketClient{c: c, node: p.node}
	return backup.Config{Bucket: p.node.bucket, URL: "sim://bucket", Interval: b.interval, Retention: b.retention,
		Context: context.Background(), Limits: b.limits}
}

// struckAfterCut is the name of a fault that leaves the bucket with records that the cluster loses.
const struckAfterCut = "leader stops after backing up unreplicated records"

// publishing is called when a manifest is sent to the bucket, which shows that rounds are succeeding. If the fault is
// armed, it keeps the followers from fetching from one leader. At the next manifest, it stops that leader.
func (c *Cluster) publishing() {
	switch n := c.withholding; {
	case c.healed:
	case n != nil:
		c.withholding = nil
		c.stats.hit(struckAfterCut)
		c.outside.After(0, func() {
			c.stop(n, false)
			if c.s.Chance(700) { // let the new leader's log outgrow the backup, so that only the epochs tell them apart
				c.disturbBucket(bucketFaults{down: true})
			}
		})
	case c.strikesAfterCut:
		c.strikesAfterCut = false
		relay, exists := c.newest.Topic(relayTopic)
		if exists {
			c.withholding = c.nodes[relay.Partitions[c.s.Random.IntN(relayPartitions)].Leader]
			c.outside.After(replicaLag*3/4, func() { c.withholding = nil }) // the followers stay in sync
		}
	}
}

// storeOf returns a store for the operator's tasks.
func (c *Cluster) storeOf(b bucket.Bucket) backup.Store {
	runtime := scheduling.Runtime{Now: c.s.Time, AfterFunc: c.outside.AfterFunc, Go: c.outside.Go, Wait: c.s.wait}
	return backup.Store{Bucket: b, Context: context.Background(), Runtime: runtime}
}

// operate runs f as a task, and simulates the cluster until f returns. f must not wait forever.
func (c *Cluster) operate(f func()) {
	done := false
	c.outside.Go(func() {
		f()
		done = true
	})
	if !c.s.run(c.s.now+10*healTime, func() bool { return done || c.wrong() }) {
		c.Fail("I15: reading the backup takes forever")
	}
}

// awaitCurrentBackup waits until the controller reports that the backup has everything that happened so far.
func (c *Cluster) awaitCurrentBackup() {
	began := c.s.Time()
	obstacle := "there is no controller"
	hasMoved := false
	for end := c.s.now + healTime; c.s.now < end; c.s.Sleep(100 * time.Millisecond) {
		if n := c.activeController(); n != nil {
			status := n.Backup.Status()
			obstacle = status.Obstacle
			if !hasMoved && strings.Contains(obstacle, "give it an unused backup.url") && c.mayLackReceipts() {
				// The cluster can't show that it is up to date, so the operator follows the advice.
				c.Say("the backup moves to an empty bucket")
				c.backup.objects = objects{}
				hasMoved = true
			}
			if strings.Contains(obstacle, "To begin a new one without it") || (hasMoved && len(c.backup.objects) == 0) {
				err := backup.Begin(c.storeOf(&bucketClient{c: c}), c.newest.ClusterID())
				c.Say("the operator begins a new backup: %v", err)
			}
			if obstacle == "" && status.Checked.Round(0).Before(c.s.Time()) && status.Newest.Round(0).After(began) {
				return
			}
		}
	}
	c.Fail("I15: the backup hasn't become current in %v without faults: %s%s", healTime, obstacle, c.describe())
}

// mayLackReceipts reports whether faults may have destroyed all receipts for the newest manifest. A recovered quorum's
// survivor may have missed that round. Otherwise at least two brokers had the receipt, and both must have lost it since.
func (c *Cluster) mayLackReceipts() bool {
	manifests, _ := c.backup.objects.List(context.Background(), manifestFolder, "") // objects never fail
	if len(manifests) == 0 {
		return false
	}
	newest := c.backup.publications[manifests[len(manifests)-1].Name]
	losses := 0
	for id := int32(1); id <= guestID; id++ {
		if c.nodes[id].lostReceiptsAt > newest.roundBegan {
			losses++
		}
	}
	return c.recoveries() > 0 || losses >= 2
}

// rehearse keeps restoring random points while the cluster runs. Half of the restores read a snapshot, from which every
// listed point must be restorable. The others read the faulty bucket, and race with its sweeps.
func (c *Cluster) rehearse() {
	for c.s.Sleep(c.s.Between(0, 4*time.Second)); !c.healed; c.s.Sleep(c.s.Between(0, 4*time.Second)) {
		if c.s.Chance(500) {
			c.restoreSnapshot(c.backup.snapshot(), c.anyTime)
		} else {
			c.restoreLive()
		}
		if n := c.activeController(); n != nil && n.Backup.Status().MissingObjects > 0 {
			c.Fail("I15: node %d reports that objects have vanished from the bucket", n.id)
		}
	}
}

// anyTime chooses a time to restore. It favors the newest point, and the oldest one, which is the next to expire.
func (c *Cluster) anyTime(times []time.Time) time.Time {
	switch c.s.Random.IntN(3) {
	case 0:
		return newestTime(times)
	case 1:
		return times[0]
	}
	return times[c.s.Random.IntN(len(times))]
}

// newestTime selects the newest point, even if a wrong clock has given another point a later time.
func newestTime([]time.Time) time.Time { return time.Time{} }

// restoreSnapshot restores and checks a point. It returns nil after a violation.
func (c *Cluster) restoreSnapshot(from *snapshot, choose func([]time.Time) time.Time) *restored {
	r, err := c.choosePoint(c.storeOf(from), choose)
	if err == nil {
		err = r.restore()
	}
	if err != nil {
		c.Fail("I15: a listed point can't be restored: %v", err)
		return nil
	}
	r.checkDamagedCopy(from)
	r.checkLostManifest(from)
	return r
}

func (c *Cluster) restoreLive() {
	client := &bucketClient{c: c}
	r, err := c.choosePoint(c.storeOf(client), c.anyTime)
	if err == nil {
		err = r.restore()
	}
	// A slow restore can lose every race against the purges of a vault, because they are only seconds apart here.
	raceIsLost := errors.Is(err, fs.ErrNotExist) && (r == nil || client.delayed || !c.isListed(r.point))
	if err != nil && !raceIsLost && !errors.Is(err, errBucket) {
		c.Fail("I15: a listed point can't be restored while the cluster runs: %v", err)
	}
}

func (c *Cluster) isListed(point *backup.Point) bool {
	catalog, err := backup.OpenCatalog(c.storeOf(c.backup.snapshot()))
	return err != nil || slices.ContainsFunc(catalog.Times(), point.Time.Equal)
}

// checkBackupSettles checks that a healed cluster's backup becomes current, and then shrinks to what it needs (I15).
func (c *Cluster) checkBackupSettles() {
	c.awaitCurrentBackup()
	before := c.backup.snapshot()
	c.checkDeletedRecordsLeave()
	excess := ""
	for end := c.s.now + 2*healTime; c.s.now < end && !c.wrong(); c.s.Sleep(c.backup.retention / 2) {
		now := c.backup.snapshot()
		r := c.restoreSnapshot(now, newestTime)
		if r == nil {
			return
		}
		if excess = c.excessIn(now, before, r); excess == "" {
			return
		}
	}
	if !c.wrong() {
		c.Fail("I15: %v after healing, the bucket still has %s", 2*healTime, excess)
	}
}

// excessIn describes what a bucket should no longer hold, or returns "". newest was restored from it. before is the
// bucket of an earlier time, whose points should have expired.
func (c *Cluster) excessIn(now, before *snapshot, newest *restored) string {
	for _, name := range slices.Sorted(maps.Keys(now.objects)) {
		if _, old := before.objects[name]; old && !now.read[name] {
			return fmt.Sprintf("the object %s, which the newest point doesn't need", name)
		}
		for _, e := range c.backup.erasures {
			if strings.HasPrefix(name, vaultFolder) && e.isBackedUp() && bytes.Contains(now.objects[name], secretOf(e.person)) {
				return fmt.Sprintf("the erased key of %s in %s", e.person, name)
			}
		}
	}
	limits := c.backup.limits
	mostObjects := int64(0)
	for t, p := range newest.point.Image.Partitions() {
		_, _, size := newest.point.Range(t.ID, p.ID)
		mostObjects += int64(limits.SmallExtents) + 1 + 4*size/limits.ExtentBytes
		r, err := c.nodes[p.Leader].Replicas.Replica(t.ID, p.ID)
		if err == nil && t.Name != vaultTopic && size > 2*r.Log().Size()+limits.WastedBytes {
			return fmt.Sprintf("%d bytes for %s-%d, whose log has %d", size, t.Name, p.ID, r.Log().Size())
		}
	}
	if int64(len(now.read)) > mostObjects {
		return fmt.Sprintf("a newest point that is spread over %d objects, where %d would do", len(now.read), mostObjects)
	}
	return ""
}
