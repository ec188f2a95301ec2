package console

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/tool/inspect"
)

type clusterData struct {
	listing
	ClusterID string          `json:"cluster_id"`
	Problems  []problem       `json:"problems"`
	Brokers   []brokerRow     `json:"brokers"`
	Quorum    *inspect.Quorum `json:"quorum"`
	Backup    *backupData     `json:"backup,omitempty"`
	Moves     []moveRow       `json:"moves"`
	// MovesError is the reason why the moves are unknown.
	MovesError string `json:"moves_error,omitempty"`
}

// backupData describes the cluster's continuous backup. Age, Size and Oldest are unset while no restorable instant is
// known.
type backupData struct {
	URL    string `json:"url"`
	Late   bool   `json:"late"`
	Age    *int64 `json:"age_ms"`
	Size   *int64 `json:"size_bytes"`
	Oldest string `json:"oldest,omitempty"` // in the format of --restore-time
}

func describeBackup(b *inspect.Backup) *backupData {
	if b == nil {
		return nil
	}
	d := &backupData{URL: b.URL, Late: b.IsLate(b.Now)}
	if age, ok := b.Age(); ok {
		d.Age = new(age.Milliseconds())
		d.Size = &b.Bytes
		d.Oldest = inspect.BackupTime(b.Oldest)
	}
	return d
}

// moveRow is a partition whose replicas move to other brokers.
type moveRow struct {
	Topic     string  `json:"topic"`
	Partition int32   `json:"partition"`
	Adding    []int32 `json:"adding"`
	Removing  []int32 `json:"removing"`
	Copied    int64   `json:"copied_bytes"`
	Total     int64   `json:"total_bytes"`
}

func clusterPage(ctx context.Context, r *request, s *snapshot) (any, error) {
	d := clusterData{ClusterID: s.clusterID, Brokers: s.brokers, Quorum: s.quorum, Backup: s.backup, Problems: bySeverity(s.problems, s.gaps)}
	ctx, cancel := context.WithTimeout(ctx, r.console.partTimeout)
	defer cancel()
	moves, err := s.moves(ctx, r.client)
	if err != nil {
		d.MovesError = errorText(err)
	}
	d.Moves, d.listing = paginate(r, moves)
	return d, nil
}

func (s *snapshot) moves(ctx context.Context, c *client.Client) (moves []moveRow, err error) {
	if c.ClusterHidden(ctx) { // a denied request would leave an entry in the audit log
		return nil, fmt.Errorf("list reassignments: %w: you may not describe the cluster", client.ErrNotAuthorized)
	}
	response, err := kmsg.NewPtrListPartitionReassignmentsRequest().RequestWith(ctx, c.Controller())
	if err != nil {
		return nil, err
	}
	for _, t := range response.Topics {
		if s.topics[t.Topic] == nil {
			continue
		}
		for _, moving := range t.Partitions {
			p := client.Partition{Topic: t.Topic, Partition: moving.Partition}
			m := moveRow{Topic: p.Topic, Partition: p.Partition, Adding: moving.AddingReplicas, Removing: moving.RemovingReplicas}
			m.Copied = inspect.CopiedBytes(s.cluster.Dirs, p, m.Adding, s.sizes[p])
			m.Total = int64(len(m.Adding)) * s.sizes[p]
			moves = append(moves, m)
		}
	}
	slices.SortFunc(moves, func(a, b moveRow) int {
		return cmp.Or(strings.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
	})
	return moves, inspect.AnswerError("list reassignments", response.ErrorCode, response.ErrorMessage)
}
