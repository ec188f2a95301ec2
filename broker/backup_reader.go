package broker

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/leatlog/leat/broker/internal/backup"
	"github.com/leatlog/leat/broker/internal/bucket"
	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/internal/tool/brokerops"
)

// backupReader implements [brokerops.Backup].
type backupReader struct {
	*backup.Catalog
	url string
}

func openBackup(ctx context.Context, location string) (brokerops.Backup, error) {
	if location == "" {
		return nil, errors.New("the backup's URL is empty: use s3://BUCKET/PREFIX or a directory")
	}
	url, err := bucket.Canonical(location)
	if err != nil {
		return nil, err
	}
	from := target{url: url}
	r := backupReader{url: url}
	from.bucket, err = bucket.Open(ctx, url)
	if err == nil {
		// Only the requests end with ctx. A read still waits for its goroutines, so no callback outlives it.
		store := from.store(context.WithoutCancel(ctx))
		store.Context = ctx
		r.Catalog, err = backup.OpenCatalog(store)
	}
	return r, r.named(err)
}

// named adds the backup's URL to an error.
func (r backupReader) named(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%s: %w", r.url, err)
}

// At implements [brokerops.Backup].
func (r backupReader) At(at time.Time) (brokerops.BackupPoint, error) {
	point, err := r.Catalog.At(at)
	if err != nil {
		return brokerops.BackupPoint{}, r.named(err)
	}
	described := brokerops.BackupPoint{Time: point.Time, TopicDefaults: point.Image.TopicConfigDefaults(-1, point.TopicDefaults),
		Topics: map[string]brokerops.BackupTopic{}}
	for topic, p := range point.Image.Partitions() {
		t, seen := described.Topics[topic.Name]
		if !seen {
			t = describeTopic(point, topic)
		}
		start, end, bytes := point.Range(topic.ID, p.ID)
		t.Offsets += max(0, end-start)
		t.Bytes += bytes
		described.Topics[topic.Name] = t
	}
	return described, nil
}

func describeTopic(point *backup.Point, topic *metadata.Topic) brokerops.BackupTopic {
	return brokerops.BackupTopic{Partitions: int32(len(topic.Partitions)), Settings: topic.Config,
		ReadCommitted: func(visit func(int32, *record.Record) error) error { return point.ReadCommitted(topic, visit) }}
}
