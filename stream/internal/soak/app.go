//go:build linux

package main

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"math"
	"net"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/rs/zerolog"

	"github.com/leatlog/leat/internal/app/plantopic"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

const (
	appID = "soak"
	// minute is the size of the windows. No record is later than lateness.
	minute   = time.Minute
	lateness = 24 * time.Hour
	// mostAhead is the limit for timestamps in the future.
	mostAhead = 2 * time.Hour
)

// runApp is the main function of an app process. The parent process creates the files "slow", "down" and "picky" in the
// shared directory to slow down and break functions. The app appends lost offsets to "lost".
func runApp(ctx context.Context, args []string) error {
	flags := flag.NewFlagSet("app", flag.ContinueOnError)
	broker := flags.String("broker", "", "address")
	shared := flags.String("shared", "", "common directory")
	state := flags.String("state", "", "directory of the stores")
	target := flags.String("target", "", "URL of the target of the sink")
	longer := flags.Bool("longer", false, "run the version of the topology that has more operators")
	drain := flags.Bool("drain", false, "finish the records that wait in the app, and end")
	if err := flags.Parse(args); err != nil {
		return err
	}
	p, err := orders(*shared, remoteTarget(*target), *longer)
	if err != nil {
		return err
	}
	operator, err := client.New(client.Config{Bootstrap: []string{*broker}})
	if err != nil {
		return err
	}
	defer operator.Close()
	app, err := stream.New(p, stream.Config{
		AppID: appID, Bootstrap: []string{*broker}, StateDir: *state, Workers: 2, Dialer: dialBadly, Drain: *drain,
		SessionTimeout: 6 * time.Second, TransactionTimeout: 6 * time.Second, CheckpointInterval: 2 * time.Second,
		Logger: zerolog.New(os.Stderr).Level(zerolog.InfoLevel).With().Timestamp().Logger(),
		OnError: func(err error) {
			allowSkips(ctx, operator, err)
			reportLost(filepath.Join(*shared, "lost"), err)
		},
	})
	if err != nil {
		return err
	}
	return app.Run(ctx)
}

// orders builds the topology, which adds up what customers buy. Records of the topics orders and returns are "ID
// AMOUNT". The longer version has the same results, but two more places in which records wait.
func orders(shared string, target remoteTarget, longer bool) (*topology.Plan, error) {
	t := topology.New(topology.OnError(topology.DeadLetter("dead")))
	ahead := topology.MaxAhead(mostAhead, topology.DeadLetter("dead"))
	both := t.From(texts("orders"), ahead).Merge(t.From(texts("returns"), ahead))
	valid := both.FilterRecord(func(r *textRecord) (bool, error) {
		_, _, err := parse(r.Value)
		return true, err
	}, topology.Named("valid"))
	paid := picky(shared).check(valid, "behind-source").FilterRecord(func(*textRecord) (bool, error) { return true, pay(shared) },
		topology.Named("paid"), topology.OnError(topology.Retry(topology.Unlimited, 50*time.Millisecond)))
	byCustomer := paid.Repartition("by-customer", topology.Partitions(customerPartitions))

	regions := t.From(texts("customers")).ToTable("regions")
	joined := byCustomer.LeftJoinTable(regions, func(order, region string, _ bool) string { return order + " " + region })
	if longer {
		joined = joined.Repartition("spread", topology.Partitions(1)).MapValuesAsync("enrich",
			func(_ context.Context, r *textRecord) (string, error) { return r.Value, nil })
	}
	joined.To(texts("joined"))

	add := func(sum int64, order string) int64 {
		_, amount, _ := parse(order)
		return sum + amount
	}
	customers := byCustomer.GroupByKey()
	totals := customers.AggregateRecord("totals", func(sum int64, r *textRecord) (int64, error) {
		return add(sum, r.Value), picky(shared).refusal("totals", r.Value)
	}, refused)
	totals.To(topology.NewTopic("totals", serde.String, serde.Int64))
	minutes := customers.Window(topology.Tumbling(minute).Grace(lateness)).Aggregate("minutes", add)
	minutes.To(topology.NewTopic("minutes", serde.Windowed(serde.String, minute), serde.Int64))

	ship(picky(shared), byCustomer, regions, target)
	t.From(texts("visits")).To(texts("copies")) // the only input without state, which a reset reads from its time
	return t.Build()
}

type (
	textStream = *topology.Stream[string, string]
	textRecord = topology.Record[string, string]
)

func texts(name string) topology.Topic[string, string] {
	return topology.NewTopic(name, serde.String, serde.String)
}

// parse reads an order.
func parse(order string) (id string, amount int64, err error) {
	if n, err := fmt.Sscanf(order, "%s %d", &id, &amount); n != 2 {
		return "", 0, fmt.Errorf("%q is no order: %w", order, err)
	}
	return id, amount, nil
}

// pay simulates a service that is sometimes slow or down.
func pay(shared string) error {
	if _, err := os.Stat(filepath.Join(shared, "slow")); err == nil {
		time.Sleep(10 * time.Millisecond)
	}
	if _, err := os.Stat(filepath.Join(shared, "down")); err == nil {
		return errors.New("the connection was refused")
	}
	return nil
}

// allowSkips does what an operator would do if the app waits at a damaged batch, but for the whole partition.
func allowSkips(ctx context.Context, c *client.Client, err error) {
	if damage, ok := errors.AsType[*client.UnreadableError](err); ok && strings.Contains(err.Error(), "leat app skip") {
		// After a failure, the app reports the batch again.
		_ = plantopic.WriteSkip(ctx, c, appID, plantopic.Skip{Topic: damage.Topic, Partition: damage.Partition, Last: math.MaxInt64}, time.Now())
	}
}

// lost is a range of offsets that the app skipped.
type lost struct {
	Partition   client.Partition
	First, Last int64
}

func reportLost(file string, err error) {
	var unreadable *client.UnreadableError
	if !errors.As(err, &unreadable) || strings.Contains(err.Error(), "leat app skip") { // the app still waits
		return
	}
	line, err := json.Marshal(lost{client.Partition{Topic: unreadable.Topic, Partition: unreadable.Partition}, unreadable.First, unreadable.Last})
	if err == nil {
		var f *os.File
		if f, err = os.OpenFile(file, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644); err == nil {
			_, err = f.Write(append(line, '\n'))
			err = errors.Join(err, f.Close())
		}
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "soak: a loss cannot be reported:", err)
	}
}

// damagedWord marks records that dialBadly damages.
const damagedWord = "o-damaged"

// dialBadly returns a connection that damages some records, as a bad disk would.
func dialBadly(ctx context.Context, network, address string) (net.Conn, error) {
	conn, err := new(net.Dialer).DialContext(ctx, network, address)
	if err != nil {
		return nil, err
	}
	return &damagingConn{Conn: conn}, nil
}

type damagingConn struct {
	net.Conn
	answer []byte // not read yet
}

// Read implements net.Conn. It reads whole responses, because a word can be split between two reads.
func (c *damagingConn) Read(b []byte) (int, error) {
	if len(c.answer) == 0 {
		var size [4]byte
		if _, err := io.ReadFull(c.Conn, size[:]); err != nil {
			return 0, err
		}
		c.answer = append(size[:], make([]byte, binary.BigEndian.Uint32(size[:]))...)
		if _, err := io.ReadFull(c.Conn, c.answer[4:]); err != nil {
			return 0, err
		}
		c.answer = bytes.ReplaceAll(c.answer, []byte(damagedWord), []byte(strings.ToUpper(damagedWord)))
	}
	n := copy(b, c.answer)
	c.answer = c.answer[n:]
	return n, nil
}
