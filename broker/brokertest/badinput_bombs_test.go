package brokertest_test

import (
	"net"
	"runtime"
	"sync"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/internal/testenv/slow"
)

// sendDecompressionBombs sends batches that are small and grow a thousandfold, from
// several clients at the same time, to a topic for which the broker opens them.
func sendDecompressionBombs(i *badInput) {
	if !slow.FullSize() {
		slow.Test(i.t)
	}
	snappy := "snappy"
	createTopic(i.t, i.b, "bombs", 1, map[string]*string{"compression.type": &snappy})
	bombs := makeBombs()
	i.restHeap(unpackBudget)
	var clients sync.WaitGroup
	for n := range byte(4) {
		clients.Go(func() {
			c := i.dialFrom(net.IPv4(127, 0, 0, 10+n))
			defer c.Close()
			for _, bomb := range bombs {
				response, err := c.request(produceOf("bombs", bomb), 9)
				if err != nil {
					i.t.Error(err)
					return
				}
				if code := response.(*kmsg.ProduceResponse).Topics[0].Partitions[0].ErrorCode; code != kerr.MessageTooLarge.Code {
					i.t.Errorf("a batch of %d bytes that grows to %d: %v", len(bomb), bombBytes, kerr.ErrorForCode(code))
				}
			}
		})
	}
	clients.Wait()
	if end := endOffset(i.t, i.b, "bombs", 0); end != 0 {
		i.t.Errorf("%d records were written", end)
	}
}

// dialFrom connects from ip if the system has it, so that it is a client of its own.
func (i *badInput) dialFrom(ip net.IP) *wireConn {
	c, err := (&net.Dialer{LocalAddr: &net.TCPAddr{IP: ip}}).Dial("tcp", i.address)
	if err != nil {
		return i.dial()
	}
	return &wireConn{c, i.t}
}

const bombBytes = 80 << 20

func makeBombs() (bombs [][]byte) {
	for _, codec := range []record.Codec{record.CodecGzip, record.CodecLZ4, record.CodecZstd} {
		b := record.NewBuilder(codec)
		b.Append(1, nil, make([]byte, bombBytes), nil)
		bombs = append(bombs, b.Build(nil))
	}
	return bombs
}

// restHeap exempts the memory that is in use now, which belongs to the test, and a budget of the broker.
func (i *badInput) restHeap(budget uint64) {
	i.mu.Lock()
	defer i.mu.Unlock()
	runtime.GC()
	runtime.GC() // pools let go at the second one
	i.heap = max(i.heap, heapBytes()) + budget
	i.peak = 0
}
