//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/leatlog/leat/internal/testenv/procs"
)

// Names that internal/testenv/tally also uses.
const (
	appName      = "tally"
	inputTopic   = "input"
	copiedTopic  = "copied"
	countsTopic  = "counts"
	windowsTopic = "windows"

	repartitionTopic = appName + "-by-word-repartition"
	countsChangelog  = appName + "-word-counts-changelog"
	windowsChangelog = appName + "-window-counts-changelog"
	internalCount    = 4 // number of partitions of each internal topic
)

const (
	processorCount = 2
	firstProcessor = clients + 1 // number of its namespace
	stormNamespace = firstProcessor + processorCount
	// processorDisk is larger than a node's disk, because a store needs disk space for twice its size.
	processorDisk = 2 << 30
)

// processor is a process of the stream app and its disk.
type processor struct {
	*procs.Process
	member int // its number in the network
	dir    string
}

// startProcessors starts the processes of the app with empty disks, and waits until they share the tasks.
// standbys is the number of standby replicas.
func (c *cluster) startProcessors(binary string, standbys int) error {
	c.app = binary
	for i := range processorCount {
		name := fmt.Sprint("processor-", i+1)
		p := &processor{member: firstProcessor + i, dir: filepath.Join(c.dir, name)}
		p.Process = c.process(name, p.member, binary, "--brokers", strings.Join(c.addresses(), ","), "--instance", name, "--dir", p.state(),
			"--standbys", fmt.Sprint(standbys))
		if err := procs.MakeDisk(p.dir, processorDisk); err != nil {
			return err
		}
		c.processors = append(c.processors, p)
		if err := p.Start(); err != nil {
			return err
		}
	}
	_, err := await(healing, func(ctx context.Context) error {
		if err := c.allJoined(ctx); err != nil {
			return err
		}
		return c.compactSoon(ctx, countsChangelog, windowsChangelog)
	})
	return err
}

// allJoined returns an error unless every processor is a member of the app's group.
func (c *cluster) allJoined(ctx context.Context) error {
	for _, p := range c.processors {
		if member, err := c.memberOf(ctx, p); err != nil || member == "" {
			return errors.Join(fmt.Errorf("%s is not a member of the app", p.Name), err)
		}
	}
	return nil
}

// compactSoon makes the cluster compact topics all the time, so that restores happen during compaction.
func (c *cluster) compactSoon(ctx context.Context, topics ...string) error {
	answers, err := c.admin.AlterTopicConfigs(ctx, []kadm.AlterConfig{
		{Name: "segment.bytes", Value: kadm.StringPtr("16384")}, {Name: "min.cleanable.dirty.ratio", Value: kadm.StringPtr("0.01")},
	}, topics...)
	for _, answer := range answers {
		err = errors.Join(err, answer.Err)
	}
	return err
}

// state returns the directory of the stores.
func (p *processor) state() string { return filepath.Join(p.dir, "state") }

// memberOf returns the member id of a processor in the app's group, or "".
func (c *cluster) memberOf(ctx context.Context, p *processor) (string, error) {
	groups, err := c.admin.DescribeGroups(ctx, appName)
	if err != nil {
		return "", err
	}
	group := groups[appName]
	for _, m := range group.Members {
		if m.InstanceID != nil && *m.InstanceID == p.Name {
			return m.MemberID, nil
		}
	}
	return "", group.Err
}

// processed returns a function that fails until the app has committed the input that existed at the first call.
func (c *cluster) processed() func(context.Context) error {
	var ends kadm.ListedOffsets
	return func(ctx context.Context) error {
		if ends == nil {
			list, err := c.admin.ListEndOffsets(ctx, inputTopic, repartitionTopic)
			if err = errors.Join(err, list.Error()); err != nil {
				return err
			}
			ends = list
		}
		committed, err := c.admin.FetchOffsetsForTopics(ctx, appName, inputTopic, repartitionTopic)
		if err = errors.Join(err, committed.Error()); err != nil {
			return err
		}
		for _, end := range ends.Offsets().Sorted() {
			if at, _ := committed.Lookup(end.Topic, end.Partition); end.At > 0 && at.At < end.At {
				return fmt.Errorf("%s is at offset %d of %s-%d, but must reach %d", appName, at.At, end.Topic, end.Partition, end.At)
			}
		}
		return nil
	}
}

// stopProcessors waits until the app has processed its input, and stops it.
func (r *round) stopProcessors() error {
	// A processor that has only just restarted can't handle SIGTERM yet, so wait until all have joined the group.
	if _, err := r.until(r.cluster.allJoined); err != nil {
		return err
	}
	// Wait twice: first until all input has reached the repartition topic, and then until that topic is processed.
	for range 2 {
		if _, err := r.until(r.cluster.processed()); err != nil {
			return err
		}
	}
	for _, p := range r.cluster.processors {
		status, err := p.Stop()
		if err != nil {
			return err
		}
		if status != 0 { // unexpected, since no fault is active
			return fmt.Errorf("%s was stopped and ended with status %d: %s", p.Name, status, p.LastWords())
		}
	}
	return nil
}

// checkApp compares the output of the app with its input.
func (r *round) checkApp(v *violations, ops []operation, log contents) error {
	changelogs, err := r.cluster.stableEnds(map[string]int32{countsChangelog: internalCount, windowsChangelog: internalCount})
	if err != nil {
		return err
	}
	changes, err := r.cluster.read(changelogs, kgo.ReadCommitted())
	if err != nil {
		return err
	}
	checkCopied(v, log, inputTopic, copiedTopic)
	words, windows := countWords(log, inputTopic)
	checkCounts(v, log, countsTopic, words)
	checkCounts(v, log, windowsTopic, windows)
	checkReplay(v, changes, countsChangelog, words)
	checkReplay(v, changes, windowsChangelog, windows)
	return r.checkAppOffsets(v, ops)
}

// checkAppOffsets compares the stopped app's committed offsets with its source partitions.
func (r *round) checkAppOffsets(v *violations, ops []operation) error {
	var final []operation
	if _, err := await(healing, func(ctx context.Context) error {
		final = fetchOffsets(ctx, r.cluster.admin, "chaos", appName, inputTopic, repartitionTopic)
		if i := slices.IndexFunc(final, func(op operation) bool { return op.Outcome != succeeded }); i >= 0 {
			return errors.New(final[i].Error)
		}
		return nil
	}); err != nil {
		return err
	}
	offsets := checkProgress(v, slices.Concat(ops, final), appName)
	ends, err := r.cluster.stableEnds(map[string]int32{inputTopic: partitions[inputTopic], repartitionTopic: internalCount})
	if err != nil {
		return err
	}
	// The app deletes processed records from its repartition topic, so read only from the committed offsets on.
	rest, err := r.cluster.readFrom(offsets, ends, kgo.ReadCommitted())
	if err != nil {
		return err
	}
	checkFinished(v, appName, offsets, ends, rest)
	return nil
}
