package longevity

import (
	"context"
	"encoding/binary"
	"net"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// line holds the connections of a process or command. To the cluster, cutting the line looks like kill -9.
//
// A randomly timed kill would usually hit an idle process. Instead, a line has a fuse that counts down with each
// mutating request. The cluster executes the last request, but the line is cut before the response arrives.
type line struct {
	// dead ends when the line is cut.
	dead context.Context
	cut  context.CancelFunc
	fuse atomic.Int64
	// countsAll makes the fuse count requests that only read, too.
	countsAll bool
	// joins counts the JoinGroup requests.
	joins *atomic.Int64

	mu    sync.Mutex
	conns []net.Conn
}

var changing = []kmsg.Key{
	kmsg.Produce, kmsg.OffsetCommit, kmsg.JoinGroup, kmsg.SyncGroup, kmsg.CreateTopics, kmsg.DeleteTopics, kmsg.DeleteRecords, kmsg.InitProducerID,
	kmsg.EndTxn, kmsg.TxnOffsetCommit, kmsg.CreatePartitions, kmsg.DeleteGroups, kmsg.IncrementalAlterConfigs, kmsg.OffsetDelete,
}

// newLine returns a line that is cut after a number of requests, or never for 0.
func newLine(fuse int) *line {
	dead, cancel := context.WithCancel(context.Background())
	n := &line{dead: dead}
	n.fuse.Store(int64(fuse))
	n.cut = func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		cancel()
		for _, c := range n.conns {
			_ = c.Close() // it fails for those that are closed
		}
	}
	return n
}

func (n *line) isCut() bool { return n.dead.Err() != nil }

func (n *line) dial(ctx context.Context, network, address string) (net.Conn, error) {
	if n.isCut() {
		return nil, net.ErrClosed
	}
	c, err := new(net.Dialer).DialContext(ctx, network, address)
	if err != nil {
		return nil, err
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.conns = append(n.conns, c)
	if n.isCut() {
		_ = c.Close() // its first use fails
	}
	return &conn{Conn: c, line: n}, nil
}

type conn struct {
	net.Conn
	line *line
	last atomic.Bool
}

// Write gets one request at a time: its size, its API key, and the rest.
func (c *conn) Write(request []byte) (int, error) {
	if len(request) >= 6 && int(binary.BigEndian.Uint32(request)) == len(request)-4 {
		key := kmsg.Key(binary.BigEndian.Uint16(request[4:]))
		if key == kmsg.JoinGroup {
			c.line.joins.Add(1)
		}
		if (c.line.countsAll || slices.Contains(changing, key)) && c.line.fuse.Add(-1) == 0 {
			c.last.Store(true)
		}
	}
	return c.Conn.Write(request)
}

func (c *conn) Read(response []byte) (int, error) {
	n, err := c.Conn.Read(response)
	if c.last.Load() {
		c.line.cut()
		return 0, net.ErrClosed
	}
	return n, err
}
