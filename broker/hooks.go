package broker

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/leatlog/leat/internal/tool/brokerops"
)

// These hooks serve the leat command, package program and our tests without widening the public API.
func init() {
	brokerops.Settings = listSettings
	brokerops.RepairLog = repairLog
	brokerops.PlanQuorumRecovery = planQuorumRecovery
	brokerops.OpenBackup = openBackup
	brokerops.BackupMetrics = func(b any) prometheus.Collector { return backupMetrics{b.(*Broker)} }
}
