package brokertest_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/internal/testenv/await"
)

func init() {
	badInputClass("slow requests", sendSlowly)
	badInputClass("slow uploads", uploadAllMemory)
	badInputClass("incomplete requests", sendIncomplete)
	badInputClass("clients that never read", neverRead)
	badInputClass("connections of one address", openConnections)
	badInputClass("all connections", takeAllConnections)
}

// sendSlowly sends requests byte by byte on many connections.
func sendSlowly(a *attack) {
	a.start(nil)
	frame := encode(produceOf("bystander", make([]byte, 10_000)))
	a.measure(func() {
		conns := make([]*wireConn, sized(10, 500))
		for n := range conns {
			conns[n] = a.dial()
		}
		for n := range sized(50, 3000) {
			_, _ = conns[n%len(conns)].Write(frame[n/len(conns):][:1])
			time.Sleep(time.Millisecond)
		}
	})
}

// uploadAllMemory sends requests that each take half of the free memory, and never stall. They need 40 s, but a write of
// another client must not wait for them.
func uploadAllMemory(a *attack) {
	a.start(nil)
	a.createTopic("data", 1, nil)
	honest := connectAs(a.t, a.address, "")
	honest.succeed(produceToAll(1, batchOfSize(1, false)), 9)
	a.measure(func() {
		ctx, stop := context.WithCancel(a.t.Context())
		var senders sync.WaitGroup
		defer senders.Wait()
		defer stop()
		for _, halved := range []int{0, 0, 0, 1, 2, 3, 4, 5} {
			c := a.dial()
			size := (requestBytes - 20_000) >> halved
			context.AfterFunc(ctx, func() { c.Close() })
			_, err := c.Write(append(binary.BigEndian.AppendUint32(nil, uint32(size)), make([]byte, 16<<10)...))
			senders.Go(func() {
				for piece := make([]byte, size/400); err == nil; time.Sleep(100 * time.Millisecond) {
					_, err = c.Write(piece)
				}
			})
			honest.succeed(&kmsg.MetadataRequest{}, 9) // meanwhile the broker reads the size
		}
		began := time.Now()
		honest.succeed(produceToAll(1, batchOfSize(900_000, false)), 9)
		took := time.Since(began)
		a.note = fmt.Sprint("900 KB took ", took.Round(time.Millisecond))
		if took > 10*time.Second {
			a.t.Error(a.note)
		}
	})
}

// sendIncomplete sends most of many large and ordinary requests, and then nothing.
func sendIncomplete(a *attack) {
	a.start(nil)
	zeros := make([]byte, 100_000)
	a.measure(func() {
		var senders sync.WaitGroup
		end := time.Now().Add(sized(time.Second, 2*floodTime)) // the broker does not read all of it
		for n := range 40 + sized(100, 1000) {
			size, sent := 1_000_000, 900_000
			if n < 40 {
				size, sent = requestBytes, requestBytes*9/10
			}
			c := a.dial()
			_ = c.SetDeadline(end)
			a.limitSendBuffer(c.Conn)
			senders.Go(func() {
				_, err := c.Write(append(binary.BigEndian.AppendUint32(nil, uint32(size)), 0, 0, 0, 9))
				for ; sent > 0 && err == nil; sent -= len(zeros) {
					_, err = c.Write(zeros)
				}
			})
		}
		senders.Wait()
	})
}

// neverRead asks for large responses of both kinds, records and structs, and does not read them.
func neverRead(a *attack) {
	a.start([]string{fewGroupPartitions})
	partitions := sized[int32](4, 100)
	a.createTopic("unread", partitions, nil)
	builder := record.NewBuilder(record.CodecNone)
	builder.Append(1, nil, make([]byte, 60_000), nil) // too few for sendfile
	fetch := kmsg.NewPtrFetchRequest()
	fetch.Version = 12
	fetch.SessionEpoch = -1
	fetch.Topics = []kmsg.FetchRequestTopic{{Topic: "unread"}}
	c := a.dial()
	for n := range partitions {
		produce := produceOf("unread", builder.Build(nil)).(*kmsg.ProduceRequest)
		produce.Topics[0].Partitions[0].Partition = n
		_, err := c.request(produce, 9)
		a.must(err)
		p := kmsg.NewFetchRequestTopicPartition()
		p.Partition = n
		p.PartitionMaxBytes = 1 << 20
		fetch.Topics[0].Partitions = append(fetch.Topics[0].Partitions, p)
	}
	commit := commitOf("offsets", "unread")
	for n := range partitions {
		commit.Topics[0].Partitions = append(commit.Topics[0].Partitions, kmsg.OffsetCommitRequestTopicPartition{Partition: n, Metadata: new(string(make([]byte, 4000)))})
	}
	a.awaitGroups()
	_, err := c.request(commit, 8)
	a.must(err)
	offsets := &kmsg.OffsetFetchRequest{Version: 7, Group: "offsets"}
	a.measure(func() {
		for range sized(3, 100) {
			for _, request := range []kmsg.Request{fetch, offsets} {
				_, _ = a.dial().Write(bytes.Repeat(encode(request), 15))
			}
		}
	})
}

// commitOf returns a commit for partition 0 of a topic by a client that is no member.
func commitOf(group, topic string) *kmsg.OffsetCommitRequest {
	return &kmsg.OffsetCommitRequest{Group: group, Generation: -1,
		Topics: []kmsg.OffsetCommitRequestTopic{{Topic: topic, Partitions: make([]kmsg.OffsetCommitRequestTopicPartition, 1)}}}
}

// awaitGroups waits until the broker coordinates groups.
func (a *attack) awaitGroups() {
	a.t.Helper()
	admin := kadm.NewClient(a.honest)
	_, err := admin.FetchOffsets(testContext(a.t), "bystander")
	a.must(err)
	await.True(a.t, "all groups are loaded", func() bool {
		_, err := admin.ListGroups(testContext(a.t))
		return err == nil
	})
}

// fewGroupPartitions lets a small run start faster.
var fewGroupPartitions = "offsets.topic.num.partitions=" + sized("1", "50")

// openConnections opens more connections than an address may have.
func openConnections(a *attack) {
	limit := sized(20, 1000)
	var overrides []string
	for n := range a.addresses {
		overrides = append(overrides, fmt.Sprintf("%v:%d", a.ip(n), limit/a.addresses))
	}
	a.start([]string{"max.connections.per.ip.overrides=" + strings.Join(overrides, ",")})
	a.measure(func() {
		served := 0
		for range 2 * limit {
			if _, err := a.dial().request(kmsg.NewPtrApiVersionsRequest(), 0); err == nil {
				served++
			}
			time.Sleep(time.Millisecond) // only a quota limits the rate
		}
		a.note = fmt.Sprintf("%d of %d served", served, 2*limit)
		if served > limit || served < limit/2 {
			a.t.Error(a.note)
		}
	})
	a.expectWarning("max.connections.per.ip")
}

// takeAllConnections fills max.connections. A new client at another address must still get in.
func takeAllConnections(a *attack) {
	if attackerIP().String() == "127.0.0.1" {
		a.t.Skip("the attacker needs its own address")
	}
	limit := sized(30*a.addresses, 1000) // the honest clients must not be the heaviest
	a.start([]string{fmt.Sprint("max.connections=", limit)})
	a.measure(func() {
		for range 2 * limit {
			a.dial()
		}
		a.expectWarning("max.connections")
		a.send(connectAs(a.t, a.address, ""), kmsg.NewPtrApiVersionsRequest(), 0)
	})
}

// expectWarning waits until the broker has logged that a client reached a setting.
func (a *attack) expectWarning(setting string) {
	a.t.Helper()
	await.True(a.t, "the broker warns of "+setting, func() bool { return strings.Contains(a.log(), `"setting":"`+setting+`"`) })
}
