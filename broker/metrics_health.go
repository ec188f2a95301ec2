package broker

import (
	"fmt"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// healthMetrics exports the node's health report, on which most rules of docs/operations/broker-alerts.yaml are based.
type healthMetrics struct{ broker *Broker }

// Describe implements prometheus.Collector. It announces nothing, because the metrics depend on what the node knows.
func (healthMetrics) Describe(chan<- *prometheus.Desc) {}

// Collect implements prometheus.Collector.
func (m healthMetrics) Collect(out chan<- prometheus.Metric) {
	b := m.broker
	gauge := func(name string, labels prometheus.Labels, value float64, help string) {
		out <- prometheus.MustNewConstMetric(prometheus.NewDesc("leat_"+name, help, nil, labels), prometheus.GaugeValue, value)
	}
	clusterID := b.membership.ClusterID()
	ofCluster := prometheus.Labels{"cluster_id": clusterID}
	ofNode := func(id int32) prometheus.Labels {
		return prometheus.Labels{"cluster_id": clusterID, "node_id": fmt.Sprint(id)}
	}
	gauge("node_info", ofNode(b.node.ID), 1, "Always 1. The labels identify this node and its cluster.")
	gauge("controller_known", ofCluster, truth(b.node.KnowsController()), "1 while this node is in contact with a leader of the metadata quorum.")
	if at, ok := b.node.Controller.LastUncleanElection(); ok {
		gauge("unclean_election_timestamp_seconds", nil, unixSeconds(at), "When this node last elected a leader that may lack committed records.")
	}
	if b.node.Disk.Hung() != nil {
		return // the health report is empty while the disk is hung
	}

	report := b.node.Health()
	gauge("disk_full", nil, truth(report.DiskFull), "1 while this node refuses records because only disk.min.free.bytes are left.")
	gauge("disk_used_ratio", nil, report.DiskUsed, "Used share of the disk. It reaches 1 when only disk.min.free.bytes are left.")
	gauge("partitions_failed", nil, float64(report.Failed.Total()), "Partitions that this node does not serve because of damage or a disk error.")
	gauge("partitions_under_min_isr", nil, float64(report.UnderMinISR.Total()),
		"Partitions led by this node with fewer replicas in sync than min.insync.replicas. They refuse writes with acks=all.")
	gauge("partitions_stuck", nil, float64(report.Stuck.Total()),
		"Partitions led by this node that have been blocked for 40 seconds by a transaction which no coordinator confirms as ongoing.")
	for id, at := range report.Progress {
		gauge("follower_progress_timestamp_seconds", ofNode(id), unixSeconds(at),
			"Unix time since which an out-of-sync replica on a live broker has not reduced its lag. This is the earliest such time among the partitions that this node leads.")
	}

	if c := report.Cluster; c != nil {
		gauge("cluster_partitions_offline", ofCluster, float64(c.Offline), "Partitions without a leader.")
		gauge("cluster_topics_with_few_replicas", ofCluster, float64(len(c.FewReplicas)), "Topics with fewer replicas than the cluster's default.")
		for _, id := range c.Running {
			gauge("cluster_node_running", ofNode(id), 1, "Always 1. There is a series for each node that is alive.")
		}
		for id, replicas := range c.Stranded {
			gauge("cluster_replicas_stranded", ofNode(id), float64(replicas), "Replicas of a broker that is down, unless they are being moved to other brokers.")
		}
	}
	if q := report.Quorum; q != nil {
		gauge("quorum_voters_needed", ofCluster, float64(q.VotersNeeded()), "Observers that must become voters so that the quorum survives the loss of a node.")
		for id, answers := range q.Voters {
			gauge("quorum_voter_missing", ofNode(id), truth(!answers), "1 if a voter does not answer the leader of the metadata quorum.")
		}
	}
}

func unixSeconds(t time.Time) float64 { return float64(t.UnixMilli()) / 1000 }
