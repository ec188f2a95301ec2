package peers

import (
	"bufio"
	"context"
	"crypto/rand"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/record"
)

const (
	produceVersion = 9
	fetchVersion   = 12
)

// conn is a raw Kafka connection, so that the comparison measures servers and not a client library. It supports only
// flexible request versions (KIP-482). The correlation ID is always 0, so that a request can be encoded once and sent
// many times.
type conn struct {
	net.Conn
	reader *bufio.Reader
	frame  []byte
}

// dial opens a connection that is closed when ctx ends.
func dial(ctx context.Context, address string) (*conn, error) {
	c, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	context.AfterFunc(ctx, func() { _ = c.Close() })
	return &conn{Conn: c, reader: bufio.NewReaderSize(c, 32<<10)}, nil
}

// generatorID is the client id of the load generator, whose traffic is not counted.
const generatorID = "peers"

var formatter = kmsg.NewRequestFormatter(kmsg.FormatterClientID(generatorID))

func encode(r kmsg.Request) []byte { return formatter.AppendRequest(nil, r, 0) }

func (c *conn) send(request []byte) error {
	_, err := c.Write(request)
	return err
}

// readFrame reads the next response into c.frame.
func (c *conn) readFrame() error {
	var size uint32
	if err := binary.Read(c.reader, binary.BigEndian, &size); err != nil {
		return err
	}
	c.frame = slices.Grow(c.frame[:0], int(size))[:size]
	_, err := io.ReadFull(c.reader, c.frame)
	return err
}

// responseHeader is the size of a correlation id and an empty list of tags.
const responseHeader = 5

func (c *conn) receive(r kmsg.Response) error {
	if err := c.readFrame(); err != nil {
		return err
	}
	return r.ReadFrom(c.frame[responseHeader:])
}

// Request implements [kmsg.Requestor]. The response is valid until the next request.
func (c *conn) Request(_ context.Context, r kmsg.Request) (kmsg.Response, error) {
	c.frame = formatter.AppendRequest(c.frame[:0], r, 0)
	if err := c.send(c.frame); err != nil {
		return nil, err
	}
	response := r.ResponseKind()
	return response, c.receive(response)
}

// produceRequest returns an acks=all request that sends batches[i] to partition first+i.
func produceRequest(topic string, first int, batches ...[]byte) *kmsg.ProduceRequest {
	t := kmsg.ProduceRequestTopic{Topic: topic}
	for i, batch := range batches {
		t.Partitions = append(t.Partitions, kmsg.ProduceRequestTopicPartition{Partition: int32(first + i), Records: batch})
	}
	return &kmsg.ProduceRequest{Version: produceVersion, Acks: -1, TimeoutMillis: 60_000, Topics: []kmsg.ProduceRequestTopic{t}}
}

// produce sends an encoded produce request and waits for the response.
func (c *conn) produce(request []byte) error {
	if err := c.send(request); err != nil {
		return err
	}
	return c.readAck()
}

// readAck reads the response to a produce request.
func (c *conn) readAck() error {
	response := kmsg.ProduceResponse{Version: produceVersion}
	if err := c.receive(&response); err != nil {
		return err
	}
	for _, t := range response.Topics {
		for _, p := range t.Partitions {
			if err := kerr.ErrorForCode(p.ErrorCode); err != nil {
				return err
			}
		}
	}
	return nil
}

// fetch returns the number of records and of bytes in the whole batches of one response.
func (c *conn) fetch(ctx context.Context, t *topic, partition, offset, maxBytes int) (records, size int, err error) {
	p := kmsg.NewFetchRequestTopicPartition()
	p.Partition = int32(partition)
	p.FetchOffset = int64(offset)
	p.PartitionMaxBytes = int32(maxBytes)
	r := kmsg.NewPtrFetchRequest()
	r.Version = fetchVersion
	r.ReplicaID = -1
	r.MaxWaitMillis = 500
	r.MinBytes = 1
	r.Topics = []kmsg.FetchRequestTopic{{Topic: t.name, Partitions: []kmsg.FetchRequestTopicPartition{p}}}
	response, err := r.RequestWith(ctx, c)
	if err == nil {
		err = kerr.ErrorForCode(response.ErrorCode)
	}
	if err != nil {
		return 0, 0, err
	}
	got := &response.Topics[0].Partitions[0]
	for rest := got.RecordBatches; len(rest) > 0; {
		var batch record.Batch
		if batch, rest, err = record.Parse(rest); err != nil {
			break // Kafka may cut off the last batch
		}
		if batch.BaseOffset() != int64(offset+records) {
			return 0, 0, fmt.Errorf("fetched offset %d instead of %d", batch.BaseOffset(), offset+records)
		}
		records, size = records+int(batch.Count()), size+len(batch)
	}
	return records, size, kerr.ErrorForCode(got.ErrorCode)
}

// randomBatch returns an uncompressed batch of about size bytes, in records of up to 1 KiB.
func randomBatch(size int) record.Batch {
	const overhead = 10 // bytes of framing per record
	records := max(1, size>>10)
	value := make([]byte, (size-record.HeaderSize)/records-overhead)
	b := record.NewBuilder(record.CodecNone)
	now := time.Now().UnixMilli()
	for range records {
		rand.Read(value)
		b.Append(now, nil, value, nil)
	}
	return b.Build(nil)
}
