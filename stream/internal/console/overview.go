package console

import (
	"cmp"
	"context"
	"slices"

	"github.com/leatlog/leat/internal/tool/inspect"
)

// overviewApps is the number of apps on the overview.
const overviewApps = 25

type overviewData struct {
	ClusterID string `json:"cluster_id"`
	// Apps lists up to overviewApps apps, most urgent first. AllApps is the total number of apps.
	Apps            []appRow    `json:"apps"`
	AllApps         int         `json:"all_apps"`
	Problems        []problem   `json:"problems"`
	Controller      *int32      `json:"controller"`
	Brokers         []brokerRow `json:"brokers"`
	Backup          *backupData `json:"backup,omitempty"`
	Topics          int         `json:"topics"`
	Partitions      int         `json:"partitions"`
	Groups          int         `json:"groups"`
	Data            *int64      `json:"data_bytes"`
	Written         *float64    `json:"written_per_second"`
	Consumed        *float64    `json:"consumed_per_second"`
	WrittenHistory  []point     `json:"written_history"`
	ConsumedHistory []point     `json:"consumed_history"`
}

func overviewPage(ctx context.Context, r *request, s *snapshot) (any, error) {
	d := overviewData{ClusterID: s.clusterID, Brokers: s.brokers, Backup: s.backup, Topics: len(s.topics), Groups: len(s.groups), Written: s.written, Consumed: s.consumed}
	waiting, cancel := context.WithTimeout(ctx, appsPatience)
	defer cancel()
	apps := r.apps(waiting, s)
	d.Problems = bySeverity(s.problems, s.gaps, appProblems(apps, overviewProblems), s.lagProblems())
	slices.SortStableFunc(apps, func(a, b appRow) int { return cmp.Compare(a.urgency(), b.urgency()) })
	d.Apps = apps[:min(len(apps), overviewApps)]
	d.AllApps = len(apps)
	d.WrittenHistory, d.ConsumedHistory = r.history.throughput()
	if s.quorum != nil && s.quorum.HasLeader() {
		d.Controller = &s.quorum.Leader
	}
	for _, t := range s.topics {
		d.Partitions += len(t.Partitions)
	}
	for _, b := range s.brokers {
		inspect.Add(&d.Data, b.Data)
	}
	return d, nil
}

// urgency returns a sort key that puts the apps most in need of attention first.
func (a appRow) urgency() int {
	switch {
	case len(a.Problems) > 0:
		return slices.Index(severities, a.Problems[0].Severity)
	case a.State == "stopped":
		return len(severities) + 1
	}
	return len(severities)
}

// Loading reports whether an app has not answered yet, so that its problems are not known.
func (d overviewData) Loading() bool {
	return slices.ContainsFunc(d.Apps, func(a appRow) bool { return a.State == loading })
}
