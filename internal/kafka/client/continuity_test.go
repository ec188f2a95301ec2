package client_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// watchful returns a client that passes the arguments of Continuity.Broken to a channel.
func watchful(t *testing.T, addresses ...string) (*client.Client, chan string) {
	broken := make(chan string, 1)
	c, err := client.New(client.Config{Bootstrap: addresses, Continuity: &client.Continuity{
		Group: "g", Broken: func(p client.Partition, seen, end int64) { broken <- fmt.Sprint(p.Partition, seen, end) },
	}})
	must(t, err)
	t.Cleanup(c.Close)
	return c, broken
}

func writeOne(t *testing.T, c *client.Client, p client.Partition) error {
	producer, err := c.NewProducer(t.Context(), client.ProducerConfig{})
	if err != nil {
		return err
	}
	defer producer.Close()
	to, err := producer.Topic(t.Context(), p.Topic)
	if err != nil {
		return err
	}
	return errors.Join(to.Append(p.Partition, 1, nil, []byte("x"), nil), producer.Flush(t.Context()))
}

func TestClientNoticesARestoredBroker(t *testing.T) {
	t.Parallel()
	dir, backup := t.TempDir(), t.TempDir()
	b := brokertest.Start(t, brokertest.Dir(dir))
	writer, writerBroken := watchful(t, b.Addr())
	reader, readerBroken := watchful(t, b.Addr())
	early, _ := watchful(t, b.Addr())
	p := client.Partition{Topic: newTopic(t, writer, 1, nil)}
	readAll := func(c *client.Client) error {
		_, err := c.ReadToEnd(t.Context(), p, 0, func(*record.Record) error { return nil })
		return err
	}
	must(t, writeOne(t, writer, p))
	must(t, readAll(early))
	b.Stop()
	must(t, os.CopyFS(backup, os.DirFS(dir)))
	b.Restart()
	must(t, writeOne(t, writer, p)) // a restart is no loss
	must(t, readAll(reader))

	b.Stop()
	must(t, errors.Join(os.RemoveAll(dir), os.CopyFS(dir, os.DirFS(backup))))
	b.Restart()
	if err := writeOne(t, writer, p); !errors.Is(err, client.ErrClosed) || <-writerBroken != "0 2 1" {
		t.Errorf("the writer has got %v", err)
	}
	if err := readAll(reader); !errors.Is(err, client.ErrClosed) || <-readerBroken != "0 2 1" {
		t.Errorf("the reader has got %v", err)
	}
	if end, err := early.ListOffset(t.Context(), p, client.LatestOffset); end != 1 || err != nil {
		t.Errorf("the client that has seen nothing later gets the end %d and the error %v", end, err)
	}
}

// Each broker has the only replica of a partition. Whichever has the sentinel stays away at some point.
func TestOfflinePartitionDoesNotBlockNewConnections(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	cluster := brokertest.StartCluster(t, 3, brokertest.InMemoryDisk())
	c, _ := watchful(t, cluster.Addrs()...)
	c.Outlast()
	must(t, c.CreateTopics(t.Context(), client.NewTopic{Name: "single", Partitions: 3, Replication: 1}))
	for i := range int32(3) {
		must(t, writeOne(t, c, client.Partition{Topic: "single", Partition: i}))
	}
	for i := range cluster.Size() {
		cluster.Node(i).Stop()
		var online []client.Partition
		await.True(t, "a partition has no leader", func() bool {
			topics, err := c.Topics(t.Context(), "single")
			online = nil
			if err != nil || topics["single"] == nil {
				return false
			}
			for n, p := range topics["single"].Partitions {
				if p.Leader >= 0 {
					online = append(online, client.Partition{Topic: "single", Partition: int32(n)})
				}
			}
			return len(online) == 2
		})
		for _, p := range online {
			read(t, c, p, 0, 1, client.FetcherConfig{}) // a fetcher has its own connections
		}
		cluster.Restart(i)
	}
}

func TestFingerprintOfACommittedRecord(t *testing.T) {
	t.Parallel()
	c := connect(t, nil)
	p := client.Partition{Topic: newTopic(t, c, 1, nil)}
	producer, err := c.NewProducer(t.Context(), client.ProducerConfig{TransactionalID: uniqueName("writer"), TransactionTimeout: time.Minute})
	must(t, err)
	defer producer.Close()
	to, err := producer.Topic(t.Context(), p.Topic)
	must(t, err)
	for _, commit := range []bool{false, true} {
		must(t, errors.Join(to.Append(0, 1, nil, []byte("x"), nil), producer.Flush(t.Context())))
		offset := to.NextOffset(0) - 1
		found := make(chan uint64)
		go func() {
			fingerprint, err := c.CommittedFingerprintAt(t.Context(), p, offset)
			if err != nil {
				t.Error(err)
			}
			found <- fingerprint
		}()
		open, err := c.FingerprintAt(t.Context(), p, offset)
		must(t, errors.Join(err, producer.EndTransaction(t.Context(), commit)))
		got := <-found
		wrongAfterCommit := commit && got != open
		wrongAfterAbort := !commit && got != 0
		if open == 0 || wrongAfterCommit || wrongAfterAbort {
			t.Errorf("commit %t: the fingerprint is %d, and was %d during the transaction", commit, got, open)
		}
	}
}

// A restore closes the client while its producers are still looking for the lost brokers.
func TestClosingTheClientEndsAFlush(t *testing.T) {
	t.Parallel()
	b := brokertest.Start(t, brokertest.InMemoryDisk())
	var isRetrying atomic.Bool
	logger := zerolog.New(io.Discard).Hook(zerolog.HookFunc(func(_ *zerolog.Event, _ zerolog.Level, message string) {
		if strings.HasPrefix(message, "produce: request failed") {
			isRetrying.Store(true)
		}
	}))
	c, err := client.New(client.Config{Bootstrap: []string{b.Addr()}, Logger: logger})
	must(t, err)
	defer c.Close()
	producer, err := c.NewProducer(t.Context(), client.ProducerConfig{})
	must(t, err)
	defer producer.Close()
	to, err := producer.Topic(t.Context(), newTopic(t, c, 1, nil))
	must(t, err)

	b.Kill()
	must(t, to.Append(0, 1, nil, []byte("x"), nil))
	ctx, cancel := context.WithTimeout(t.Context(), await.Timeout)
	defer cancel()
	flushed := make(chan error, 1)
	go func() { flushed <- producer.Flush(ctx) }()
	await.True(t, "the producer retries", isRetrying.Load)
	c.Close()
	if err := <-flushed; !errors.Is(err, client.ErrClosed) {
		t.Errorf("the flush has ended with %v", err)
	}
}
