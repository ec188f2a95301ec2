package wire

import (
	"reflect"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestRefuse(t *testing.T) {
	topic, message := "t", kerr.NotController.Description
	code := kerr.NotController.Code
	for _, c := range []struct {
		request kmsg.Request
		want    kmsg.Response
	}{
		{&kmsg.BrokerHeartbeatRequest{Version: 1}, &kmsg.BrokerHeartbeatResponse{Version: 1, ErrorCode: code, IsFenced: true}},
		{&kmsg.CreateTopicsRequest{Topics: []kmsg.CreateTopicsRequestTopic{{Topic: topic, NumPartitions: 5, Configs: []kmsg.CreateTopicsRequestTopicConfig{{Name: "c"}}}}},
			&kmsg.CreateTopicsResponse{Topics: []kmsg.CreateTopicsResponseTopic{{Topic: topic, ErrorCode: code, ErrorMessage: &message, NumPartitions: -1, ReplicationFactor: -1}}}},
		{&kmsg.DeleteTopicsRequest{Topics: []kmsg.DeleteTopicsRequestTopic{{Topic: &topic}, {TopicID: [16]byte{1}}}},
			&kmsg.DeleteTopicsResponse{Topics: []kmsg.DeleteTopicsResponseTopic{{Topic: &topic, ErrorCode: code, ErrorMessage: &message}, {TopicID: [16]byte{1}, ErrorCode: code, ErrorMessage: &message}}}},
		{&kmsg.ElectLeadersRequest{Topics: []kmsg.ElectLeadersRequestTopic{{Topic: topic, Partitions: []int32{3}}}},
			&kmsg.ElectLeadersResponse{ErrorCode: code, Topics: []kmsg.ElectLeadersResponseTopic{{Topic: topic,
				Partitions: []kmsg.ElectLeadersResponseTopicPartition{{Partition: 3, ErrorCode: code, ErrorMessage: &message}}}}}},
	} {
		got := Refuse(c.request, kerr.NotController)
		if !reflect.DeepEqual(got, c.want) {
			t.Errorf("got  %+v\nwant %+v", got, c.want)
		}
		if err := ErrorOf(got); err != kerr.NotController {
			t.Errorf("ErrorOf(%+v) = %v", got, err)
		}
		if err := ErrorOf(c.request.ResponseKind()); err != nil {
			t.Errorf("ErrorOf an empty response = %v", err)
		}
	}
}
