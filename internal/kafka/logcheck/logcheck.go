// Package logcheck lets a client ask a Leat broker to verify and repair its replicas. The broker also reports its
// health and any records that it had to truncate.
//
// Kafka has no API for this, so the request and response travel as tagged fields of DescribeLogDirs (KIP-482). Other
// brokers ignore the field, and other clients never receive it.
package logcheck

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/health"
	"github.com/leatlog/leat/internal/kafka/tagged"
)

// tag identifies the tagged field in both the request and the response. It is far above Kafka's own tags, which start
// at 0.
const tag = 10_000

// Action is what a broker does with the replicas in a request. All but Show need the permission to alter the cluster.
type Action byte

const (
	// Show changes nothing.
	Show Action = iota + 1
	// Verify starts checking every batch in the replicas, unless a check is already running. The replicas stay in service.
	Verify
	// Repair empties the replicas that Verify has found damaged, and copies them from another in-sync replica.
	Repair
)

// State is the status of a replica's latest verification.
type State string

const (
	Unverified State = "unverified" // no verification was requested since the broker started
	Verifying  State = "verifying"
	Intact     State = "intact"
	Damaged    State = "damaged"
	Copying    State = "copying"    // it was damaged, and is not in sync again yet
	Repaired   State = "repaired"   // it was damaged, and is in sync again
	Unreadable State = "unreadable" // its disk returns errors
)

// Report is a broker's response.
type Report struct {
	// Replicas lists the requested replicas that this broker stores.
	Replicas []Replica `json:"replicas"`
	// Truncated covers all of the broker's partitions, not just the requested ones.
	Truncated []Truncated `json:"truncated"`
	// Health is set if the request names no partitions.
	Health *health.Report `json:"health,omitempty"`
}

// Replica describes the last verification of a replica.
type Replica struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	State     State  `json:"state"`
	// Bytes is how much was verified.
	Bytes int64 `json:"bytes"`
	// Problem describes the first corruption found, or the disk error.
	Problem string `json:"problem,omitempty"`
}

// Truncated points to committed records that a replica removed from its log because the leader lacked them. The
// broker saved the records in Dir.
type Truncated struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	Dir       string `json:"directory"`
}

// ErrUnsupported means that the broker isn't a Leat broker.
var ErrUnsupported = errors.New("only Leat brokers can verify their replicas")

// Ask asks one broker to perform an action on its replicas of the given partitions.
func Ask(ctx context.Context, broker kmsg.Requestor, action Action, topics ...kmsg.DescribeLogDirsRequestTopic) (Report, error) {
	request := kmsg.NewPtrDescribeLogDirsRequest()
	request.Topics = append([]kmsg.DescribeLogDirsRequestTopic{}, topics...) // nil would mean all
	request.UnknownTags.Set(tag, []byte{byte(action)})
	response, err := request.RequestWith(ctx, broker)
	if err == nil {
		err = kerr.ErrorForCode(response.ErrorCode)
	}
	if err != nil {
		return Report{}, err
	}
	var report Report
	data, _ := tagged.Get(&response.UnknownTags, tag)
	if data == nil {
		return report, ErrUnsupported
	}
	if err := json.Unmarshal(data, &report); err != nil {
		return report, fmt.Errorf("invalid report from the broker: %w", err)
	}
	return report, nil
}

// ActionOf returns the action of a request, or 0 for an ordinary DescribeLogDirs.
func ActionOf(request *kmsg.DescribeLogDirsRequest) Action {
	if data, _ := tagged.Get(&request.UnknownTags, tag); len(data) == 1 && Action(data[0]) <= Repair {
		return Action(data[0])
	}
	return 0
}

// AddTo adds the report to a response.
func (r Report) AddTo(response *kmsg.DescribeLogDirsResponse) {
	data, err := json.Marshal(r)
	if err != nil {
		panic(err) // impossible: a Report contains only plain data
	}
	response.UnknownTags.Set(tag, data)
}
