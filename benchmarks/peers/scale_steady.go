package peers

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"encoding/json"
	"fmt"
	mathrand "math/rand/v2"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/stream"
)

// steadyJob is a job with two sub-topologies that gets single events at a fixed rate.
type steadyJob struct {
	*job
	generator
	users   [][]byte             // a key for each partition
	windows map[pageWindow]*page // used only by windowsJob
}

type pageWindow struct {
	page   string
	minute int64
}

// page tracks the events in one window that no result has counted yet.
type page struct {
	counted uint64
	waiting []int64
}

func scaleWindows(ctx context.Context, t *trial) error {
	return t.runSteady(ctx, windowsJob, !t.onlyCounts)
}
func scaleJoin(ctx context.Context, t *trial) error {
	return t.runSteady(ctx, pricesJob, !t.onlyCounts)
}
func scaleOrdered(ctx context.Context, t *trial) error {
	return t.runSteady(ctx, windowsJob+wholeVariant, !t.onlyCounts)
}
func scaleStandbys(ctx context.Context, t *trial) error {
	return t.runSteady(ctx, standbysJob+" 1", false)
}

// runSteady counts what a job costs when it has little to do, and then measures its latency with 1,000 records per second.
func (t *trial) runSteady(ctx context.Context, name string, latency bool) (err error) {
	j := &steadyJob{generator: generator{random: mathrand.New(mathrand.NewPCG(1, 1))}, windows: map[pageWindow]*page{}}
	j.job, err = t.newScaleJob(ctx, name)
	if err != nil {
		return err
	}
	j.users = keyForEachPartition(t.point.Partitions)
	if err := j.startBalanced(ctx, 2); err != nil {
		return err
	}
	if _, err := j.send(ctx, len(j.users), time.Millisecond); err != nil { // warm up every task with one record
		return err
	}
	err = j.countQuiet(ctx, func(records int) error { _, err := j.send(ctx, records, slowInterval); return err })
	if err != nil || !latency {
		return err
	}
	return t.warmAndRecord(ctx, j.engine, func(ctx context.Context, d time.Duration) (sample, error) {
		return j.costed(ctx, func() (sample, error) { return j.send(ctx, int(d.Milliseconds())+1, time.Millisecond) })
	})
}

func keyForEachPartition(partitions int) [][]byte {
	keys := make([][]byte, partitions)
	for user, missing := int32(0), partitions; missing > 0; user++ {
		key := appendKey(nil, user)
		if p := client.PartitionOf(key, int32(partitions)); keys[p] == nil {
			keys[p] = key
			missing--
		}
	}
	return keys
}

// send writes events to one partition after the other, and returns the latency of their results. With every tenth event, the join also
// gets a new price.
func (j *steadyJob) send(ctx context.Context, events int, interval time.Duration) (sample, error) {
	var requests [][]byte
	first := j.events
	start := time.Now()
	builder := record.NewBuilder(record.CodecNone)
	for i := range int64(events) {
		now := start.Add(time.Duration(i) * interval).UnixMilli()
		p := int(j.events) % len(j.users)
		batch := func(key, value []byte) []byte {
			builder.Reset()
			builder.Append(now, key, value, nil)
			return builder.Build(nil)
		}
		e := j.event(j.users[p])
		request := produceRequest(j.in[0].name, p, batch(j.users[p], toJSON(e)))
		key := []byte(e.Page)
		if j.name != pricesJob {
			w := pageWindow{e.Page, minute(now)}
			if j.windows[w] == nil {
				j.windows[w] = new(page)
			}
			j.windows[w].waiting = append(j.windows[w].waiting, i)
		} else if e.ID%10 == 0 {
			price := batch(key, binary.BigEndian.AppendUint64(nil, uint64(e.Amount)))
			request.Topics = append(request.Topics, produceRequest(j.in[1].name, int(client.PartitionOf(key, int32(len(j.users)))), price).Topics...)
		}
		requests = append(requests, encode(request))
	}
	if j.name != pricesJob {
		return j.latencies(ctx, requests, interval, j.matchCount)
	}
	return j.latencies(ctx, requests, interval, func(r *record.Record) ([]int64, bool) {
		var s summary
		err := json.Unmarshal(r.Value, &s)
		return []int64{s.ID - first}, err == nil && s.Page == string(r.Key)
	})
}

// matchCount is the [matcher] for windowsJob. A count that grew by n accounts for the n oldest pending events.
func (j *steadyJob) matchCount(r *record.Record) ([]int64, bool) {
	key, start := cutTime(r.Key)
	p := j.windows[pageWindow{string(key), minute(start)}]
	if p == nil || len(r.Value) != 8 {
		return nil, false
	}
	n := binary.BigEndian.Uint64(r.Value) - p.counted
	if n > uint64(len(p.waiting)) {
		return nil, false
	}
	answered := p.waiting[:n]
	p.counted += n
	p.waiting = p.waiting[n:]
	return answered, true
}

// scaleEntities counts what an event-sourced app and its clients cost when they have little to do. There is a client for each process.
func scaleEntities(ctx context.Context, t *trial) error {
	s, err := t.startScaleAccounts(ctx)
	if err != nil {
		return err
	}
	clients := []leatAccounts{s}
	for len(clients) < t.point.Processes {
		clients = append(clients, s.withNewClient())
	}
	send := func(commands int, interval time.Duration) error {
		ctx, cancel := context.WithTimeout(ctx, time.Duration(commands)*interval+t.patience)
		defer cancel()
		return parallel(ctx, commands, func(ctx context.Context, i int) error {
			time.Sleep(time.Duration(i) * interval)
			_, err := clients[i%len(clients)].deposit(ctx, fmt.Sprint("account-", i), rand.Text(), deposit{1})
			return err
		})
	}
	if err := send(t.point.Partitions, time.Millisecond); err != nil {
		return err
	}
	return s.countQuiet(ctx, func(commands int) error { return send(commands, slowInterval) })
}

func (t *trial) startScaleAccounts(ctx context.Context) (s leatAccounts, err error) {
	b, err := t.startCluster(ctx)
	if err == nil {
		s, err = t.newAccounts(ctx, b, int32(t.point.Partitions), int32(t.point.Partitions))
	}
	if err != nil {
		return s, err
	}
	if err := s.proxyQueryPorts(t.point.Processes); err != nil {
		return s, err
	}
	return s, s.startBalanced(ctx, 1)
}

// proxyQueryPorts routes the app's query ports through the delaying proxy. Otherwise direct replies would skip the
// network delay.
func (j *job) proxyQueryPorts(processes int) error {
	addresses, err := freeAddresses(processes)
	if err != nil {
		return err
	}
	j.queryPorts = map[int]stream.QueryPort{}
	for i, listen := range addresses {
		advertise, err := j.broker.network.proxy(listen, false)
		if err != nil {
			return err
		}
		j.queryPorts[i] = stream.QueryPort{Listen: listen, Advertise: advertise}
	}
	return nil
}
