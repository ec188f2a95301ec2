package peers

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"io"
	"maps"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// network is a proxy in front of each listener of a cluster. It delays all bytes, and counts the traffic of all clients except for
// the load generator. It is safe for concurrent use.
type network struct {
	ctx       context.Context
	close     func()
	roundTrip atomic.Int64 // a time.Duration

	mu      sync.Mutex
	counted traffic
}

// traffic is what clients have sent and received, without the headers of TCP.
type traffic struct {
	sent, received int64
	requests       map[string]int64 // by API
}

func newNetwork() *network {
	ctx, cancel := context.WithCancel(context.Background())
	return &network{ctx: ctx, close: cancel, counted: traffic{requests: map[string]int64{}}}
}

func (n *network) traffic() traffic {
	n.mu.Lock()
	defer n.mu.Unlock()
	return traffic{n.counted.sent, n.counted.received, maps.Clone(n.counted.requests)}
}

// proxy returns an address that forwards to target. If forClients is set, the traffic is parsed as Kafka requests and
// counted.
func (n *network) proxy(target string, forClients bool) (string, error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return "", err
	}
	context.AfterFunc(n.ctx, func() { _ = l.Close() })
	go func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			go n.forward(c, target, forClients)
		}
	}()
	return l.Addr().String(), nil
}

// forward connects a client with the target until one of them closes its connection.
func (n *network) forward(client net.Conn, target string, forClients bool) {
	ctx, cancel := context.WithCancel(n.ctx)
	defer cancel()
	context.AfterFunc(ctx, func() { _ = client.Close() })
	server, err := dial(ctx, target)
	if err != nil {
		return
	}
	var counts atomic.Bool
	requests, responses := chunks(client), chunks(server.Conn)
	if forClients {
		reader := bufio.NewReader(client)
		requests = func() ([]byte, error) {
			frame, err := readRequest(reader)
			if err == nil {
				counts.Store(n.countRequest(frame))
			}
			return frame, err
		}
	}
	go func() { n.delay(ctx, server, requests); cancel() }()
	n.delay(ctx, client, func() ([]byte, error) {
		data, err := responses()
		if counts.Load() {
			n.mu.Lock()
			defer n.mu.Unlock()
			n.counted.received += int64(len(data))
		}
		return data, err
	})
}

// chunks returns a function that reads what has arrived.
func chunks(from io.Reader) func() ([]byte, error) {
	buffer := make([]byte, 256<<10)
	return func() ([]byte, error) {
		size, err := from.Read(buffer)
		return bytes.Clone(buffer[:size]), err
	}
}

// readRequest returns a request with its length.
func readRequest(from *bufio.Reader) ([]byte, error) {
	length, err := from.Peek(4)
	if err != nil {
		return nil, err
	}
	frame := make([]byte, 4+binary.BigEndian.Uint32(length))
	_, err = io.ReadFull(from, frame)
	return frame, err
}

// countRequest counts a request unless it came from the load generator, and reports whether it did. The header holds
// the length, API key, version, correlation ID and client ID.
func (n *network) countRequest(frame []byte) bool {
	if len(frame) < 14 || (int(binary.BigEndian.Uint16(frame[12:])) == len(generatorID) && bytes.HasPrefix(frame[14:], []byte(generatorID))) {
		return false
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.counted.sent += int64(len(frame))
	n.counted.requests[kmsg.NameForKey(int16(binary.BigEndian.Uint16(frame[4:])))]++
	return true
}

// delay forwards data after half a round trip. It keeps reading in the meantime, so that the delay doesn't limit
// bandwidth.
func (n *network) delay(ctx context.Context, to io.Writer, read func() ([]byte, error)) {
	type packet struct {
		data []byte
		due  time.Time
	}
	underWay := make(chan packet, 64)
	go func() {
		defer close(underWay)
		for data, err := read(); err == nil; data, err = read() {
			select {
			case underWay <- packet{data, time.Now().Add(time.Duration(n.roundTrip.Load() / 2))}:
			case <-ctx.Done():
				return
			}
		}
	}()
	for p := range underWay {
		time.Sleep(time.Until(p.due))
		if _, err := to.Write(p.data); err != nil {
			return
		}
	}
}
