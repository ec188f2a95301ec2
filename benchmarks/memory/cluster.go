package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"time"

	"github.com/leatlog/leat/broker"
	"github.com/leatlog/leat/internal/app/plan"
	"github.com/leatlog/leat/internal/kafka/client"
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
	if c.dir, err = os.MkdirTemp("", "leat-memory-"); err != nil {
		return nil, err
	}
	ctx, config := context.Background(), broker.Config{DataDir: filepath.Join(c.dir, "broker"), Listen: "127.0.0.1:0"}
	config.Groups.InitialRebalanceDelay = new(time.Duration(0))
	if c.broker, err = broker.Start(ctx, config); err != nil {
		return nil, errors.Join(err, os.RemoveAll(c.dir))
	}
	if c.admin, err = client.New(client.Config{Bootstrap: []string{c.broker.Addr()}}); err != nil {
		return nil, errors.Join(err, c.broker.Close(), os.RemoveAll(c.dir))
	}
	for _, name := range []string{input.Name, rows.Name, output.Name} {
		topic := client.NewTopic{Name: name, Partitions: partitions, Replication: 1, Config: map[string]string{"retention.ms": "-1"}}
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

// ends returns the end offsets of topics.
func (c *cluster) ends(topics ...string) (map[client.Partition]int64, error) {
	var partitions []client.Partition
	for _, topic := range topics {
		for p := range c.partitions {
			partitions = append(partitions, client.Partition{Topic: topic, Partition: p})
		}
	}
	return c.admin.ListOffsets(context.Background(), partitions, client.LatestOffset, false)
}

// consumed reports whether the app has committed all of its input.
func (c *cluster) consumed() (bool, error) {
	ends, err := c.ends(input.Name, rows.Name)
	if err != nil {
		return false, err
	}
	committed, err := c.admin.CommittedSoFar(context.Background(), appID, slices.Collect(maps.Keys(ends)))
	for p, end := range ends {
		if committed[p].Offset < end {
			return false, err
		}
	}
	return true, err
}

// checkOutput returns an error unless the output has this number of committed records.
func (c *cluster) checkOutput(want int) error {
	ends, err := c.ends(output.Name)
	count := 0
	for p, end := range ends {
		if err == nil {
			err = c.admin.ReadRange(context.Background(), p, 0, end, true, func(*plan.Record) error {
				count++
				return nil
			})
		}
	}
	if err == nil && count != want {
		return fmt.Errorf("the app has %d results, want %d", count, want)
	}
	return err
}
