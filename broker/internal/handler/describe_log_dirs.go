package handler

import (
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/logcheck"
	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/kafka/wire"
)

// DescribeLogDirs (key 35), versions 1 to 5: KIP-113, KIP-827 (total and usable space), KIP-1066
// (cordoned directories). Package logcheck extends it.

// LogDir is a directory with logs.
type LogDir struct {
	Path string // absolute
	// Failed means that the directory was taken out of service after an error.
	Failed bool
	// Total and Usable are the sizes of its file system in bytes, -1 if unknown.
	Total, Usable int64
	Logs          []LogSize
}

type LogSize struct {
	Topic     string
	Partition int32
	Bytes     int64
}

func describeLogDirs(h *Handler, request *wire.Request, body *kmsg.DescribeLogDirsRequest, respond wire.Responder) {
	response := body.ResponseKind().(*kmsg.DescribeLogDirsResponse)
	if action := logcheck.ActionOf(body); action != 0 {
		h.workers.submit(respond, func() {
			h.checkLogs(request, body, action).AddTo(response)
			respond(wire.Response{Body: response})
		})
		return
	}
	var wanted map[metadata.TopicPartition]bool // nil for all
	if body.Topics != nil {
		wanted = map[metadata.TopicPartition]bool{}
	}
	for _, p := range askedLogs(body) {
		wanted[p] = true
	}
	cordoned := h.Image().Cordoned(h.NodeID)
	h.workers.submit(respond, func() { // use a worker, because finding the sizes may block on the disk
		for _, dir := range h.LogDirs() {
			described := describeDir(&dir, wanted)
			described.IsCordoned = cordoned
			response.Dirs = append(response.Dirs, described)
		}
		respond(wire.Response{Body: response})
	})
}

// checkLogs serves Leat's DescribeLogDirs extension, which is defined in package logcheck.
func (h *Handler) checkLogs(request *wire.Request, body *kmsg.DescribeLogDirsRequest, action logcheck.Action) logcheck.Report {
	report := h.CheckLogs(action, askedLogs(body))
	for _, r := range report.Replicas {
		if action == logcheck.Repair && r.State == logcheck.Copying {
			h.auditLocal(request, r.Topic, fmt.Sprintf("repair the replica of partition %d", r.Partition))
		}
	}
	return report
}

// askedLogs returns the partitions that a request names, without repetitions.
func askedLogs(body *kmsg.DescribeLogDirsRequest) []metadata.TopicPartition {
	return slices.DeleteFunc(slices.Collect(metadata.Flatten(body.Topics)), seen[metadata.TopicPartition]{}.again)
}

func describeDir(from *LogDir, wanted map[metadata.TopicPartition]bool) kmsg.DescribeLogDirsResponseDir {
	dir := kmsg.NewDescribeLogDirsResponseDir()
	dir.Dir = from.Path
	dir.TotalBytes = from.Total
	dir.UsableBytes = from.Usable
	if from.Failed {
		dir.ErrorCode = kerr.KafkaStorageError.Code
		return dir
	}
	at := map[string]int{}
	for _, log := range from.Logs {
		if wanted != nil && !wanted[metadata.TopicPartition{Topic: log.Topic, Partition: log.Partition}] {
			continue
		}
		n, ok := at[log.Topic]
		if !ok {
			n = len(dir.Topics)
			at[log.Topic] = n
			dir.Topics = append(dir.Topics, kmsg.DescribeLogDirsResponseDirTopic{Topic: log.Topic})
		}
		p := kmsg.DescribeLogDirsResponseDirTopicPartition{Partition: log.Partition, Size: log.Bytes}
		dir.Topics[n].Partitions = append(dir.Topics[n].Partitions, p)
	}
	return dir
}
