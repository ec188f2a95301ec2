package brokerops

import (
	"context"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/leatlog/leat/internal/kafka/record"
)

var (
	// OpenBackup opens the backup at a URL or in a directory for reading. All later requests end with ctx.
	OpenBackup func(ctx context.Context, location string) (Backup, error)
	// BackupMetrics returns the metrics about the backup of a running *broker.Broker.
	BackupMetrics func(broker any) prometheus.Collector
)

// Backup is a cluster's backup. Using it never changes the backup.
type Backup interface {
	// Cluster returns the ID of the cluster that writes the backup.
	Cluster() string
	// Times returns the restorable instants, oldest first.
	Times() []time.Time
	// At returns the last point at or before a time. The zero time selects the newest point.
	At(time.Time) (BackupPoint, error)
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
	Partitions int32
	// Offsets is the distance from the start to the end of the log, summed over the partitions. Bytes is how much a
	// restore downloads for one replica.
	Offsets, Bytes int64
	// Settings holds the topic's own settings. The caller must not change it.
	Settings map[string]string
	// ReadCommitted passes each partition's committed records to visit, in order. A record is valid only during the
	// call. Before the first call, it verifies all of the topic's data. It refuses a vault.
	ReadCommitted func(visit func(partition int32, r *record.Record) error) error
}
