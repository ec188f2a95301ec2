package handler

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/kafka/wire"
)

// DescribeLogDirs (key 35), versions 1 to 5: KIP-113, KIP-827 (total and usable space), KIP-1066
// (cordoned directories).

// LogDir is a directory with logs.
type LogDir struct {
	Path string // absolute
	// Failed means that the directory is not used any more after an error.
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

func describeLogDirs(h *Handler, _ context.Context, request *wire.Request, respond wire.Responder) {
	body := request.Body.(*kmsg.DescribeLogDirsRequest)
	response := body.ResponseKind().(*kmsg.DescribeLogDirsResponse)
	wanted := wantedLogs(body)
	cordoned := h.Image().Cordoned(h.NodeID)
	h.workers.submit(respond, func() { // finding the sizes may need the disk
		for _, dir := range h.LogDirs() {
			described := describeDir(&dir, wanted)
			described.IsCordoned = cordoned
			response.Dirs = append(response.Dirs, described)
		}
		respond(wire.Response{Body: response})
	})
}

// wantedLogs returns the logs in the request, nil for all.
func wantedLogs(body *kmsg.DescribeLogDirsRequest) map[metadata.TopicPartition]bool {
	if body.Topics == nil {
		return nil
	}
	wanted := map[metadata.TopicPartition]bool{}
	for i := range body.Topics {
		for _, p := range body.Topics[i].Partitions {
			wanted[metadata.TopicPartition{Topic: body.Topics[i].Topic, Partition: p}] = true
		}
	}
	return wanted
}

func describeDir(from *LogDir, wanted map[metadata.TopicPartition]bool) kmsg.DescribeLogDirsResponseDir {
	dir := kmsg.NewDescribeLogDirsResponseDir()
	dir.Dir, dir.TotalBytes, dir.UsableBytes = from.Path, from.Total, from.Usable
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
			t := kmsg.NewDescribeLogDirsResponseDirTopic()
			t.Topic = log.Topic
			dir.Topics = append(dir.Topics, t)
		}
		p := kmsg.NewDescribeLogDirsResponseDirTopicPartition()
		p.Partition, p.Size = log.Partition, log.Bytes
		dir.Topics[n].Partitions = append(dir.Topics[n].Partitions, p)
	}
	return dir
}
