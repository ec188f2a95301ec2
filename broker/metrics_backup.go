package broker

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// BackupMetrics returns a collector of the leat_backup_* metrics, which the admin port also serves. Register it if your
// program embeds a broker without an admin port, so that you can still alert on a late backup.
func (b *Broker) BackupMetrics() prometheus.Collector { return collector(b.collectBackup) }

// collectBackup exports the backup's part of the health report.
func (b *Broker) collectBackup(out scrape) {
	status := b.node.Backup.Status()
	if status == nil {
		return
	}
	gauge := func(name string, value float64, help string) {
		out.gauge("backup_"+name, prometheus.Labels{"cluster_id": b.membership.ClusterID()}, value, help)
	}
	now := time.Now()
	// Every node reports this, so that an alert also fires if the controller was started without backup.url.
	gauge("late", truth(status.IsLate(now)), "1 if this node knows of no progress of the backup within six times backup.interval.ms.")
	if leader, _ := b.node.Log.Leader(); leader != b.node.ID {
		return // only the controller's knowledge is sure to be current
	}
	if !status.Newest.IsZero() {
		gauge("newest_timestamp_seconds", unixSeconds(status.Newest), "The last instant whose data is in the backup.")
		gauge("oldest_timestamp_seconds", unixSeconds(status.Oldest), "The first instant that can be restored.")
	}
	gauge("bytes", float64(status.Bytes), "Size of all objects in the backup.")
	gauge("missing_objects", float64(status.MissingObjects), "Objects in the backup that were recently found to be missing or damaged.")
	gauge("erasure_overdue", truth(status.IsErasureOverdue(now)), "1 if the backup may hold deleted records or a vault's erased keys past their deadline.")
	gauge("keeps_erased_keys", truth(status.KeepsErasedKeys), "1 if the backup has a vault, and its bucket keeps old versions of deleted objects.")
}
