package console

import "context"

type overviewData struct {
	ClusterID       string      `json:"cluster_id"`
	Problems        []problem   `json:"problems"`
	Controller      *int32      `json:"controller"`
	Brokers         []brokerRow `json:"brokers"`
	Topics          int         `json:"topics"`
	Partitions      int         `json:"partitions"`
	Groups          int         `json:"groups"`
	Data            *int64      `json:"data_bytes"`
	Written         *float64    `json:"written_per_second"`
	Consumed        *float64    `json:"consumed_per_second"`
	WrittenHistory  []point     `json:"written_history"`
	ConsumedHistory []point     `json:"consumed_history"`
}

func overviewPage(ctx context.Context, r *request) (any, error) {
	s, err := r.snapshot()
	if err != nil {
		return nil, err
	}
	d := overviewData{ClusterID: s.clusterID, Brokers: s.brokers, Topics: len(s.topics), Groups: len(s.groups), Written: s.written, Consumed: s.consumed}
	d.Problems = bySeverity(s.nodeProblems(), s.partitionProblems(), s.gaps, r.appProblems(ctx, s, overviewProblems), s.lagProblems())
	d.WrittenHistory, d.ConsumedHistory = r.history.throughput()
	if s.quorum != nil {
		d.Controller = &s.quorum.Leader
	}
	for _, t := range s.topics {
		d.Partitions += len(t.Partitions)
	}
	for _, b := range s.brokers {
		add(&d.Data, b.Data)
	}
	return d, nil
}
