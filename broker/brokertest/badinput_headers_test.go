package brokertest_test

import (
	"net"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/internal/testenv/thirdparty"
)

// lie is a record batch that must be refused.
type lie struct {
	name  string
	batch []byte
	code  int16 // the expected error code
	kafka int16 // Kafka 4.1's error code, or 0 if it is the same
}

// Kafka's error codes of batches, and two answers that only it gives.
const (
	corrupt      int16 = 2
	invalid      int16 = 87
	noCodec      int16 = 76
	accepts      int16 = -100
	noAnswer     int16 = -101
	unknownError int16 = -1
)

// lies returns invalid variations of a valid three-record batch.
func lies() []lie {
	builder := record.NewBuilder(record.CodecNone)
	for n := range 3 {
		builder.Append(1_700_000_000_000, nil, value(n), nil)
	}
	good := builder.Build(nil)
	change := func(sum bool, at int, to ...byte) []byte {
		b := slices.Clone(good)
		copy(b[at:], to)
		if sum {
			record.Batch(b).SetCRC()
		}
		return b
	}
	longer := append(slices.Clone(good), 1, 2, 3)
	return []lie{
		{"wrong CRC", change(false, 17, 1, 2, 3, 4), corrupt, 0},
		{"changed record", change(false, len(good)-1, 0xee), corrupt, 0},
		{"magic 0", change(false, 16, 0), invalid, 0},
		{"magic 1", change(false, 16, 1), invalid, 0},
		{"magic 3", change(false, 16, 3), invalid, corrupt},
		{"base offset 5", change(false, 0, 0, 0, 0, 0, 0, 0, 0, 5), invalid, 0},
		{"length too large", change(false, 8, 0, 1, 0, 0), invalid, 0},
		{"length too small", change(false, 8, 0, 0, 0, 9), corrupt, 0},
		{"negative length", change(false, 8, 0xff, 0xff, 0xff, 0xff), corrupt, 0},
		{"shorter than a header", good[:40], invalid, 0},
		{"cut off", good[:len(good)-2], invalid, 0},
		{"more behind", longer, invalid, accepts},
		{"two batches", append(slices.Clone(good), good...), invalid, 0},
		{"count of 2", change(true, 57, 0, 0, 0, 2), invalid, 0},
		{"count of 0", change(true, 57, 0, 0, 0, 0), invalid, 0},
		{"negative count", change(true, 57, 0xff, 0xff, 0xff, 0xff), corrupt, invalid},
		{"huge count", change(true, 57, 0x7f, 0xff, 0xff, 0xff), corrupt, invalid},
		{"last offset delta of 9", change(true, 23, 0, 0, 0, 9), invalid, 0},
		{"negative last offset delta", change(true, 23, 0xff, 0xff, 0xff, 0xff), corrupt, invalid},
		{"control batch", change(true, 21, 0, 0x20), invalid, 0},
		{"unknown codec", change(true, 21, 0, 7), noCodec, unknownError},
		{"sequence without an epoch", change(true, 43, 0, 0, 0, 0, 0, 0, 0, 5, 0, 0, 0xff, 0xff, 0xff, 0xff), invalid, 0},
		{"nothing", nil, invalid, noAnswer},
	}
}

func sendBatchLies(i *badInput) {
	before := endOffset(i.t, i.b, "bystander", 0)
	c := i.dial()
	defer c.Close()
	for _, l := range lies() {
		for _, version := range []int16{3, 9, 12} {
			response, err := c.request(produceOf("bystander", l.batch), version)
			if err != nil {
				i.t.Fatalf("%s: %v", l.name, err)
			}
			p := response.(*kmsg.ProduceResponse).Topics[0].Partitions[0]
			if p.ErrorCode == 0 || p.BaseOffset != -1 {
				i.t.Errorf("%s: error %d, offset %d", l.name, p.ErrorCode, p.BaseOffset)
			}
			if p.ErrorCode != l.code {
				i.t.Errorf("%s: error %d, want %d", l.name, p.ErrorCode, l.code)
			}
		}
	}
	if after := endOffset(i.t, i.b, "bystander", 0); after != before {
		i.t.Errorf("the log grew from %d to %d", before, after)
	}
}

func produceOf(topic string, batch []byte) kmsg.Request {
	r := kmsg.NewPtrProduceRequest()
	r.Acks = 1
	r.TimeoutMillis = 1000
	t := kmsg.NewProduceRequestTopic()
	t.Topic = topic
	p := kmsg.NewProduceRequestTopicPartition()
	p.Records = batch
	t.Partitions = append(t.Partitions, p)
	r.Topics = append(r.Topics, t)
	return r
}

// TestLiesAsKafka checks that Apache Kafka answers the invalid batches as [lies] says.
func TestLiesAsKafka(t *testing.T) {
	address := brokertest.FreeAddress(t)
	thirdparty.StartKafka(t, address, brokertest.FreeAddress(t))
	client, err := kgo.NewClient(kgo.AlwaysRetryEOF(), kgo.SeedBrokers(address))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	if _, err := kadm.NewClient(client).CreateTopic(testContext(t), 1, -1, nil, "as-kafka-lies"); err != nil {
		t.Log(err)
	}
	for _, l := range lies() {
		conn, err := net.Dial("tcp", address)
		if err != nil {
			t.Fatal(err)
		}
		c := &wireConn{conn, t}
		want, got := l.code, noAnswer
		if l.kafka != 0 {
			want = l.kafka
		}
		if response, err := c.request(produceOf("as-kafka-lies", l.batch), 9); err == nil {
			got = response.(*kmsg.ProduceResponse).Topics[0].Partitions[0].ErrorCode
			if got == 0 {
				got = accepts
			}
		}
		if got != want {
			t.Errorf("%s: Kafka answers %d, the test says %d", l.name, got, want)
		}
		c.Close()
	}
}
