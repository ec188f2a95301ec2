package offline

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"time"

	"github.com/leatlog/leat/broker/internal/backup"
	"github.com/leatlog/leat/internal/bucket"
	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/kafka/record"
)

// Backup reads a cluster's backup, as `leat backup` does. It needs no running cluster, and never changes the backup.
type Backup struct {
	catalog *backup.Catalog
	url     string
}

// BackupPoint is a restorable instant.
type BackupPoint struct {
	Time   time.Time
	Topics map[string]BackupTopic
	// TopicDefaults holds the default topic settings that the cluster had changed.
	TopicDefaults map[string]string
}

// BackupTopic is a topic at a restorable instant.
type BackupTopic struct {
	ID         [16]byte
	Partitions int32
	// Starts holds each partition's log start offset.
	Starts []int64
	// Offsets is the distance from the start to the end of the log, summed over the partitions. Bytes is how much a
	// restore downloads for one replica.
	Offsets, Bytes int64
	// Settings holds the topic's own settings. The caller must not change it.
	Settings map[string]string
	// ReadCommitted passes each partition's committed records to visit, in order. Before the first call, it verifies
	// all of the topic's data. A record is valid only during its call. It refuses a vault, because erasures wouldn't
	// reach a copy of the keys.
	ReadCommitted func(visit func(partition int32, r *record.Record) error) error
	// Readers returns the groups' last commits before the cluster with the given ID deleted the topic. If the deletion
	// hasn't reached the backup yet, it waits for about a minute.
	Readers func(cluster string) ([]BackupReader, error)
}

// BackupReader is a group's last commit in one partition of a deleted topic.
type BackupReader = backup.Reader

// OpenBackup opens the backup at location, which is s3://BUCKET/PREFIX or a directory. For S3, the program must import
// package s3backup. All later requests to the backup end with ctx.
func OpenBackup(ctx context.Context, location string) (*Backup, error) {
	if location == "" {
		return nil, errors.New("the backup's URL is empty: use s3://BUCKET/PREFIX or a directory")
	}
	url, from, err := openBucket(ctx, location)
	if err != nil {
		return nil, err
	}
	// Only the requests end with ctx. A read still waits for its goroutines, so no callback outlives it.
	store := backup.NewStore(context.WithoutCancel(ctx), from)
	store.Context = ctx
	b := &Backup{url: url}
	b.catalog, err = backup.OpenCatalog(store)
	if err != nil {
		return nil, b.named(err)
	}
	return b, nil
}

// InitBackup begins a new backup at an unused location, as `leat backup init` does. The cluster with the given ID will
// write to it once the setting backup.url names it. Only a cluster that has had a backup before needs this, because it
// would otherwise take the empty location for a failed mount, and wait.
func InitBackup(ctx context.Context, location, cluster string) error {
	if location == "" || cluster == "" {
		return errors.New("a new backup needs a URL and a cluster ID: restart the nodes with the new backup.url, and `leat cluster brokers` will show the command")
	}
	url, to, err := openBucket(ctx, location)
	if err != nil {
		return err
	}
	err = backup.Begin(backup.NewStore(ctx, to), cluster)
	if errors.Is(err, fs.ErrExist) {
		return fmt.Errorf("%s already holds a backup: choose an unused prefix", url)
	}
	return err
}

// openBucket opens a location, and also returns its canonical URL.
func openBucket(ctx context.Context, location string) (string, bucket.Bucket, error) {
	url, err := bucket.Canonical(location)
	if err != nil {
		return "", nil, err
	}
	opened, err := bucket.Open(ctx, url)
	if err != nil {
		return "", nil, fmt.Errorf("%s: %w", url, err)
	}
	return url, opened, nil
}

// named adds the backup's URL to an error.
func (b *Backup) named(err error) error { return fmt.Errorf("%s: %w", b.url, err) }

// Cluster returns the ID of the cluster that writes the backup.
func (b *Backup) Cluster() string { return b.catalog.Cluster() }

// Times returns the restorable instants, oldest first.
func (b *Backup) Times() []time.Time { return b.catalog.Times() }

// Unreadable returns an error if instants are lost together with their erasures, because the newest manifests are damaged or
// missing, or were when the backup continued. [Backup.Times] lists the other instants.
func (b *Backup) Unreadable() error { return b.catalog.Unreadable() }

// At returns the last point at or before a time. The zero time selects the newest point.
func (b *Backup) At(at time.Time) (BackupPoint, error) {
	point, err := b.catalog.At(at)
	if err != nil {
		return BackupPoint{}, b.named(err)
	}
	described := BackupPoint{Time: point.Time, TopicDefaults: point.Image.TopicConfigDefaults(-1, point.TopicDefaults),
		Topics: map[string]BackupTopic{}}
	for topic, p := range point.Image.Partitions() {
		t, seen := described.Topics[topic.Name]
		if !seen {
			t = describeTopic(point, topic)
		}
		start, end, bytes := point.Range(topic.ID, p.ID)
		t.Starts = append(t.Starts, start)
		t.Offsets += max(0, end-start)
		t.Bytes += bytes
		described.Topics[topic.Name] = t
	}
	return described, nil
}

func describeTopic(point *backup.Point, topic *metadata.Topic) BackupTopic {
	read := func(visit func(int32, *record.Record) error) error { return point.ReadCommitted(topic, visit) }
	readers := func(cluster string) ([]BackupReader, error) { return point.Readers(topic, cluster) }
	return BackupTopic{ID: topic.ID, Partitions: int32(len(topic.Partitions)), Settings: topic.Config, ReadCommitted: read, Readers: readers}
}
