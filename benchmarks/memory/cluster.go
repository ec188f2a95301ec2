package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"

	"github.com/leatlog/leat/broker"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
)

// cluster is a broker in this process, with the three topics of the cases and loads.
type cluster struct {
	dir        string
	broker     *broker.Broker
	admin      *client.Client
	partitions int32
}

func startCluster(partitions int32) (c *cluster, err error) {
	c = &cluster{partitions: partitions}
	c.dir, err = os.MkdirTemp("", "leat-memory-")
	if err != nil {
		return nil, err
	}
	ctx := context.Background()
	config := broker.Config{DataDir: filepath.Join(c.dir, "broker"), Listen: "127.0.0.1:0"}
	if err := config.Set("group.initial.rebalance.delay.ms", "0"); err != nil {
		return nil, errors.Join(err, os.RemoveAll(c.dir))
	}
	c.broker, err = broker.Start(ctx, config)
	if err != nil {
		return nil, errors.Join(err, os.RemoveAll(c.dir))
	}
	c.admin, err = client.New(client.Config{Bootstrap: []string{c.broker.Addr()}})
	if err != nil {
		return nil, errors.Join(err, c.broker.Close(), os.RemoveAll(c.dir))
	}
	for _, name := range []string{input.Name, rows.Name, output.Name} {
		topic := client.NewTopic{Name: name, Partitions: partitions, Replication: 1, Config: map[string]string{"retention.ms": "-1"}}
		topic.Config["segment.bytes"] = strconv.Itoa(1 << 30 / int(partitions)) // the broker frees only whole segments
		if err := c.admin.CreateTopics(ctx, topic); err != nil {
			return nil, errors.Join(err, c.close())
		}
	}
	return c, nil
}

func (c *cluster) close() error {
	c.admin.Close()
	return errors.Join(c.broker.Close(), os.RemoveAll(c.dir))
}

func (c *cluster) appDir() string { return filepath.Join(c.dir, "app") }

// app returns the command that runs a case or a load in another process.
func (c *cluster) app(name string) (*exec.Cmd, error) {
	self, err := os.Executable()
	return exec.Command(self, appFlag, name, c.broker.Addr(), c.appDir()), err
}

func (c *cluster) partitionsOf(topics ...string) (partitions []client.Partition) {
	for _, topic := range topics {
		for p := range c.partitions {
			partitions = append(partitions, client.Partition{Topic: topic, Partition: p})
		}
	}
	return partitions
}

// committed returns the offsets of the input that the app has committed, and their sum.
func (c *cluster) committed() (offsets map[client.Partition]int64, sum int, err error) {
	all, err := c.admin.CommittedSoFar(context.Background(), appID, c.partitionsOf(input.Name, rows.Name))
	offsets = map[client.Partition]int64{}
	for p, at := range all {
		if at.Offset > 0 {
			offsets[p] = at.Offset
			sum += int(at.Offset)
		}
	}
	return offsets, sum, err
}

// checkOutput returns an error unless the number of committed output records is in [least, most].
func (c *cluster) checkOutput(least, most int) error {
	ends, err := c.admin.ListOffsets(context.Background(), c.partitionsOf(output.Name), client.LatestOffset, false)
	count := 0
	for p, end := range ends {
		if err == nil {
			err = c.admin.ReadRange(context.Background(), p, 0, end, true, func(*plan.Record) error {
				count++
				return nil
			})
		}
	}
	if err == nil && (count < least || count > most) {
		return fmt.Errorf("the app has %d results, want %d to %d", count, least, most)
	}
	return err
}
