package brokertest_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/kafka/record"
)

// BenchmarkSecurity measures round trips of one batch, including the work of the client. The broker does
// not sync, because that would hide the differences. With ACLs, the cluster has 2,000 of them.
func BenchmarkSecurity(b *testing.B) {
	for _, kib := range []int{1, 256} {
		builder := record.NewBuilder(record.CodecNone)
		for range kib {
			builder.Append(time.Now().UnixMilli(), nil, make([]byte, 1024), nil)
		}
		batch := builder.Build(nil)
		for _, api := range []string{"produce", "fetch"} {
			for _, mode := range []string{"plaintext", "TLS", "TLS+ACLs"} {
				b.Run(fmt.Sprintf("%s/%dKiB/%s", api, kib, mode), func(b *testing.B) { benchmarkSecurity(b, api, mode, batch) })
			}
		}
	}
}

func benchmarkSecurity(b *testing.B, api, mode string, batch []byte) {
	s := newSecured(b)
	protocol := "SASL_SSL"
	settings := []string{"flush=os"}
	as := s.as
	switch mode {
	case "plaintext":
		protocol = "PLAINTEXT"
		as = func(string, ...kgo.Opt) []kgo.Opt { return nil }
	case "TLS+ACLs":
		settings = withACLs(settings...)
	}
	address := brokertest.Start(b, s.options(protocol, settings...)...).Addr()
	admin := kadm.NewClient(s.client(address, as("admin")...))
	topic, err := admin.CreateTopic(b.Context(), 1, 1, nil, "t500")
	s.must(err)
	if mode == "TLS+ACLs" {
		var topics []string
		for n := range 1000 {
			topics = append(topics, fmt.Sprint("t", n))
		}
		s.allow(admin, "alice", kadm.NewACLs().Topics(topics...).Operations(kadm.OpRead, kadm.OpWrite))
	}
	produce := kmsg.NewPtrProduceRequest()
	fetch := kmsg.NewPtrFetchRequest()
	partition := kmsg.NewFetchRequestTopicPartition()
	produce.Acks = -1
	partition.PartitionMaxBytes = 1 << 20
	produce.Topics = []kmsg.ProduceRequestTopic{{Topic: topic.Topic, TopicID: topic.ID, Partitions: []kmsg.ProduceRequestTopicPartition{{Records: batch}}}}
	fetch.Topics = []kmsg.FetchRequestTopic{{Topic: topic.Topic, TopicID: topic.ID, Partitions: []kmsg.FetchRequestTopicPartition{partition}}}
	leader := s.client(address, as("alice")...).SeedBrokers()[0]
	calls := map[string]func(){
		"produce": func() {
			r, err := produce.RequestWith(b.Context(), leader)
			if err != nil || r.Topics[0].Partitions[0].ErrorCode != 0 {
				b.Fatal(r, err)
			}
		},
		"fetch": func() {
			r, err := fetch.RequestWith(b.Context(), leader)
			if err != nil || len(r.Topics[0].Partitions[0].RecordBatches) != len(batch) {
				b.Fatal(r, err)
			}
		},
	}
	calls["produce"]()
	calls["fetch"]()
	b.SetBytes(int64(len(batch)))
	for b.Loop() {
		calls[api]()
	}
}
