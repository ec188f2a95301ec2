package handler

import (
	"context"
	"net"
	"os"
	"testing"
	"time"

	"github.com/rs/zerolog"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/broker/internal/cluster/controller"
	"github.com/leatlog/leat/broker/internal/log/partition"
	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/kafka/wire"
)

// cluster is a handler with the real controller and one broker without logs. Changes are committed
// at once.
type cluster struct {
	*Handler
	t        testing.TB
	core     *controller.Controller
	image    *metadata.Image
	now      time.Time
	lastID   uint64
	ids      byte
	answers  map[uint64]controller.Answer
	stuck    bool // the controller does not answer
	schedule []func()
	conn     wire.Conn
}

func newCluster(t testing.TB, change func(*Dependencies)) *cluster {
	t.Helper()
	c := &cluster{t: t, image: metadata.Empty(), now: time.Unix(1_700_000_000, 0), answers: map[uint64]controller.Answer{}}
	c.core = controller.New(controller.Config{NodeID: 1, Partitions: 1, Replication: 1, Session: time.Hour, NewTopicID: func() (metadata.UUID, error) {
		c.ids++
		return metadata.UUID{0: 7, 15: c.ids}, nil
	}})
	c.step(controller.BecameLeader{Epoch: 1, Image: c.image, ClusterID: metadata.UUID{9, 9}})
	heartbeat := kmsg.NewPtrBrokerHeartbeatRequest()
	heartbeat.BrokerID = 1
	heartbeat.BrokerEpoch = c.register(1, metadata.Listener{Name: "PLAINTEXT", Host: "127.0.0.1", Port: 9092})
	heartbeat.CurrentMetadataOffset = c.image.Offset()
	c.ask(heartbeat)
	d := Dependencies{
		NodeID: 1, Image: func() *metadata.Image { return c.image }, Controller: c, Partitions: c,
		LogDirs: func() []LogDir { return nil },
		Now:     func() time.Time { return c.now }, Logger: zerolog.Nop(),
		Config: Config{AutoCreateTopics: true, DeleteTopics: true, OffsetsPartitions: 50, OffsetsReplication: 1, FetchSessions: 100},
	}
	d.AwaitImage = func(_ func(*metadata.Image) bool, _ time.Duration, call func(*metadata.Image)) { call(c.image) }
	if change != nil {
		change(&d)
	}
	c.Handler = New(d)
	c.conn.Listener = "PLAINTEXT"
	c.conn.RemoteAddr = &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 5}
	return c
}

// step passes an event to the controller and commits what it proposes.
func (c *cluster) step(e controller.Event) {
	c.t.Helper()
	fx := c.core.Step(c.now, e)
	for _, p := range fx.Proposals {
		image, _, err := c.image.Apply(c.image.Offset()+1, 1, p.Changes)
		if err != nil {
			c.t.Fatal(err)
		}
		c.image = image
	}
	for _, a := range fx.Answers {
		c.answers[a.ID] = a
	}
	if n := len(fx.Proposals); n > 0 {
		c.step(controller.Committed{Proposal: fx.Proposals[n-1].ID, Image: c.image})
	}
}

func (c *cluster) ask(request kmsg.Request) kmsg.Response {
	c.t.Helper()
	c.lastID++
	c.step(controller.Request{ID: c.lastID, Body: request})
	a, ok := c.answers[c.lastID]
	if !ok {
		c.t.Fatalf("the controller did not answer request %d", c.lastID)
	}
	return a.Response
}

func (c *cluster) Decide(request kmsg.Request, done func(kmsg.Response)) {
	if !c.stuck {
		done(c.ask(request))
	}
}

func (c *cluster) register(id int32, listeners ...metadata.Listener) int64 {
	c.t.Helper()
	return c.ask(controller.RegistrationRequest(&metadata.Broker{ID: id, Incarnation: metadata.UUID{byte(id)}, Listeners: listeners})).(*kmsg.BrokerRegistrationResponse).BrokerEpoch
}

// Partition returns an error, because there are no logs.
func (c *cluster) Partition(metadata.UUID, int32) (partition.Partition, *kerr.Error) {
	return nil, kerr.UnknownTopicOrPartition
}

// Schedule stores a function that the test calls.
func (c *cluster) Schedule(_ time.Time, expire func()) (cancel func()) {
	n := len(c.schedule)
	c.schedule = append(c.schedule, expire)
	return func() { c.schedule[n] = nil }
}

// do encodes and decodes a request and its response as a server and a client would.
func (c *cluster) do(request kmsg.Request) kmsg.Response {
	c.t.Helper()
	return c.doFrame(kmsg.NewRequestFormatter(kmsg.FormatterClientID("test")).AppendRequest(nil, request, 1)[4:])
}

func (c *cluster) doFrame(frame []byte) kmsg.Response {
	c.t.Helper()
	r, err := c.Table().Decode(frame)
	if err != nil {
		c.t.Fatal(err)
	}
	r.Conn = &c.conn
	var encoded []byte
	c.Handle(context.Background(), r, func(response wire.Response) {
		if encoded, err = wire.AppendResponse(nil, r, &response); err != nil {
			c.t.Fatal(err)
		}
		for _, chunk := range response.Chunks {
			encoded = append(encoded, chunk.Bytes...)
		}
	})
	if encoded == nil {
		return nil
	}
	return decodeResponse(c.t, r.Body, encoded)
}

func decodeResponse(t testing.TB, request kmsg.Request, encoded []byte) kmsg.Response {
	t.Helper()
	response := request.ResponseKind()
	header := 8
	if request.IsFlexible() && request.Key() != wire.APIVersionsKey {
		header++
	}
	if err := response.ReadFrom(encoded[header:]); err != nil {
		t.Fatal(err)
	}
	return response
}

// oracle is the address of an Apache Kafka 4.1 with default settings. If it is set, its responses
// replace the golden file.
var oracle = os.Getenv("LEAT_TEST_ORACLE")
