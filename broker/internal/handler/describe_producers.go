package handler

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/broker/internal/log/partition"
	"github.com/leatlog/leat/internal/kafka/wire"
)

// DescribeProducers (key 61), version 0: the producers of a partition and their open transactions
// (KIP-664). As in Kafka, any replica answers, because Kafka's tool looks for hanging transactions
// on each broker.
func describeProducers(h *Handler, _ *wire.Request, body *kmsg.DescribeProducersRequest,
	response *kmsg.DescribeProducersResponse) *kerr.Error {
	image := h.Image()
	for _, t := range body.Topics {
		topic := kmsg.DescribeProducersResponseTopic{Topic: t.Topic}
		known, _ := image.Topic(t.Topic)
		for _, p := range t.Partitions {
			one := kmsg.DescribeProducersResponseTopicPartition{Partition: p}
			var err *kerr.Error
			if known.Partition(p) == nil {
				err = kerr.UnknownTopicOrPartition
			} else if partition, missing := h.Partitions.Partition(known.ID, p); missing != nil {
				err = kerr.NotLeaderForPartition // this broker does not store the partition
			} else {
				one.ActiveProducers, err = activeProducers(partition)
			}
			one.ErrorCode = wire.Code(err)
			topic.Partitions = append(topic.Partitions, one)
		}
		response.Topics = append(response.Topics, topic)
	}
	return nil
}

func activeProducers(partition partition.Partition) ([]kmsg.DescribeProducersResponseTopicPartitionActiveProducer, *kerr.Error) {
	producers, err := partition.Producers()
	var list []kmsg.DescribeProducersResponseTopicPartitionActiveProducer
	for _, p := range producers {
		one := kmsg.NewDescribeProducersResponseTopicPartitionActiveProducer()
		one.ProducerID = p.ID
		one.ProducerEpoch = int32(p.Epoch)
		one.LastSequence = p.LastSequence
		one.LastTimestamp = p.LastTimestamp
		one.CoordinatorEpoch = p.CoordinatorEpoch
		one.CurrentTxnStartOffset = p.TxnStartOffset
		list = append(list, one)
	}
	return list, err
}
