package brokersim

import (
	"reflect"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// changingAPIs lists the APIs that change a log, a partition or a group. The simulator's clients send all of them during
// faults, and [Stats.Changes] counts how often each was acknowledged. A test makes sure that the list is complete.
var changingAPIs = []kmsg.Key{
	kmsg.Produce, kmsg.DeleteRecords,
	kmsg.CreateTopics, kmsg.DeleteTopics, kmsg.CreatePartitions, kmsg.AlterConfigs, kmsg.IncrementalAlterConfigs,
	kmsg.ElectLeaders, kmsg.AlterPartitionAssignments, kmsg.UnregisterBroker,
	kmsg.JoinGroup, kmsg.SyncGroup, kmsg.Heartbeat, kmsg.LeaveGroup, kmsg.ConsumerGroupHeartbeat,
	kmsg.OffsetCommit, kmsg.OffsetDelete, kmsg.DeleteGroups,
	kmsg.InitProducerID, kmsg.AddPartitionsToTxn, kmsg.AddOffsetsToTxn, kmsg.TxnOffsetCommit, kmsg.EndTxn, kmsg.WriteTxnMarkers,
}

// ChangingAPIs returns the names of the APIs that [Stats.Changes] counts.
func ChangingAPIs() []string {
	var names []string
	for _, key := range changingAPIs {
		names = append(names, key.Name())
	}
	return names
}

// countChange counts a response to a client if it acknowledges a change.
func (c *Cluster) countChange(response kmsg.Response) {
	if response == nil {
		return
	}
	key := kmsg.Key(response.Key())
	if !slices.Contains(changingAPIs, key) || errorCode(response) != 0 {
		return
	}
	if c.stats.Changes == nil {
		c.stats.Changes = map[string]int{}
	}
	c.stats.Changes[key.Name()]++
}

// errorCode returns the first error code anywhere in a response, or 0 if there is none.
func errorCode(response kmsg.Response) int16 { return firstErrorCode(reflect.ValueOf(response).Elem()) }

func firstErrorCode(v reflect.Value) (code int16) {
	switch {
	case v.Kind() == reflect.Struct:
		if field := v.FieldByName("ErrorCode"); field.IsValid() {
			code = int16(field.Int())
		}
		for i := 0; code == 0 && i < v.NumField(); i++ {
			code = firstErrorCode(v.Field(i))
		}
	case v.Kind() == reflect.Slice && v.Type().Elem().Kind() == reflect.Struct:
		for i := 0; code == 0 && i < v.Len(); i++ {
			code = firstErrorCode(v.Index(i))
		}
	}
	return code
}
