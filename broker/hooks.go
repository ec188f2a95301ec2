package broker

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/leatlog/leat/broker/internal/log/vfs"
	"github.com/leatlog/leat/broker/internal/testdisk"
	"github.com/leatlog/leat/internal/tool/brokerops"
)

// These hooks serve the leat command, package program and our tests without widening the public API.
func init() {
	brokerops.Settings = listSettings
	brokerops.RepairLog = repairLog
	brokerops.PlanQuorumRecovery = planQuorumRecovery
	brokerops.OpenBackup = openBackup
	brokerops.BackupMetrics = func(b any) prometheus.Collector { return backupMetrics{b.(*Broker)} }
	testdisk.Set = func(config any, disk vfs.FS) { config.(*Config).disk = disk }
	testdisk.Of = func(config any) vfs.FS { return config.(*Config).disk }
}
