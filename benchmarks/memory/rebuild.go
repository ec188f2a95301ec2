package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

const (
	// The names of the app's two versions. The first processes the input as a backlog, and the second rebuilds its table.
	backlogRun, rebuildRun = "backlog", "rebuild"

	rebuildOrders = 1_000_000
	// rebuildBudget is too small for the table, so the app will use all of it. rebuildLimit adds a tenth, because the
	// garbage collector's limit is soft.
	rebuildBudget = 96 << 20
	rebuildLimit  = rebuildBudget + rebuildBudget/10
	// slowestRebuild is the lowest acceptable speed of a rebuild, relative to the backlog.
	slowestRebuild = 0.8
)

type order struct {
	ID       string      `json:"id"`
	Customer string      `json:"customer"`
	Country  string      `json:"country"`
	PlacedAt time.Time   `json:"placed_at"`
	Items    []orderItem `json:"items"`
}

type orderItem struct {
	Product  string `json:"product"`
	Quantity int    `json:"quantity"`
	Cents    int    `json:"cents"`
}

type customerSummary struct {
	Orders    int       `json:"orders"`
	Cents     int       `json:"cents"`
	Country   string    `json:"country"`
	LastOrder string    `json:"last_order"`
	LastSeen  time.Time `json:"last_seen"`
}

var orders = topology.NewTopic(input.Name, serde.String, serde.JSON[order]())

// summarize aggregates the orders by customer, and counts the orders that it has added. The table has no output, because
// a rebuild wouldn't write one and would therefore have less work than the backlog.
func summarize(run string, added *atomic.Int64) *topology.Topology {
	version := 1
	if run == rebuildRun {
		version = 2
	}
	add := func(s customerSummary, o order) customerSummary {
		added.Add(1)
		for _, item := range o.Items {
			s.Cents += item.Quantity * item.Cents
		}
		return customerSummary{Orders: s.Orders + 1, Cents: s.Cents, Country: o.Country, LastOrder: o.ID, LastSeen: o.PlacedAt}
	}
	t := topology.New()
	t.From(orders).GroupBy("by-customer", func(o order) string { return o.Customer }).Aggregate("summaries", add, topology.Version(version))
	return t
}

// checkRebuild compares a rebuild with a backlog of the same records.
func checkRebuild(scale float64) (err error) {
	c, err := startCluster(4)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.close()) }()
	records := max(1, int(rebuildOrders*scale))
	if err := writeOrders(c.broker.Addr(), records); err != nil {
		return err
	}
	fmt.Printf("%-14s%10s%9s%11s%12s%11s\n", "", "records", "time", "records/s", "CPU/record", "memory")
	before, err := measureVersion(c, backlogRun, records)
	if err != nil {
		return err
	}
	rebuilt, err := measureVersion(c, rebuildRun, records)
	if err != nil {
		return err
	}
	speed := before.took.Seconds() / rebuilt.took.Seconds()
	fmt.Printf("the rebuild ran at %.0f %% of the backlog's speed, or at %.0f %% by CPU time; the budget was %d MiB\n",
		100*speed, 100*before.cpu.Seconds()/rebuilt.cpu.Seconds(), rebuildBudget>>20)
	if rebuilt.memory > rebuildLimit {
		return fmt.Errorf("the rebuild's %d MiB of memory exceed the limit of %d MiB", rebuilt.memory>>20, rebuildLimit>>20)
	}
	if speed < slowestRebuild {
		return fmt.Errorf("the rebuild must reach %.0f %% of the backlog's speed: if the machine was busy, repeat the run", 100*slowestRebuild)
	}
	return nil
}

// measureVersion runs one version to the end of the input, and prints what it has needed. It measures the whole process,
// so a rebuild's figures include the cutover.
func measureVersion(c *cluster, run string, records int) (u usage, err error) {
	app, err := c.app(run)
	if err != nil {
		return u, err
	}
	var added, log bytes.Buffer
	app.Stdout = &added
	app.Stderr = &log
	begin := time.Now()
	if err := app.Start(); err != nil {
		return u, err
	}
	stop := watchMemory(app.Process.Pid)
	err = app.Wait()
	u.took = time.Since(begin)
	u.memory = stop()
	switch {
	case err != nil:
		return u, fmt.Errorf("%s: %w; the app's log:\n%s", run, err, &log)
	case added.String() != strconv.Itoa(records):
		return u, fmt.Errorf("%s: the app has added %s orders, want %d; its log:\n%s", run, &added, records, &log)
	case u.memory == 0:
		return u, errors.New("the app's memory is unknown: run this measurement on Linux")
	}
	u.cpu = app.ProcessState.UserTime() + app.ProcessState.SystemTime()
	n := float64(records)
	fmt.Printf("%-14s%10d%7.1f s%11.0f%9.1f µs%7d MiB\n", run, records, u.took.Seconds(), n/u.took.Seconds(), u.cpu.Seconds()*1e6/n, u.memory>>20)
	return u, nil
}

// writeOrders writes orders of about 230 bytes. There are half as many customers as orders.
func writeOrders(address string, records int) error {
	w, err := stream.NewWriter(stream.Config{Bootstrap: []string{address}}, orders)
	if err != nil {
		return err
	}
	defer w.Close()
	random := rand.New(rand.NewPCG(1, 1))
	countries := []string{"BR", "DE", "IN", "JP", "US"}
	for written := 0; written < records; written += feedBatch {
		batch := make([]*topology.Record[string, order], min(feedBatch, records-written))
		for i := range batch {
			o := order{
				ID:       strconv.FormatUint(random.Uint64(), 16),
				Customer: "customer-" + strconv.Itoa(random.IntN(1+records/2)),
				Country:  countries[random.IntN(len(countries))],
				PlacedAt: time.UnixMilli(start + int64(written+i)).UTC(),
			}
			for range 1 + random.IntN(3) {
				product := "product-" + strconv.Itoa(random.IntN(50_000))
				o.Items = append(o.Items, orderItem{Product: product, Quantity: 1 + random.IntN(4), Cents: random.IntN(10_000)})
			}
			batch[i] = &topology.Record[string, order]{Key: o.ID, Value: o, Time: o.PlacedAt}
		}
		if err := w.WriteRecords(context.Background(), batch...); err != nil {
			return err
		}
	}
	return nil
}
