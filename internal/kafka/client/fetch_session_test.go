package client_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rs/zerolog"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
)

// tap sees the requests of a client, and can damage its fetches.
type tap struct {
	bytes, lookups, fetches, full atomic.Int64 // full counts the fetches that list all partitions
	last                          atomic.Pointer[kmsg.FetchRequest]
	// fault is called for each fetch, and can change it. If it returns true, the response is lost.
	fault func(*kmsg.FetchRequest) bool
}

func (w *tap) connect(t *testing.T, change func(*client.Config)) *client.Client {
	return connect(t, func(cfg *client.Config) {
		cfg.Dialer = func(ctx context.Context, network, address string) (net.Conn, error) {
			conn, err := new(net.Dialer).DialContext(ctx, network, address)
			return &tapped{Conn: conn, tap: w}, err
		}
		if change != nil {
			change(cfg)
		}
	})
}

type tapped struct {
	net.Conn
	*tap
	lose atomic.Bool
}

func (c *tapped) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.bytes.Add(int64(n))
	if c.lose.Load() {
		return 0, errors.New("lost")
	}
	return n, err
}

// Write relies on kgo, which writes one whole request at a time.
func (c *tapped) Write(b []byte) (int, error) {
	c.bytes.Add(int64(len(b)))
	switch kmsg.Key(binary.BigEndian.Uint16(b[4:])) {
	case kmsg.Metadata:
		c.lookups.Add(1)
	case kmsg.Fetch:
		body := 15 + int(binary.BigEndian.Uint16(b[12:])) // skip the header's client ID and tags
		req := &kmsg.FetchRequest{Version: int16(binary.BigEndian.Uint16(b[6:]))}
		if err := req.ReadFrom(b[body:]); err != nil {
			return 0, err
		}
		if c.fault != nil {
			c.lose.Store(c.fault(req))
			b = req.AppendTo(bytes.Clone(b[:body]))
		}
		c.last.Store(req)
		if req.SessionEpoch <= 0 {
			c.full.Add(1)
		}
		c.fetches.Add(1)
	}
	return c.Conn.Write(b)
}

// readers checks that each cursor gets the records of its partition once and in order, and learns that it has reached the end.
type readers struct {
	*testing.T
	fetcher  *client.Fetcher
	inbox    *client.Inbox
	producer *client.Producer
	topic    string
	ends     []int64
	open     map[*client.Cursor]*reader
}

type reader struct {
	partition  int32
	next, told int64 // told is the last end of the partition that the fetcher has reported
	holds      bool  // it does not release what it gets
	held       []*client.Fetched
}

func newReaders(t *testing.T, writes, reads *client.Client, topic string, partitions int32, cfg client.FetcherConfig) *readers {
	producer, err := writes.NewProducer(t.Context(), client.ProducerConfig{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(producer.Close)
	r := &readers{t, reads.NewFetcher(cfg), client.NewInbox(), producer, topic, make([]int64, partitions), map[*client.Cursor]*reader{}}
	t.Cleanup(r.fetcher.Close)
	return r
}

func (r *readers) add(partition int32, from int64) *client.Cursor {
	c := r.fetcher.Open(client.Partition{Topic: r.topic, Partition: partition}, from, client.ResetFail, r.inbox)
	r.open[c] = &reader{partition: partition, next: from, told: -1}
	return c
}

func (r *readers) addAll() {
	for p := range r.ends {
		r.add(int32(p), 0)
	}
	r.catchUp()
}

func (r *readers) write(size int, partitions ...int32) {
	to, err := r.producer.Topic(r.Context(), r.topic)
	for _, p := range partitions {
		r.ends[p]++
		if err == nil {
			err = to.Append(p, 1, nil, make([]byte, size), nil)
		}
	}
	if err = errors.Join(err, r.producer.Flush(r.Context())); err != nil {
		r.Fatal(err)
	}
}

// catchUp waits until all readers are at the end, except for those that hold their buffers.
func (r *readers) catchUp() {
	r.Helper()
	await.True(r, "all readers reach the end", func() bool {
		for _, fetched := range r.inbox.Take(nil) {
			r.take(r.open[fetched.Cursor], fetched)
		}
		done := true
		for _, reader := range r.open {
			end := r.ends[reader.partition]
			if !reader.holds {
				for _, fetched := range reader.held {
					fetched.Release()
				}
				reader.held = nil
				done = done && reader.next == end && reader.told == end
			}
		}
		return done
	})
}

func (r *readers) take(reader *reader, fetched *client.Fetched) {
	if fetched.Err != nil {
		r.Fatal(fetched.Err)
	}
	for !fetched.Done() {
		var records client.Records
		if err := fetched.Decode(&records, 1); err != nil {
			r.Fatal(err)
		}
		for _, record := range records.Records {
			if record.Offset != reader.next {
				r.Fatalf("partition %d: got offset %d, want %d", reader.partition, record.Offset, reader.next)
			}
			reader.next++
		}
	}
	reader.told = fetched.HighWatermark
	reader.held = append(reader.held, fetched)
}

func TestQuietPartitionsCostAFetchNothing(t *testing.T) {
	t.Parallel()
	const records = 20
	each := map[int32]int64{}
	for _, partitions := range []int32{4, 128} {
		w := new(tap)
		writes := connect(t, nil)
		r := newReaders(t, writes, w.connect(t, nil), newTopic(t, writes, partitions, nil), partitions, client.FetcherConfig{})
		r.addAll()
		await.True(t, "the session is open", func() bool { return w.last.Load().SessionEpoch > 1 })
		bytes, fetches := w.bytes.Load(), w.fetches.Load()
		for range records {
			r.write(10, 0)
			r.catchUp()
		}
		each[partitions] = (w.bytes.Load() - bytes) / (w.fetches.Load() - fetches)
		if each[partitions] > 400 {
			t.Errorf("a fetch from %d partitions takes %d bytes", partitions, each[partitions])
		}

		// The responses do not mention the last partition, and still prove that it has no records.
		now := time.Now()
		await.True(t, "a quiet partition is seen", func() bool {
			end, at, _ := r.fetcher.Seen(client.Partition{Topic: r.topic, Partition: partitions - 1})
			return end == 0 && at.After(now)
		})
	}
	t.Log("bytes for each fetch, by the number of partitions:", each)
}

func TestCursorsShareALookup(t *testing.T) {
	t.Parallel()
	const partitions = 32
	w := new(tap)
	writes := connect(t, nil)
	r := newReaders(t, writes, w.connect(t, nil), newTopic(t, writes, partitions, nil), partitions, client.FetcherConfig{MaxWait: time.Millisecond})
	newReaders(t, writes, writes, r.topic, partitions, client.FetcherConfig{}).addAll() // Kafka refuses new partitions for a moment
	start := time.Now()
	for p := range int32(partitions) {
		r.add(p, 0)
		r.catchUp()
	}
	if got, most := w.lookups.Load(), 2+int64(time.Since(start).Seconds()); got > most {
		t.Errorf("%d requests for metadata, want at most %d", got, most)
	}
}

func TestFetchersOfAClientDoNotWaitForEachOther(t *testing.T) {
	t.Parallel()
	stuck := &tap{fault: func(req *kmsg.FetchRequest) bool {
		if req.IsolationLevel == 1 {
			req.MaxWaitMillis = int32(2 * await.Timeout.Milliseconds())
		}
		return false
	}}
	c := stuck.connect(t, nil)
	quiet := newReaders(t, c, c, newTopic(t, c, 1, nil), 1, client.FetcherConfig{ReadCommitted: true, MaxWait: time.Hour})
	quiet.add(0, 0)
	await.True(t, "a fetch waits", func() bool { return stuck.fetches.Load() > 0 })
	busy := newReaders(t, c, c, newTopic(t, c, 1, nil), 1, client.FetcherConfig{})
	busy.write(10, 0)
	busy.addAll()
	if _, _, answered := quiet.fetcher.Seen(client.Partition{Topic: quiet.topic}); answered {
		t.Error("the first fetch has ended")
	}
}

func TestFullBufferIsNotPolledFor(t *testing.T) {
	t.Parallel()
	w := new(tap)
	writes := connect(t, nil)
	const maxWait = 30
	cfg := client.FetcherConfig{BufferBytes: 1, MaxWait: maxWait * time.Millisecond}
	r := newReaders(t, writes, w.connect(t, nil), newTopic(t, writes, 2, nil), 2, cfg)
	r.write(10, 0)
	holder := r.open[r.add(0, 0)]
	holder.holds = true
	r.add(1, 0)
	await.True(t, "the buffer is full, and the fetches wait as long as they may", func() bool {
		r.catchUp()
		return holder.next == 1 && w.last.Load().MaxWaitMillis == maxWait
	})
	r.write(10, 0, 1)
	r.catchUp()
	paused := time.Now()
	r.write(10, 1)
	r.catchUp()
	if _, at, _ := r.fetcher.Seen(client.Partition{Topic: r.topic}); holder.next != 1 || at.After(paused) {
		t.Errorf("the reader with the full buffer is at offset %d, and its partition was seen %v after the pause", holder.next, at.Sub(paused))
	}
	holder.holds = false
	r.catchUp()
}

func TestCloseFreesTheSession(t *testing.T) {
	t.Parallel()
	var id atomic.Int32
	w := &tap{fault: func(req *kmsg.FetchRequest) bool { id.CompareAndSwap(0, req.SessionID); return false }}
	writes := connect(t, nil)
	r := newReaders(t, writes, w.connect(t, nil), newTopic(t, writes, 2, nil), 2, client.FetcherConfig{})
	topics, err := writes.Topics(t.Context(), r.topic)
	if err != nil {
		t.Fatal(err)
	}
	probe := func() error {
		req := kmsg.NewPtrFetchRequest()
		req.SessionID = id.Load()
		req.SessionEpoch = 1 << 30
		resp, err := req.RequestWith(t.Context(), writes.Broker(topics[r.topic].Partitions[0].Leader))
		if err != nil {
			t.Fatal(err)
		}
		return kerr.ErrorForCode(resp.ErrorCode)
	}
	if p := topics[r.topic].Partitions; p[0].Leader != p[1].Leader {
		t.Skip("a broker that leads one partition gets no session")
	}
	// A slow machine can miss the time that Close has.
	await.True(t, "the session is gone", func() bool {
		id.Store(0)
		r.fetcher = w.connect(t, nil).NewFetcher(client.FetcherConfig{})
		r.open = map[*client.Cursor]*reader{}
		r.addAll()
		await.True(t, "the session is open", func() bool { return id.Load() != 0 })
		if err := probe(); err != kerr.InvalidFetchSessionEpoch {
			t.Fatalf("a request with a wrong epoch got %v", err)
		}
		r.fetcher.Close()
		return probe() == kerr.FetchSessionIDNotFound
	})
}

// lockedText is a log that a test can read.
type lockedText struct {
	sync.Mutex
	text strings.Builder
}

func (l *lockedText) Write(b []byte) (int, error) {
	l.Lock()
	defer l.Unlock()
	return l.text.Write(b)
}

// stir opens, closes, moves and pauses cursors at random, and writes batches of which some are larger than a fetch asks for.
func stir(r *readers, random *rand.Rand, steps int) {
	var cursors []*client.Cursor
	for range steps {
		p := random.Int32N(int32(len(r.ends)))
		i := random.IntN(max(1, len(cursors)))
		from := []int64{0, r.ends[p], r.ends[p]}[random.IntN(3)]
		switch action := random.IntN(10); {
		case action < 2 || len(cursors) == 0:
			cursors = append(cursors, r.add(p, from))
		case action < 3:
			cursors[i].Close()
			delete(r.open, cursors[i])
			cursors = append(cursors[:i], cursors[i+1:]...)
		case action < 5:
			old := r.open[cursors[i]]
			delete(r.open, cursors[i])
			from = max(0, old.next-random.Int64N(2))
			cursors[i] = cursors[i].Reopen(from, 0)
			r.open[cursors[i]] = &reader{partition: old.partition, next: from, told: -1}
		case action < 6:
			r.open[cursors[i]].holds = !r.open[cursors[i]].holds
		default:
			r.write([]int{10, 3000}[random.IntN(2)], p, random.Int32N(int32(len(r.ends))))
		}
		if random.IntN(3) == 0 {
			r.catchUp()
		}
	}
	for _, reader := range r.open {
		reader.holds = false
	}
	r.catchUp()
}

var tightFetcher = client.FetcherConfig{BufferBytes: 1, PartitionBytes: 1000, MaxWait: 5 * time.Millisecond}

func TestSessionsSurviveFaults(t *testing.T) {
	t.Parallel()
	address(t)
	for name, fault := range map[string]func(*kmsg.FetchRequest) bool{
		"none":          nil,
		"evicted":       func(req *kmsg.FetchRequest) bool { req.SessionID ^= 1 << 20; return false },
		"wrong epoch":   func(req *kmsg.FetchRequest) bool { req.SessionEpoch++; return false },
		"lost response": func(*kmsg.FetchRequest) bool { return true },
	} {
		t.Run(name, func(t *testing.T) {
			var faults atomic.Int64
			w := new(tap)
			writes := connect(t, nil)
			w.fault = func(req *kmsg.FetchRequest) bool {
				return fault != nil && req.SessionEpoch == 9 && faults.Add(1) > 0 && fault(req)
			}
			r := newReaders(t, writes, w.connect(t, nil), newTopic(t, writes, 8, nil), 8, tightFetcher)
			r.addAll()
			await.True(t, "the session is open", func() bool { return w.last.Load().SessionEpoch > 1 })
			stir(r, rand.New(rand.NewPCG(1, 2)), 100)
			if (fault != nil && faults.Load() == 0) || w.full.Load() > w.fetches.Load()/4 {
				t.Errorf("%d of %d fetches have listed all partitions, after %d faults", w.full.Load(), w.fetches.Load(), faults.Load())
			}
		})
	}
}

func TestFetcherWorksWithoutSessions(t *testing.T) {
	t.Parallel()
	b := brokertest.Start(t, brokertest.InMemoryDisk(), brokertest.Set("max.incremental.fetch.session.cache.slots", "1"))
	log := new(lockedText)
	c, err := client.New(client.Config{Bootstrap: []string{b.Addr()}, Logger: zerolog.New(log).Level(zerolog.WarnLevel)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	for range 2 { // the first one takes the only session
		r := newReaders(t, c, c, newTopic(t, c, 8, nil), 8, tightFetcher)
		r.addAll()
		stir(r, rand.New(rand.NewPCG(3, 4)), 60)
	}
	brokers, err := c.Brokers(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	log.Lock()
	defer log.Unlock()
	if n := strings.Count(log.text.String(), "refused a fetch session"); n < 1 || n > len(brokers) {
		t.Errorf("the refusal was logged %d times:\n%s", n, &log.text)
	}
}

func TestSessionsFollowLeaders(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	cluster := brokertest.StartCluster(t, 3, brokertest.InMemoryDisk())
	c, err := client.New(client.Config{Bootstrap: cluster.Addrs()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	if err := c.CreateTopics(t.Context(), client.NewTopic{Name: "moving", Partitions: 9, Replication: 3}); err != nil {
		t.Fatal(err)
	}
	r := newReaders(t, c, c, "moving", 9, tightFetcher)
	random := rand.New(rand.NewPCG(5, 6))
	r.addAll()
	for node := range 2 {
		cluster.Node(node).Stop()
		stir(r, random, 30)
		cluster.Restart(node)
		stir(r, random, 30)
	}
}

func TestSessionContinuesInARecreatedTopic(t *testing.T) {
	t.Parallel()
	c := connect(t, nil)
	other := newReaders(t, c, c, newTopic(t, c, 2, nil), 2, client.FetcherConfig{MaxWait: 10 * time.Millisecond})
	other.addAll()
	name := newTopic(t, c, 2, nil)
	inbox := client.NewInbox()
	for p := range int32(2) {
		other.fetcher.Open(client.Partition{Topic: name, Partition: p}, 0, client.ResetFail, inbox)
	}
	<-inbox.Ready()
	if err := c.DeleteTopics(t.Context(), name); err != nil {
		t.Fatal(err)
	}
	await.True(t, "the topic is created again", func() bool {
		return c.CreateTopics(t.Context(), client.NewTopic{Name: name, Partitions: 2, Replication: -1}) == nil
	})
	produceN(t, connect(t, nil), name, 2)
	ends := map[int32]int64{}
	await.True(t, "both partitions of the new topic are read", func() bool {
		for _, fetched := range inbox.Take(nil) {
			ends[fetched.Partition.Partition] = fetched.End()
			if fetched.Err != nil {
				t.Fatal(fetched.Err)
			}
		}
		return fmt.Sprint(ends) == "map[0:1 1:1]"
	})
	other.write(10, 0, 1)
	other.catchUp()
}
