package stream

import (
	"cmp"
	"context"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/pause"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/health/expect"
	"github.com/leatlog/leat/stream/internal/health/status"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/stream/report"
)

// This file supplies package expect with snapshots and records from the cluster.

const (
	// checkTimeout is the deadline for all the requests in one check.
	checkTimeout = 30 * time.Second
	// fewestSampled and mostSampled bound how many of a topic's active partitions are sampled.
	fewestSampled, mostSampled = 4, 16
	// sampleBytes limits how much JSON one sample reads.
	sampleBytes = 1 << 20
	// These limits apply when searching a topic's history for a missing field. The search reads the last lookBackRecords
	// records, up to lookBackBytes. It also reads the first oldestRecords records of each partition, because on a busy
	// topic, the recent records may all postdate a field's rename.
	lookBackRecords = 50_000
	lookBackBytes   = 16 << 20
	oldestRecords   = 100
)

// watchRecords reports unmet expectations and missing fields until ctx ends. The findings are about the whole app, so only the
// process with the first task looks for them.
func (a *App) watchRecords(ctx context.Context, p *process) {
	c := a.newRecordCheck(p)
	if len(c.judge.Topics()) == 0 && len(c.samples) == 0 {
		return
	}
	tick, interval := a.cfg.tuning().Patience/30, a.cfg.tuning().Patience/6
	var judgedAt time.Time
	for pause.For(ctx, tick) {
		if !a.monitor.OwnsFirstTask() {
			if !judgedAt.IsZero() {
				c = a.newRecordCheck(p)
				judgedAt = time.Time{}
				a.monitor.SetFindings(nil)
			}
			continue
		}
		if time.Since(judgedAt) >= interval {
			c.checkExpectations(ctx)
			judgedAt = time.Now()
		}
		for topic, s := range c.samples {
			if time.Since(s.readAt) >= 2*interval {
				c.checkFields(ctx, topic, a.monitor.Processed(topic))
			}
		}
		a.monitor.SetFindings(c.problems())
	}
}

// logFindings checks the records once and logs the problems. A short run would end before watchRecords has found them.
func (a *App) logFindings(ctx context.Context, p *process) {
	c := a.newRecordCheck(p)
	c.checkExpectations(ctx)
	if topics := slices.Sorted(maps.Keys(c.samples)); len(topics) > 0 {
		s, err := p.Poller.Try(ctx, plantopic.Query{Ends: topics, Lag: topics, SkipOffline: true})
		if err != nil {
			c.logFailure(ctx, err)
			return
		}
		for _, topic := range topics {
			var ends []int64
			for _, partition := range s.Topics[topic] {
				ends = append(ends, partition.Stable)
			}
			c.checkFields(ctx, topic, ends)
		}
	}
	a.monitor.LogProblems(c.problems())
}

// recordCheck holds the latest findings. If a request fails, the previous findings stay.
type recordCheck struct {
	app     *App
	process *process
	judge   *expect.Judge
	unmet   map[string][]string
	samples map[string]*topicSample
}

// topicSample tracks which fields appear in a JSON input's recent records.
type topicSample struct {
	fields  *expect.Fields
	missing expect.Findings
	// ends holds the offset that the app had reached in each partition when it was last sampled.
	ends   map[int]int64
	readAt time.Time
}

func (a *App) newRecordCheck(p *process) *recordCheck {
	c := &recordCheck{app: a, process: p, judge: expect.NewJudge(a.plan, a.cfg.AppID), samples: map[string]*topicSample{}}
	for topic, object := range a.plan.Decoded {
		c.samples[topic] = &topicSample{fields: expect.NewFields(object), ends: map[int]int64{}}
	}
	return c
}

func (c *recordCheck) checkExpectations(ctx context.Context) {
	topics := c.judge.Topics()
	if len(topics) == 0 {
		return
	}
	limited, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	s, err := c.process.Poller.Try(limited, plantopic.Query{Ends: topics, SkipOffline: true})
	if err != nil {
		c.logFailure(ctx, err)
		return
	}
	c.unmet = c.judge.Observe(s)
}

// checkFields samples the records just before the offsets in ends, preferring the busiest partitions. It makes no
// requests for an idle topic.
func (c *recordCheck) checkFields(ctx context.Context, topic string, ends []int64) {
	s := c.samples[topic]
	advance := func(partition int) int64 { return ends[partition] - s.ends[partition] }
	var active []int
	for partition, end := range ends {
		if end >= 0 && advance(partition) < 0 { // the topic was recreated
			delete(s.ends, partition)
		}
		if advance(partition) > 0 {
			active = append(active, partition)
		}
	}
	if len(active) == 0 {
		return
	}
	slices.SortStableFunc(active, func(a, b int) int { return cmp.Compare(advance(b), advance(a)) })

	limited, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	s.readAt = time.Now()
	perPartition := int64(expect.RecentValues/min(len(active), fewestSampled) + 1)
	var records, bytes int
	add := func(r *plan.Record) error {
		if bytes < sampleBytes {
			s.fields.Add(r.Value)
		}
		records++
		bytes += len(r.Value)
		return nil
	}
	for i, partition := range active {
		if i < mostSampled && records < expect.RecentValues && bytes < sampleBytes {
			at := client.Partition{Topic: topic, Partition: int32(partition)}
			from := max(s.ends[partition], ends[partition]-perPartition)
			if err := c.process.Client.ReadCommitted(limited, at, from, ends[partition], add); err != nil {
				c.logFailure(ctx, err)
				continue
			}
		}
		s.ends[partition] = ends[partition]
	}
	missing, err := s.fields.Missing(c.lookBack(limited, topic, ends, bytes/max(1, records)))
	if err != nil {
		c.logFailure(ctx, err)
		delete(s.ends, active[0]) // try again even if the topic stays idle
		return
	}
	s.missing = missing
}

// lookBack returns a function that reads older records, before the offsets in ends, from the longest partitions.
// valueBytes is the typical size of a value.
func (c *recordCheck) lookBack(ctx context.Context, topic string, ends []int64, valueBytes int) expect.LookBack {
	return func(each func(partition int, value []byte)) error {
		var partitions []client.Partition
		for partition, end := range ends {
			if end > 0 {
				partitions = append(partitions, client.Partition{Topic: topic, Partition: int32(partition)})
			}
		}
		slices.SortStableFunc(partitions, func(a, b client.Partition) int { return cmp.Compare(ends[b.Partition], ends[a.Partition]) })
		partitions = partitions[:min(len(partitions), mostSampled)]
		starts, err := c.process.Client.ListOffsets(ctx, partitions, client.EarliestOffset, false)
		if err != nil {
			return err
		}
		read := func(p client.Partition, from, to int64) error {
			bytesLeft := 2 * lookBackBytes / len(partitions) // earlier values may be much larger than usual
			return c.process.Client.ReadRange(ctx, p, from, to, true, func(r *plan.Record) error {
				each(int(p.Partition), r.Value)
				bytesLeft -= len(r.Value)
				if bytesLeft < 0 {
					return io.EOF
				}
				return nil
			})
		}
		perPartition := int64(min(lookBackRecords, lookBackBytes/max(1, valueBytes))/len(partitions) + 1)
		for _, p := range partitions {
			from := max(starts[p], ends[p.Partition]-perPartition)
			if err := read(p, starts[p], min(from, starts[p]+oldestRecords)); err != nil {
				return err
			}
			if err := read(p, from, ends[p.Partition]); err != nil {
				return err
			}
		}
		return nil
	}
}

// logFailure logs at the debug level, because the tasks make the same requests and report their failures as problems.
func (c *recordCheck) logFailure(ctx context.Context, err error) {
	if ctx.Err() == nil {
		c.app.monitor.Log.Debug().Err(err).Msg("could not check expectations and fields")
	}
}

func (c *recordCheck) problems() (problems []report.Problem) {
	for operator, unmet := range c.unmet {
		problems = append(problems, report.Problem{Kind: status.UnmetExpectation, Subject: operator, Detail: strings.Join(unmet, "; ")})
	}
	for topic, s := range c.samples {
		if len(s.missing.Certain) > 0 {
			problems = append(problems, report.Problem{Kind: status.MissingField, Subject: topic, Detail: strings.Join(s.missing.Certain, "; ")})
		}
		if len(s.missing.Possible) > 0 {
			problems = append(problems, report.Problem{Kind: status.UnseenField, Subject: topic, Detail: strings.Join(s.missing.Possible, "; ")})
		}
	}
	return problems
}
