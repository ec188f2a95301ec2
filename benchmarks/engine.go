package main

import (
	"fmt"
	"time"

	"github.com/leatlog/leat/benchmarks/inmemory"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// engine runs a topology over records in memory. It measures operators, serdes and write-back caches
// without a network.
type engine struct {
	run    *inmemory.Run
	chunks [][]plan.Record
	next   int
}

const (
	chunkRecords = 1000 // like the records of one fetched batch
	chunks       = 100  // chunks per commit
)

func newEngine(top *topology.Topology) (*engine, error) {
	run, err := inmemory.NewRun(top, 64<<20, nil)
	if err != nil {
		return nil, err
	}
	e := &engine{run: run}
	for chunk := range chunks {
		records := make([]plan.Record, chunkRecords)
		for i := range records {
			records[i] = request(chunk*chunkRecords + i)
		}
		e.chunks = append(e.chunks, records)
	}
	return e, nil
}

// step processes one chunk. It commits after the last one and starts again.
func (e *engine) step() error {
	if err := e.run.Feed("requests", e.chunks[e.next]); err != nil {
		return err
	}
	e.next = (e.next + 1) % chunks
	if e.next == 0 {
		return e.run.Commit()
	}
	return e.run.Step()
}

// stateless filters and maps strings.
func stateless() (*engine, error) {
	in := topology.NewTopic("requests", serde.String, serde.String)
	out := topology.NewTopic("paths", serde.String, serde.String)
	top := topology.New()
	gets := top.From(in).Filter(func(v string) bool { return v[0] == 'G' })
	gets.MapValues(func(v string) string { return v[4:] }).To(out)
	return newEngine(top)
}

// counting counts by key. All keys fit into the cache.
func counting() (*engine, error) {
	in := topology.NewTopic("requests", serde.String, serde.String)
	out := topology.NewTopic("counts", serde.String, serde.Int64)
	top := topology.New()
	top.From(in).GroupByKey().Count("by-user").To(out)
	return newEngine(top)
}

// windowed counts by key in windows of 10 seconds, of which one is open.
func windowed() (*engine, error) {
	in := topology.NewTopic("requests", serde.String, serde.String)
	out := topology.NewTopic("counts", serde.Windowed(serde.String, 10*time.Second), serde.Int64)
	top := topology.New()
	windows := top.From(in).GroupByKey().Window(topology.Tumbling(10 * time.Second).Grace(time.Second))
	windows.Count("by-user-window").To(out)
	return newEngine(top)
}

func request(i int) plan.Record {
	return plan.Record{
		Key: fmt.Appendf(nil, "user-%04d", i*7919%1000), Value: []byte("GET /index.html"),
		Timestamp: 1_700_000_000_000 + int64(i%1000),
	}
}
