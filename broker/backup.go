package broker

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"time"

	"github.com/leatlog/leat/broker/internal/backup"
	"github.com/leatlog/leat/internal/bucket"
	"github.com/leatlog/leat/internal/security/printable"
)

// BackupSettings configures the continuous backup of a cluster, a single broker or an embedded broker. Give all nodes
// of a cluster the same settings. See docs/operations/backup.md.
//
// The backup never delays a write by more than a brief hold, and its failures don't stop the broker. They show in the
// log, the metrics and the console.
type BackupSettings struct {
	// URL is s3://BUCKET/PREFIX, or the path of a directory. If it is empty, nothing is backed up. To use S3, import
	// package s3backup.
	URL string // backup.url
	// Interval is the time between two restorable instants. The default is 10 seconds.
	Interval time.Duration // backup.interval.ms
	// Retention is how far back a restore can go. The default is 24 hours. The newest instant is kept however old it is.
	Retention time.Duration // backup.retention.ms
}

// RestoreSettings makes a new cluster start from a backup. Give all its nodes the same settings and empty data
// directories. [Start] returns once the node has downloaded its partitions. If Start is interrupted, call it again with
// the same settings.
//
// The restored cluster has a new cluster ID. Its topics, offsets, transactions, users and ACLs are those of one instant.
// A restore never overwrites data. You can restart the restored cluster with the same settings, but they are refused for a
// cluster that holds anything else.
//
// If [BackupSettings.URL] names the same backup or an up-to-date copy, the new cluster takes it over, and the previous
// cluster can no longer write to it. That is refused while the previous cluster is seen to be writing. With any other
// BackupSettings.URL, or none, the restore only reads the backup.
type RestoreSettings struct {
	// URL has the same form as [BackupSettings.URL].
	URL string // restore.url
	// Time selects the last restorable instant at or before it. It has the format of RFC 3339, such as
	// "2027-01-31T14:05:00Z". The default is the newest instant.
	Time string // restore.time
	// AcceptLoss lets a damaged backup be restored. Such a restore is first refused with an error that lists the lost
	// records, and gives the value that accepts them. If the loss is any different, the restore is refused again.
	AcceptLoss string // restore.accept.loss
	// Brokers is how many brokers to wait for and spread the partitions over. The default is Config.BootstrapExpect. A
	// broker that isn't one of the first voters needs a Config.NodeID in order to count.
	Brokers int // restore.brokers
}

// backupLocation accepts what package bucket does. A refused URL may contain a password, so it isn't repeated.
var backupLocation = rule{form: "s3://BUCKET/PREFIX or a directory, without credentials", hidesInvalid: true, accepts: func(s string) bool {
	_, err := bucket.Canonical(s)
	return err == nil
}}

// target is a backup that a setting names. The zero value stands for none.
type target struct {
	url    string
	bucket bucket.Bucket
}

func openTarget(ctx context.Context, setting, location string) (target, error) {
	if location == "" {
		return target{}, nil
	}
	url, err := bucket.Canonical(location)
	if err != nil {
		return target{}, invalid(setting, hidden, err.Error())
	}
	opened, err := bucket.Open(ctx, url)
	if err != nil {
		return target{}, invalid(setting, url, err.Error())
	}
	return target{url: url, bucket: opened}, nil
}

// store returns the target's bucket, for requests that end with ctx.
func (t target) store(ctx context.Context) backup.Store { return backup.NewStore(ctx, t.bucket) }

// openBackups opens the buckets that the settings name. It also finds out whether they hold the same backup.
func (b *Broker) openBackups(ctx context.Context) (err error) {
	b.backupTo, err = openTarget(ctx, "backup.url", b.cfg.Backup.URL)
	if err != nil {
		return err
	}
	if isWithin(b.backupTo.url, b.cfg.DataDir) {
		return invalid("backup.url", b.backupTo.url, "it is inside the data directory, so it would be lost along with the data: use a directory on another disk")
	}
	b.restoreFrom, err = openTarget(ctx, "restore.url", b.cfg.Restore.URL)
	if err != nil || b.backupTo.bucket == nil || b.restoreFrom.bucket == nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, bucketPatience)
	defer cancel()
	b.takesOver = b.backupTo.url == b.restoreFrom.url || backup.AreEqual(b.backupTo.store(ctx), b.restoreFrom.store(ctx))
	return nil
}

// isWithin reports whether a canonical location is dir, or a directory below it.
func isWithin(location, dir string) bool {
	dir, err := filepath.Abs(dir)
	return err == nil && strings.HasPrefix(location+"/", dir+"/")
}

// backupConfig returns the settings of the node's backup service.
func (b *Broker) backupConfig() backup.Config {
	return backup.Config{Bucket: b.backupTo.bucket, URL: b.backupTo.url, Interval: b.cfg.Backup.Interval, Retention: b.cfg.Backup.Retention,
		Context: b.stopped, Limits: backup.Limits{RoundFiles: newFileBudget().uploaded}}
}

// lastBackupTimeout limits how long a single broker's shutdown waits for the bucket.
const lastBackupTimeout = 10 * time.Second

// startBackup lets this node coordinate the backup whenever it is the active controller.
func (b *Broker) startBackup(context.Context) error {
	if b.backupTo.bucket == nil {
		return nil
	}
	b.tasks.run(b.node.Backup.Run)
	b.started("backup", func(ctx context.Context) error {
		// In a cluster, the other nodes continue the backup. A single broker may not run again for days.
		isAlone := len(b.node.Log.Image().Brokers()) == 1
		if isAlone && ctx.Err() == nil && !b.node.Backup.Flush(lastBackupTimeout) {
			b.logger.Warn().Str("backup", b.backupTo.url).Str("reason", b.node.Backup.Status().Obstacle).
				Msg("the backup lacks the newest records. Remove the cause, and run this broker again")
		}
		return nil
	})
	return nil
}

// bucketPatience limits how long a starting node waits for a bucket that it can do without.
const bucketPatience = 5 * time.Second

// checkUnoccupied returns an error if backup.url already holds a backup. A new cluster could never write to it. And if
// the operator has lost all disks, an empty cluster is not what they want.
func (b *Broker) checkUnoccupied(ctx context.Context) error {
	if b.backupTo.bucket == nil || b.takesOver {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, bucketPatience)
	defer cancel()
	if occupied, _ := backup.Exists(b.backupTo.store(ctx)); !occupied { // the running cluster will report any error
		return nil
	}
	return fmt.Errorf("%w: %s holds the backup of another cluster: add --restore %s (restore.url) to restore that cluster, "+
		"or give this new cluster another backup.url", ErrConfig, b.backupTo.url, printable.Arg(b.backupTo.url))
}
