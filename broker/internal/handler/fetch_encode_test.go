package handler

import (
	"bytes"
	"math/rand/v2"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/broker/internal/log/partition"
	"github.com/leatlog/leat/broker/internal/log/storage"
	"github.com/leatlog/leat/internal/kafka/wire"
)

// kmsgFetchResponse returns the response that appendFetchResponse must encode.
func kmsgFetchResponse(head *fetchHead, items []fetchItem, records [][]byte) *kmsg.FetchResponse {
	r := kmsg.NewPtrFetchResponse()
	r.Version = head.version
	r.ErrorCode = wire.Code(head.err)
	r.SessionID = head.sessionID
	for i := range items {
		item := &items[i]
		if i == 0 || item.name != items[i-1].name || item.id != items[i-1].id {
			t := kmsg.NewFetchResponseTopic()
			t.Topic = item.name
			t.TopicID = item.id
			r.Topics = append(r.Topics, t)
		}
		p := kmsg.NewFetchResponseTopicPartition()
		p.Partition = item.fetchKey.partition
		p.ErrorCode = wire.Code(item.result.Err)
		p.HighWatermark = item.result.HighWatermark
		p.LastStableOffset = item.result.LastStableOffset
		p.LogStartOffset = item.result.LogStart
		p.RecordBatches = records[i]
		if item.result.Err != nil {
			p.HighWatermark = -1
			p.LastStableOffset = -1
			p.LogStartOffset = -1
			if head.version >= 16 && movedLeader(item.result.Err) {
				p.CurrentLeader.LeaderID = item.leaderID
				p.CurrentLeader.LeaderEpoch = item.result.LeaderEpoch
			}
		} else if item.result.DivergingEpoch >= 0 {
			p.DivergingEpoch.Epoch = item.result.DivergingEpoch
			p.DivergingEpoch.EndOffset = item.result.DivergingEnd
		}
		t := &r.Topics[len(r.Topics)-1]
		t.Partitions = append(t.Partitions, p)
	}
	if head.version >= 16 {
		for _, b := range head.brokers {
			broker := kmsg.NewFetchResponseBroker()
			broker.NodeID = b.NodeID
			broker.Host = b.Host
			broker.Port = b.Port
			broker.Rack = b.Rack
			r.Brokers = append(r.Brokers, broker)
		}
	}
	return r
}

// assembled inserts the records at their cuts.
func assembled(body []byte, cuts []int, records [][]byte) []byte {
	var out []byte
	at, cut := 0, 0
	for _, r := range records {
		if len(r) > 0 {
			out = append(append(out, body[at:cuts[cut]]...), r...)
			at = cuts[cut]
			cut++
		}
	}
	return append(out, body[at:]...)
}

func TestFetchResponseEncodesLikeKmsg(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	rack := "r1"
	errs := []*kerr.Error{nil, nil, nil, kerr.NotLeaderForPartition, kerr.OffsetOutOfRange, kerr.FencedLeaderEpoch}
	for round := range 2000 {
		head := &fetchHead{version: int16(4 + random.IntN(15)), sessionID: random.Int32()}
		if random.IntN(10) == 0 {
			head.err = kerr.FetchSessionIDNotFound
		}
		if random.IntN(4) == 0 {
			head.brokers = []endpoint{{NodeID: 1, Host: "one", Port: 9092}, {NodeID: 2, Host: "two", Port: 9093, Rack: &rack}}
		}
		var items []fetchItem
		var records [][]byte
		for range random.IntN(6) {
			item := fetchItem{fetchKey: fetchKey{partition: random.Int32N(100)}, leaderID: random.Int32N(3)}
			topic := random.IntN(3)
			if head.version >= 13 {
				item.id[0] = byte(topic)
			} else {
				item.name = []string{"", "orders", string(bytes.Repeat([]byte("x"), 200))}[topic]
			}
			item.result = partition.ReadResult{HighWatermark: random.Int64(), LastStableOffset: random.Int64(), LogStart: random.Int64(),
				LeaderEpoch: random.Int32N(9), DivergingEpoch: -1, Err: errs[random.IntN(len(errs))]}
			data := []byte{}
			switch {
			case item.result.Err != nil:
			case random.IntN(4) == 0:
				item.result.DivergingEpoch = random.Int32N(5)
				item.result.DivergingEnd = random.Int64N(100)
			case random.IntN(2) == 0:
				data = bytes.Repeat([]byte{byte(round)}, 1+random.IntN(300))
				item.result.Slice = storage.Slice{Size: len(data)}
			}
			items, records = append(items, item), append(records, data)
		}
		body, cuts := appendFetchResponse(nil, head, items, nil)
		want := kmsgFetchResponse(head, items, records).AppendTo(nil)
		if got := assembled(body, cuts, records); !bytes.Equal(got, want) {
			t.Fatalf("round %d, version %d:\n got %x\nwant %x", round, head.version, got, want)
		}
	}
}
