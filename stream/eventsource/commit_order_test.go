package eventsource_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"net"
	"strings"
	"sync"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/testenv/slow"
)

// If a command's transaction began with its records, Apache Kafka would hold them for 20 ms whenever the previous
// transaction is still ending.
func TestOffsetsOpenTheTransactionOnOtherBrokers(t *testing.T) {
	slow.Extra(t)
	c := newCluster(t)
	entity := newAccounts(Account.Deposited)
	accounts := c.client(entity, nil)
	var requests commitRequests
	c.config.Dialer = requests.dial
	c.start(entity)
	c.send(accounts, "ann", Deposit{1})
	requests.take() // ignore what the app has written while starting

	for range 10 {
		c.send(accounts, "ann", Deposit{1})
	}
	got := strings.Join(requests.take(), " ")
	if strings.Contains(got, "EndTxn Produce") || !strings.Contains(got, "EndTxn TxnOffsetCommit Produce") {
		t.Errorf("each transaction must begin with TxnOffsetCommit, but the app has sent %s", got)
	}
}

// commitRequests records the requests with which an app commits, and makes the broker look like Apache Kafka.
type commitRequests struct {
	mu    sync.Mutex
	names []string
}

func (r *commitRequests) take() []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	names := r.names
	r.names = nil
	return names
}

func (r *commitRequests) dial(ctx context.Context, network, address string) (net.Conn, error) {
	conn, err := new(net.Dialer).DialContext(ctx, network, address)
	if err != nil {
		return nil, err
	}
	return recordedConn{conn, r}, nil
}

type recordedConn struct {
	net.Conn
	requests *commitRequests
}

func (c recordedConn) Write(request []byte) (int, error) {
	switch key := kmsg.Key(binary.BigEndian.Uint16(request[4:])); {
	case key == kmsg.ApiVersions:
		overlapTag := binary.AppendUvarint(nil, 10_070) // see package overlap
		unknownTag := binary.AppendUvarint(nil, 16_000)
		request = bytes.Replace(request, overlapTag, unknownTag, 1)
	case key == kmsg.Produce && !isTransactional(request):
	case key == kmsg.Produce, key == kmsg.TxnOffsetCommit, key == kmsg.EndTxn:
		c.requests.mu.Lock()
		c.requests.names = append(c.requests.names, key.Name())
		c.requests.mu.Unlock()
	}
	return c.Conn.Write(request)
}

// isTransactional reports whether a produce request has a transactional ID. That field follows the header, which ends
// with the client ID and one byte for its tags.
func isTransactional(request []byte) bool {
	clientIDBytes := binary.BigEndian.Uint16(request[12:])
	return request[14+clientIDBytes+1] != 0
}
