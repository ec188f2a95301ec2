package node

import (
	"path/filepath"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/leatlog/leat/broker/internal/handler"
	"github.com/leatlog/leat/broker/internal/log/partition"
	"github.com/leatlog/leat/broker/internal/log/replica"
	"github.com/leatlog/leat/internal/kafka/logcheck"
	"github.com/leatlog/leat/internal/kafka/metadata"
)

// partitions serves this broker's replicas, plus the metadata log as a read-only partition.
type partitions struct {
	*replica.Manager
	cluster *clusterTopic
}

func (p partitions) Partition(topic metadata.UUID, index int32) (partition.Partition, *kerr.Error) {
	if topic != metadata.ClusterTopicID {
		return p.Manager.Partition(topic, index)
	}
	if index != 0 {
		return nil, kerr.UnknownTopicOrPartition
	}
	return p.cluster, nil
}

// logDirs describes the data directory for DescribeLogDirs.
func (n *Node) logDirs() []handler.LogDir {
	directory := n.cfg.Directory
	dir := handler.LogDir{Path: absolute(directory.Root()), Failed: directory.Damaged() != nil, Total: -1, Usable: -1}
	if free, total, err := directory.Space(); err == nil {
		dir.Usable = int64(free)
		dir.Total = int64(total)
	}
	n.Replicas.Each(func(r *replica.Replica) {
		if log := r.Log(); log != nil {
			dir.Logs = append(dir.Logs, handler.LogSize{Topic: r.Topic(), Partition: r.Index(), Bytes: log.Size()})
		}
	})
	return []handler.LogDir{dir}
}

// checkLogs implements handler.Dependencies.CheckLogs.
func (n *Node) checkLogs(action logcheck.Action, partitions []metadata.TopicPartition) (report logcheck.Report) {
	for _, p := range partitions {
		t, known := n.Log.Published().Topic(p.Topic)
		if !known {
			continue
		}
		if r, err := n.Replicas.Replica(t.ID, p.Partition); err == nil {
			report.Replicas = append(report.Replicas, r.Check(action))
		}
	}
	if len(partitions) == 0 {
		report.Health = new(n.Health())
	}
	truncated, _ := n.cfg.Directory.Truncated() // ignore the error: DescribeLogDirs already reports a failed disk
	for _, t := range truncated {
		report.Truncated = append(report.Truncated, logcheck.Truncated{Topic: t.Topic, Partition: t.Partition, Dir: absolute(t.Dir)})
	}
	return report
}

// absolute returns a path that an operator can use in any working directory.
func absolute(path string) string {
	if absolute, err := filepath.Abs(path); err == nil {
		return absolute
	}
	return path
}
