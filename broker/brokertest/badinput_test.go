package brokertest_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"reflect"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rs/zerolog"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/broker"
	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
)

// maxGrowth is how much memory bad input may take.
const maxGrowth = 64 << 20

// badInput is a broker that gets bad input, and a bystander who uses it meanwhile.
type badInput struct {
	t         *testing.T
	b         *brokertest.Broker
	bystander *kgo.Client
	records   int
	apis      []kmsg.ApiVersionsResponseApiKey
	parent    []string // the entries next to the data directory
	dir       string
	address   string // of the node that leads the bystander's topic
	log       *errorLog

	stop, stopped chan struct{} // of watch
	mu            sync.Mutex
	heap, peak    uint64 // bytes before the bad input, and the most since then
}

func newBadInput(t *testing.T) *badInput {
	dir := filepath.Join(t.TempDir(), "data")
	log := &errorLog{}
	b := brokertest.Start(t, brokertest.Dir(dir), brokertest.Set("auto.create.topics.enable", "false"), brokertest.Configure(func(c *broker.Config) {
		logger := zerolog.New(log)
		c.Logger = logger
	}))
	createTopic(t, b, "bystander", 1, nil)
	i := &badInput{t: t, b: b, dir: dir, log: log, stop: make(chan struct{}), stopped: make(chan struct{})}
	i.bystander = newClient(t, b, kgo.ConsumeTopics("bystander"), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()),
		kgo.DefaultProduceTopic("bystander"), kgo.ProducerLinger(0))
	i.address = leaderAddress(t, i.bystander, "bystander")
	i.apis = i.versions()
	i.parent = names(t, filepath.Dir(dir))
	i.check()
	usual := debug.SetGCPercent(20) // so that little garbage counts, however busy the machine is
	t.Cleanup(func() { debug.SetGCPercent(usual) })
	runtime.GC()
	runtime.GC() // the second collection empties the pools
	i.heap = heapBytes()
	go i.watch()
	t.Cleanup(func() {
		close(i.stop)
		<-i.stopped
	})
	return i
}

// errorLog keeps the warnings and errors of the broker. A client's mistake must cause neither.
type errorLog struct {
	mu    sync.Mutex
	lines []string
}

func (l *errorLog) Write(p []byte) (int, error) { return len(p), nil }

// WriteLevel implements zerolog.LevelWriter.
func (l *errorLog) WriteLevel(level zerolog.Level, p []byte) (int, error) {
	if level >= zerolog.WarnLevel {
		l.mu.Lock()
		l.lines = append(l.lines, string(p))
		l.mu.Unlock()
	}
	return len(p), nil
}

func (l *errorLog) forget() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lines = nil
}

// watch notes the most memory that is in use or not yet collected.
func (i *badInput) watch() {
	defer close(i.stopped)
	tick := time.NewTicker(time.Millisecond)
	defer tick.Stop()
	for {
		select {
		case <-i.stop:
			return
		case <-tick.C:
		}
		i.mu.Lock()
		i.peak = max(i.peak, heapBytes())
		i.mu.Unlock()
	}
}

// grown returns the most bytes by which the heap has grown.
func (i *badInput) grown() uint64 {
	i.mu.Lock()
	defer i.mu.Unlock()
	return max(i.peak, i.heap) - i.heap
}

func heapBytes() uint64 {
	sample := []metrics.Sample{{Name: "/memory/classes/heap/objects:bytes"}}
	metrics.Read(sample)
	return sample[0].Value.Uint64()
}

func names(t *testing.T, dir string) []string {
	t.Helper()
	entries, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	var list []string
	for _, e := range entries {
		list = append(list, e.Name())
	}
	return list
}

// check verifies that the bystander can still write and read on its existing connections. It also checks memory use
// and the directory.
func (i *badInput) check() {
	i.t.Helper()
	ctx := testContext(i.t)
	text := fmt.Appendf(nil, "bystander %d", i.records)
	if err := i.bystander.ProduceSync(ctx, &kgo.Record{Value: text}).FirstErr(); err != nil {
		i.t.Fatalf("the bystander cannot produce: %v", err)
	}
	for found := false; !found; {
		fetches := i.bystander.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			i.t.Fatalf("the bystander cannot fetch: %v", err)
		}
		fetches.EachRecord(func(r *kgo.Record) {
			if want := fmt.Sprintf("bystander %d", i.records); string(r.Value) != want {
				i.t.Fatalf("the bystander read %q, want %q", r.Value, want)
			}
			i.records++
			found = true
		})
	}
	if got := names(i.t, filepath.Dir(i.dir)); !slices.Equal(got, i.parent) {
		i.t.Fatalf("beside the data directory are %q, before %q", got, i.parent)
	}
	i.log.mu.Lock()
	defer i.log.mu.Unlock()
	if len(i.log.lines) > 0 {
		i.t.Fatalf("the broker complains: %q", i.log.lines)
	}
	if grown := i.grown(); grown > maxGrowth {
		i.t.Fatalf("the heap grew by %d MiB", grown>>20)
	}
}

// wireConn is a raw connection.
type wireConn struct {
	net.Conn
	t *testing.T
}

func (i *badInput) dial() *wireConn {
	i.t.Helper()
	c, err := i.b.Dial(context.Background(), "tcp", i.address)
	if err != nil {
		i.t.Fatal(err)
	}
	return &wireConn{c, i.t}
}

// receive reads an answer and returns it without size and correlation id.
func (c *wireConn) receive(wait time.Duration) ([]byte, error) {
	_ = c.SetReadDeadline(time.Now().Add(wait))
	head := make([]byte, 8)
	if _, err := io.ReadFull(c, head); err != nil {
		return nil, err
	}
	body := make([]byte, binary.BigEndian.Uint32(head)-4)
	_, err := io.ReadFull(c, body)
	return body, err
}

// request sends a request and decodes the answer.
func (c *wireConn) request(r kmsg.Request, version int16) (kmsg.Response, error) {
	r.SetVersion(version)
	if _, err := c.Write(encode(r)); err != nil {
		return nil, err
	}
	return c.answer(r)
}

// answer receives and decodes the answer to a request that was sent.
func (c *wireConn) answer(r kmsg.Request) (kmsg.Response, error) {
	body, err := c.receive(testTimeout)
	if err != nil {
		return nil, err
	}
	response := r.ResponseKind()
	if r.IsFlexible() && r.Key() != 18 {
		body = body[1:]
	}
	return response, response.ReadFrom(body)
}

// encode returns the whole frame of a request.
func encode(r kmsg.Request) []byte {
	return kmsg.NewRequestFormatter(kmsg.FormatterClientID("bad")).AppendRequest(nil, r, 1)
}

func (i *badInput) versions() []kmsg.ApiVersionsResponseApiKey {
	i.t.Helper()
	c := i.dial()
	defer c.Close()
	response, err := c.request(kmsg.NewPtrApiVersionsRequest(), 0)
	if err != nil {
		i.t.Fatal(err)
	}
	return response.(*kmsg.ApiVersionsResponse).ApiKeys
}

// send sends bytes on a connection of their own and waits until the broker answers
// or closes, unless it may park the request.
func (i *badInput) send(frame []byte, mayPark bool) {
	i.t.Helper()
	c := i.dial()
	defer c.Close()
	_, _ = c.Write(frame) // fails when the broker has closed already
	wait := testTimeout
	if mayPark {
		wait = 2 * time.Millisecond
	}
	if _, err := c.receive(wait); errors.Is(err, os.ErrDeadlineExceeded) && !mayPark {
		i.t.Fatalf("neither an answer nor the end to %d bytes %.60x", len(frame), frame)
	}
}

// parks reports whether requests of an API can wait for their response.
func parks(key int16) bool { return key == 0 || key == 1 || key == 11 || key == 14 }

// resize sets the size field to the length that a frame has.
func resize(frame []byte) []byte {
	binary.BigEndian.PutUint32(frame, uint32(len(frame)-4))
	return frame
}

// everyVersion calls f with a request of random content for each API and version
// that the broker advertises. The topic names are invalid, so nothing is created.
func (i *badInput) everyVersion(f func(r *rand.Rand, frame []byte, mayPark bool)) {
	for _, api := range i.apis {
		for version := api.MinVersion; version <= api.MaxVersion; version++ {
			r := rand.New(rand.NewPCG(uint64(api.ApiKey), uint64(version)))
			request := kmsg.RequestForKey(api.ApiKey)
			randomize(r, reflect.ValueOf(request).Elem())
			request.SetVersion(version)
			f(r, encode(request), parks(api.ApiKey))
		}
	}
}

// randomize fills v: texts with control characters and dots, numbers at the
// borders.
func randomize(r *rand.Rand, v reflect.Value) {
	switch v.Kind() {
	case reflect.Pointer:
		if r.IntN(3) > 0 {
			v.Set(reflect.New(v.Type().Elem()))
			randomize(r, v.Elem())
		}
	case reflect.Struct:
		for n := range v.NumField() {
			if f := v.Field(n); f.CanSet() && v.Type().Field(n).Name != "Version" {
				randomize(r, f)
			}
		}
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1+r.IntN(2), 2))
		for n := range v.Len() {
			randomize(r, v.Index(n))
		}
	case reflect.Array:
		for n := range v.Len() {
			randomize(r, v.Index(n))
		}
	case reflect.String:
		v.SetString(badNames[r.IntN(len(badNames))])
	case reflect.Bool:
		v.SetBool(r.IntN(2) == 0)
	case reflect.Float64:
		v.SetFloat([]float64{0, -1, math.NaN(), math.Inf(1)}[r.IntN(4)])
	case reflect.Uint8, reflect.Uint16, reflect.Uint32, reflect.Uint64:
		v.SetUint(r.Uint64() & (1<<v.Type().Bits() - 1))
	default:
		v.SetInt([]int64{0, 1, -1, -2, -3, 7, math.MaxInt64, math.MinInt64, math.MaxInt32}[r.IntN(9)]) // truncated
	}
}

// badNames are invalid topic names.
var badNames = []string{"", ".", "..", "../../etc", "/tmp/x", "a/b", "nul\x00", "esc\x1b[2J", "line\nbreak", "\xff\xfe", "ö", strings.Repeat("x", 300)}

func TestBadInput(t *testing.T) {
	t.Run("malformed", testMalformed)
	runAttacks(t)
}

// testMalformed sends invalid requests of all kinds to one broker, which must not even log a warning.
func testMalformed(t *testing.T) {
	i := newBadInput(t)
	for _, class := range []struct {
		name string
		send func(*badInput)
	}{
		{"sizes", sendSizes},
		{"other protocols", sendOtherProtocols},
		{"random frames", sendRandomFrames},
		{"truncated frames", sendTruncated},
		{"changed bytes", sendChanged},
		{"length bombs", sendLengthBombs},
		{"long varints and repeated tags", sendVarintsAndTags},
		{"unknown keys and versions", sendUnknown},
		{"extreme values", sendExtremes},
		{"claims", sendClaims},
		{"bombs of elements", sendElements},
		{"names", sendNames},
		{"numbers of fetch", sendFetchNumbers},
		{"batch lies", sendBatchLies},
		{"decompression bombs", sendDecompressionBombs},
		{"groups", sendGroupGarbage},
		{"abandoned requests", sendAbandoned},
	} {
		t.Run(class.name, func(t *testing.T) {
			i.t = t
			class.send(i)
			i.check()
		})
	}
	i.t = t
	// A real restart does not begin with the garbage and the pools of the old process.
	i.b.Stop()
	runtime.GC()
	runtime.GC()
	i.b.Restart() // what is on disk can be read
	if nodes() > 1 {
		i.log.forget() // nodes that end at once complain of one another
	}
	i.check()
	t.Logf("the heap grew by at most %d KiB", i.grown()>>10)
}

func sendSizes(i *badInput) {
	for _, size := range []uint32{0, 1, 7, 0xffffffff, 0x80000000, 0x7fffffff, 100<<20 + 1} {
		frame := binary.BigEndian.AppendUint32(nil, size)
		i.send(append(frame, 0, 0, 0, 9, 0, 0, 0, 1, 0xff, 0xff, 0, 0, 0, 0), false)
	}
}

func sendOtherProtocols(i *badInput) {
	for _, text := range []string{"GET / HTTP/1.1\r\nHost: broker:9092\r\n\r\n", "\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03 tls", "SSH-2.0-OpenSSH_9.6\r\n", "*1\r\n$4\r\nPING\r\n"} {
		i.send([]byte(text), false)
	}
}

func sendRandomFrames(i *badInput) {
	r := rand.New(rand.NewPCG(1, 2))
	for range 500 {
		frame := make([]byte, 12+r.IntN(200))
		for n := range frame {
			frame[n] = byte(r.Uint32())
		}
		api := i.apis[r.IntN(len(i.apis))]
		binary.BigEndian.PutUint16(frame[4:], uint16(api.ApiKey))
		binary.BigEndian.PutUint16(frame[6:], uint16(api.MinVersion+int16(r.IntN(int(api.MaxVersion-api.MinVersion)+1))))
		i.send(resize(frame), parks(api.ApiKey))
	}
}

func sendTruncated(i *badInput) {
	i.everyVersion(func(r *rand.Rand, frame []byte, mayPark bool) {
		for range 3 { // a whole frame that ends within its fields
			i.send(resize(slices.Clone(frame[:12+r.IntN(len(frame)-11)])), mayPark)
		}
		c := i.dial() // a frame that does not come
		_, _ = c.Write(frame[:r.IntN(len(frame))])
		c.Close()
	})
}

func sendChanged(i *badInput) {
	i.everyVersion(func(r *rand.Rand, frame []byte, mayPark bool) {
		for range 4 {
			changed := slices.Clone(frame)
			for range 1 + r.IntN(3) {
				changed[8+r.IntN(len(frame)-8)] ^= byte(1 << r.IntN(8))
			}
			i.send(changed, mayPark)
		}
	})
}

func sendLengthBombs(i *badInput) {
	bombs := [][]byte{{0x7f, 0xff, 0xff, 0xff}, {0x00, 0xff, 0xff, 0xff}, {0x80, 0, 0, 0}, {0x7f, 0xff}, {0xff, 0xff, 0xff, 0xff, 0x0f}, {0x80, 0x80, 0x40}}
	zeros := make([]byte, 64<<10)
	i.everyVersion(func(r *rand.Rand, frame []byte, mayPark bool) {
		for n := range 6 {
			bomb := bombs[n]
			at := 12 + r.IntN(len(frame)-12)
			rest := frame[min(len(frame), at+len(bomb)):]
			if n%2 == 0 {
				rest = zeros
			}
			i.send(resize(slices.Concat(frame[:at], bomb, rest)), mayPark)
		}
	})
}

func sendVarintsAndTags(i *badInput) {
	null := []byte{0xff, 0xff}
	for _, header := range [][]byte{
		{0xff, 0xff, 0xff, 0xff, 0x0f}, {0xff, 0xff, 0xff, 0xff, 0xff}, {0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x01},
		{2, 7, 0, 7, 0}, {2, 7, 0, 6, 0}, {1, 0, 0xff, 0xff, 0xff, 0xff, 0x0f}, {127, 0, 0},
	} {
		for _, api := range i.apis {
			request := kmsg.RequestForKey(api.ApiKey)
			request.SetVersion(api.MaxVersion)
			if !request.IsFlexible() {
				continue
			}
			frame := binary.BigEndian.AppendUint16(make([]byte, 4), uint16(api.ApiKey))
			frame = binary.BigEndian.AppendUint16(frame, uint16(api.MaxVersion))
			frame = append(frame, 0, 0, 0, 1)
			frame = append(append(frame, null...), header...)
			i.send(resize(append(frame, make([]byte, 40)...)), parks(api.ApiKey))
		}
	}
}

func sendUnknown(i *badInput) {
	known := map[int16]kmsg.ApiVersionsResponseApiKey{}
	for _, api := range i.apis {
		known[api.ApiKey] = api
	}
	header := func(key, version int16) []byte {
		frame := binary.BigEndian.AppendUint16(make([]byte, 4), uint16(key))
		frame = binary.BigEndian.AppendUint16(frame, uint16(version))
		return resize(append(frame, 0, 0, 0, 1, 0xff, 0xff, 0, 0, 0, 0, 0))
	}
	for key := int16(-1); key < 110; key++ {
		if api, ok := known[key]; ok {
			for _, version := range []int16{-1, api.MinVersion - 1, api.MaxVersion + 1, math.MaxInt16} {
				i.send(header(key, version), false)
			}
			continue
		}
		i.send(header(key, 0), false)
	}
	i.send(header(0, 2), false) // advertised, but not supported
}

func sendExtremes(i *badInput) {
	for range 3 {
		i.everyVersion(func(_ *rand.Rand, frame []byte, mayPark bool) { i.send(frame, mayPark) })
	}
}

// sendClaims opens connections that say they will send much and do not.
func sendClaims(i *badInput) {
	for range 100 {
		c := i.dial()
		defer c.Close()
		frame := binary.BigEndian.AppendUint32(nil, 99<<20)
		_, _ = c.Write(append(frame, 0, 0, 0, 9, 0, 0, 0, 1))
	}
	i.check()
}

// sendElements sends frames of 1 MiB with the most elements that they may have.
func sendElements(i *badInput) {
	if !slow.FullSize() {
		slow.Test(i.t)
	}
	many := make([]byte, 1<<20) // empty names and arrays, tags that are none
	for _, api := range i.apis {
		request := kmsg.RequestForKey(api.ApiKey)
		request.SetVersion(api.MaxVersion)
		frame := encode(request)
		for _, at := range []int{16, 17, 18, 19, 23} {
			for _, count := range []int{len(many) / 2, 60_000} {
				if at >= len(frame) {
					continue
				}
				compact := binary.AppendUvarint(nil, uint64(count))
				plain := binary.BigEndian.AppendUint32(nil, uint32(count))
				i.send(resize(slices.Concat(frame[:at], compact, many)), parks(api.ApiKey))
				i.send(resize(slices.Concat(frame[:at], plain, many)), parks(api.ApiKey))
			}
		}
	}
}

func sendNames(i *badInput) {
	c := i.dial()
	defer c.Close()
	for _, name := range badNames {
		create := kmsg.NewPtrCreateTopicsRequest()
		create.TimeoutMillis = 1000
		topic := kmsg.NewCreateTopicsRequestTopic()
		topic.Topic = name
		topic.NumPartitions = 1
		topic.ReplicationFactor = 1
		create.Topics = append(create.Topics, topic)
		response, err := c.request(create, 7)
		if err != nil || response.(*kmsg.CreateTopicsResponse).Topics[0].ErrorCode != 17 {
			i.t.Fatalf("create topic %q: %v %+v", name, err, response)
		}
		find := kmsg.NewPtrFindCoordinatorRequest()
		find.CoordinatorKeys = []string{name}
		if _, err := c.request(find, 4); err != nil {
			i.t.Fatalf("find the coordinator of group %q: %v", name, err)
		}
		commit := kmsg.NewPtrOffsetCommitRequest()
		commit.Group = name
		commit.MemberID = name
		commitTopic := kmsg.NewOffsetCommitRequestTopic()
		commitTopic.Topic = name
		commitTopic.Partitions = append(commitTopic.Partitions, kmsg.NewOffsetCommitRequestTopicPartition())
		commit.Topics = append(commit.Topics, commitTopic)
		if _, err := c.request(commit, 8); err != nil {
			i.t.Fatalf("commit an offset of group %q: %v", name, err)
		}
		metadata := kmsg.NewPtrMetadataRequest()
		metadata.AllowAutoTopicCreation = true
		asked := kmsg.NewMetadataRequestTopic()
		asked.Topic = &name
		metadata.Topics = append(metadata.Topics, asked)
		if _, err := c.request(metadata, 12); err != nil {
			i.t.Fatalf("metadata of %q: %v", name, err)
		}
		formatter := kmsg.NewRequestFormatter(kmsg.FormatterClientID(name)) // as a client id
		i.send(formatter.AppendRequest(nil, kmsg.NewPtrApiVersionsRequest(), 1), false)
	}
}

func sendFetchNumbers(i *badInput) {
	for _, n := range []int32{-1, 0, 1, math.MaxInt32, math.MinInt32} {
		for _, offset := range []int64{-1, 0, 1, math.MaxInt64, math.MinInt64} {
			c := i.dial()
			fetch := kmsg.NewPtrFetchRequest()
			fetch.MaxWaitMillis = 0
			fetch.MinBytes = n
			fetch.MaxBytes = n
			fetch.SessionEpoch = -1
			topic := kmsg.NewFetchRequestTopic()
			topic.Topic = "bystander"
			for _, number := range []int32{0, n} {
				p := kmsg.NewFetchRequestTopicPartition()
				p.Partition = number
				p.FetchOffset = offset
				p.PartitionMaxBytes = n
				p.CurrentLeaderEpoch = -1
				p.LastFetchedEpoch = -1
				topic.Partitions = append(topic.Partitions, p)
			}
			fetch.Topics = append(fetch.Topics, topic)
			if _, err := c.request(fetch, 12); err != nil {
				i.t.Fatalf("fetch with %d at %d: %v", n, offset, err)
			}
			list := kmsg.NewPtrListOffsetsRequest()
			listed := kmsg.NewListOffsetsRequestTopic()
			listed.Topic = "bystander"
			p := kmsg.NewListOffsetsRequestTopicPartition()
			p.Timestamp = offset
			p.CurrentLeaderEpoch = n
			listed.Partitions = append(listed.Partitions, p)
			list.Topics = append(list.Topics, listed)
			if _, err := c.request(list, 7); err != nil {
				i.t.Fatalf("list offsets at %d: %v", offset, err)
			}
			c.Close()
		}
	}
}

func sendGroupGarbage(i *badInput) {
	garbage := bytes.Repeat([]byte{0xff}, 100<<10)
	for n := range 20 {
		join := kmsg.NewPtrJoinGroupRequest()
		join.Group = "garbage"
		join.ProtocolType = "consumer"
		join.SessionTimeoutMillis = 1000
		join.RebalanceTimeoutMillis = 100
		protocol := kmsg.NewJoinGroupRequestProtocol()
		protocol.Name = "range"
		protocol.Metadata = garbage[:n*5000]
		join.Protocols = append(join.Protocols, protocol)
		c := i.dial()
		response, err := c.request(join, 3)
		if err != nil {
			i.t.Fatalf("join with %d bytes: %v", n*5000, err)
		}
		joined := response.(*kmsg.JoinGroupResponse)
		sync := kmsg.NewPtrSyncGroupRequest()
		sync.Group = "garbage"
		sync.MemberID = joined.MemberID
		sync.Generation = joined.Generation
		assignment := kmsg.NewSyncGroupRequestGroupAssignment()
		assignment.MemberID = joined.MemberID
		assignment.MemberAssignment = garbage
		sync.GroupAssignment = append(sync.GroupAssignment, assignment)
		if _, err := c.request(sync, 3); err != nil {
			i.t.Fatal(err)
		}
		leave := kmsg.NewPtrLeaveGroupRequest()
		leave.Group = "garbage"
		leave.MemberID = joined.MemberID
		if _, err := c.request(leave, 2); err != nil {
			i.t.Fatal(err)
		}
		c.Close()
	}
	if _, err := kadm.NewClient(i.bystander).DescribeGroups(testContext(i.t), "garbage"); err != nil {
		i.t.Fatal(err)
	}
}

// sendAbandoned pipelines requests that wait, and goes away.
func sendAbandoned(i *badInput) {
	fetch := kmsg.NewPtrFetchRequest()
	fetch.MaxWaitMillis = 60_000
	fetch.MinBytes = 1 << 20
	fetch.MaxBytes = 1 << 20
	fetch.SessionEpoch = -1
	topic := kmsg.NewFetchRequestTopic()
	topic.Topic = "bystander"
	p := kmsg.NewFetchRequestTopicPartition()
	p.FetchOffset = int64(i.records)
	p.PartitionMaxBytes = 1 << 20
	p.CurrentLeaderEpoch = -1
	p.LastFetchedEpoch = -1
	topic.Partitions = append(topic.Partitions, p)
	fetch.Topics = append(fetch.Topics, topic)
	fetch.SetVersion(12)
	frame := encode(fetch)
	before := runtime.NumGoroutine()
	for range 50 {
		c := i.dial()
		for range 60 {
			_, _ = c.Write(frame)
		}
		c.Close()
	}
	await.True(i.t, "the goroutines of abandoned connections end", func() bool { return runtime.NumGoroutine() <= before+10 })
}
