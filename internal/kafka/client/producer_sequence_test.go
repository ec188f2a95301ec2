package client_test

import (
	"context"
	"errors"
	"io"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/testenv/await"
)

func newIdempotent(t *testing.T, c *client.Client, topic string) (*client.Producer, *client.ProducerTopic) {
	t.Helper()
	p, err := c.NewProducer(t.Context(), client.ProducerConfig{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(p.Close)
	to, err := p.Topic(t.Context(), topic)
	if err != nil {
		t.Fatal(err)
	}
	return p, to
}

func appendAlone(t *testing.T, to *client.ProducerTopic, value string) error {
	return to.AppendAlone(t.Context(), 0, time.Now().UnixMilli(), nil, []byte(value), nil)
}

// lossyConn asks drop whenever it has received data, and breaks instead of delivering the data if drop returns true.
type lossyConn struct {
	net.Conn
	drop func() bool
}

func (c lossyConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if n > 0 && c.drop() {
		return 0, errors.Join(io.ErrUnexpectedEOF, c.Close())
	}
	return n, err
}

// A batch is appended, but the response is lost. The topic's size limit is then lowered, so the retry is rejected. If the next
// record reused the batch's sequence number, the broker would acknowledge that record as a duplicate without storing it.
func TestSequenceOfARetriedBatchIsNotReused(t *testing.T) {
	t.Parallel()
	var armed atomic.Bool
	appended := make(chan struct{})
	lowered, markLowered := context.WithCancel(t.Context())
	defer markLowered()
	lossy := connect(t, func(cfg *client.Config) {
		cfg.Dialer = func(ctx context.Context, network, address string) (net.Conn, error) {
			conn, err := new(net.Dialer).DialContext(ctx, network, address)
			var produces atomic.Int32
			return lossyConn{produceCounter{conn, &produces}, func() bool {
				if produces.Load() == 0 || !armed.Swap(false) {
					return false
				}
				close(appended)
				<-lowered.Done()
				return true
			}}, err
		}
	})
	c := connect(t, nil)
	topic := newTopic(t, c, 1, nil)
	_, probe := newIdempotent(t, c, topic)
	_, to := newIdempotent(t, lossy, topic)
	if err := appendAlone(t, to, "first"); err != nil {
		t.Fatal(err)
	}

	large := strings.Repeat("x", 2000)
	armed.Store(true)
	result := make(chan error, 1)
	go func() { result <- appendAlone(t, to, large) }()
	<-appended
	limit := []kadm.AlterConfig{{Name: "max.message.bytes", Value: new("1000")}}
	if _, err := client.Admin(c).AlterTopicConfigs(t.Context(), limit, topic); err != nil {
		t.Fatal(err)
	}
	await.True(t, "the lower limit applies", func() bool { return appendAlone(t, probe, large) != nil })
	markLowered()

	if err := <-result; !errors.Is(err, client.ErrProducerFailed) {
		t.Errorf("the rejected retry must fail the producer, but returned: %v", err)
	}
	if appendAlone(t, to, "next") == nil {
		t.Error("the next record was acknowledged")
	}
}

func TestProducerContinuesInARecreatedTopic(t *testing.T) {
	t.Parallel()
	c := connect(t, nil)
	topic := newTopic(t, c, 1, nil)
	_, to := newIdempotent(t, c, topic)
	if err := appendAlone(t, to, "old"); err != nil {
		t.Fatal(err)
	}
	for range 2 {
		recreateTopic(t, c, topic)
		if err := errors.Join(appendAlone(t, to, "a"), appendAlone(t, to, "b")); err != nil {
			t.Fatal(err)
		}
		if got := valuesOf(t, connect(t, nil), client.Partition{Topic: topic}, 2); !slices.Equal(got, []string{"a", "b"}) {
			t.Errorf("the new topic has %q", got)
		}
	}
}

// The broker insists on sequence number 0 in a transaction of version 2, so the producer has to renumber its batches.
func TestTransactionContinuesInARecreatedTopic(t *testing.T) {
	t.Parallel()
	c := connect(t, nil)
	topic := newTopic(t, c, 1, nil)
	p, to := newTransactional(t, c, uniqueName("txn"), topic)
	must(t, appendAlone(t, to, "old"))
	recreateTopic(t, c, topic)
	for _, value := range []string{"a", "b"} {
		must(t, appendAlone(t, to, value))
		must(t, p.EndTransaction(t.Context(), true))
	}
	if got := valuesOf(t, connect(t, nil), client.Partition{Topic: topic}, 2); !slices.Equal(got, []string{"a", "b"}) {
		t.Errorf("the new topic has %q", got)
	}
}

func recreateTopic(t *testing.T, c *client.Client, topic string) {
	t.Helper()
	must(t, c.DeleteTopics(t.Context(), topic))
	await.True(t, "the topic is created again", func() bool {
		return c.CreateTopics(t.Context(), client.NewTopic{Name: topic, Partitions: 1, Replication: -1}) == nil
	})
}
