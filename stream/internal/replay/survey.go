package replay

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/entityinfo"
	"github.com/leatlog/leat/stream/internal/engine/assign"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/stream/internal/manifest"
)

// deployed is what the survey knows of the deployed app.
type deployed struct {
	committed plantopic.Offsets
	// ends holds the end offsets of the app's outputs.
	ends map[client.Partition]int64
	// horizon is the earliest event time among the records that the app hasn't processed.
	horizon int64
	// watermark is the time up to which the tasks downstream of repartition topics have emitted all their results.
	watermark int64
	// holding is the lowest input time among the tasks that are holding back results.
	holding int64
	// unseen is set if there may be records in flight that horizon doesn't account for.
	unseen bool
	// calling is set if records are waiting for calls. They can be of any age, because a call's key doesn't hold up the others.
	calling bool
}

// survey finds the offsets to process and the progress of the deployed app. The package comment explains the order.
func (r *replay) survey(ctx context.Context) error {
	r.cuts = map[client.Partition]cut{}
	r.divided = plantopic.Offsets{}
	r.deployed = deployed{horizon: latest, watermark: latest, holding: latest, ends: map[client.Partition]int64{}}
	if err := r.Client.Reach(ctx); err != nil {
		return err
	}
	r.findSkips(ctx)
	if err := r.findTopics(ctx); err != nil {
		return err
	}
	if r.Diff {
		if err := r.findDeployed(ctx); err != nil {
			return err
		}
	}
	// A comparison needs the windows at the end of the range to close. The replay has to read on until then.
	until := earliest
	for _, o := range r.graph.outputs {
		if r.Diff && r.Range.To < latest {
			until = max(until, o.extent(max(0, r.Range.To-1), nil).closes)
		}
	}
	for _, in := range r.graph.inputs {
		if err := r.surveyInput(ctx, in, until); err != nil {
			return explainAccess(in.Name, err)
		}
	}
	if h := r.deployed.horizon; h < r.Range.To {
		r.note("The deployed app has not processed all records from %s on.", plan.TimeText(h))
	}
	return nil
}

// findTopics looks up the topics, decides which inputs get the results of the replay, and lays out the tasks.
func (r *replay) findTopics(ctx context.Context) (err error) {
	r.topics = map[string]*client.Topic{}
	r.own = map[string]bool{}
	read, written, changelogs := r.Plan.Topics(r.App)
	needed := slices.Clone(r.Plan.Globals)
	for _, in := range r.graph.inputs {
		needed = append(needed, in.Name)
	}
	for _, o := range r.graph.outputs {
		if r.Diff && o.Target == nil {
			needed = append(needed, o.topic)
		}
	}
	partitions := map[string]int32{}
	for _, name := range slices.Compact(slices.Sorted(slices.Values(slices.Concat(needed, read)))) {
		found, err := r.Client.Topics(ctx, name) // one at a time, so that one denied topic doesn't fail the other lookups
		if err != nil && (slices.Contains(needed, name) || !errors.Is(err, client.ErrNotAuthorized)) {
			return explainAccess(name, err)
		}
		if t := found[name]; t != nil {
			r.topics[name] = t
			partitions[name] = int32(len(t.Partitions))
		}
	}
	for _, in := range slices.Clone(r.graph.inputs) {
		if r.Diff && entityinfo.Commands.IsOfAny(r.Plan.Entities, in.Name) { // a comparison never reruns commands; see entities.go
			r.own[in.Name] = true
			r.graph.feed(in)
		} else if slices.Contains(written, in.Name) || (slices.Contains(changelogs, in.Name) && r.topics[in.Name] != nil) {
			if err := r.chooseRecords(ctx, in); err != nil {
				return err
			}
		} else if r.topics[in.Name] == nil {
			return fmt.Errorf("topic %q does not exist, so there is nothing to replay: connect to the cluster of the deployed app", in.Name)
		}
	}
	for _, name := range manifest.ExternalTopics(r.Plan) {
		partitions[name] = cmp.Or(partitions[name], r.Plan.SettingsOf(name, partitions).Partitions, 1)
	}
	for _, s := range r.Plan.SubTopologies {
		for _, store := range s.Stores {
			if store.Topic != "" && r.Diff && !s.Answers() {
				r.note("Topic %q is not compared, because it belongs to the permanent store %q.", store.Topic, store.Name)
			}
		}
	}
	r.layout, err = assign.NewLayout(r.Plan, r.App, partitions)
	return err
}

// chooseRecords handles an input that the app also writes. Its readers receive the recorded topic, or the replay's
// own results if that topic is empty.
func (r *replay) chooseRecords(ctx context.Context, in *input) error {
	ends, err := r.offsets(ctx, in.Name, client.LatestOffset, false)
	if slices.ContainsFunc(slices.Collect(maps.Values(ends)), func(end int64) bool { return end > 0 }) {
		r.note("The app writes and reads topic %q. Its readers get the recorded records, so a change upstream of the topic won't show downstream.", in.Name)
		return err
	}
	r.own[in.Name] = true
	r.graph.feed(in)
	return err
}

// offsets looks up an offset in each of a topic's partitions. The result is empty if the topic doesn't exist.
func (r *replay) offsets(ctx context.Context, topic string, at int64, committed bool) (map[client.Partition]int64, error) {
	return r.Client.ListOffsets(ctx, r.partitions(topic), at, committed)
}

// setting returns a setting of a topic, or "" if the topic does not exist or the user may not see it.
func (r *replay) setting(ctx context.Context, topic, name string) (string, error) {
	if r.topics[topic] == nil {
		return "", nil
	}
	settings, err := r.Client.TopicConfigs(ctx, topic)
	if errors.Is(err, client.ErrNotAuthorized) {
		return "", nil
	}
	return settings[topic][name].Value, err
}

// findDeployed looks up the committed offsets and then the ends of the outputs, and finds the records in repartition topics.
func (r *replay) findDeployed(ctx context.Context) (err error) {
	d := &r.deployed
	d.committed, err = plantopic.ReadOffsets(ctx, r.Client, r.App)
	switch {
	case errors.Is(err, client.ErrNotAuthorized):
		r.note("The deployed app's progress is unknown, because reading it needs the permission Describe on group %q.", r.App)
	case err != nil:
		return err
	case len(d.committed) == 0:
		r.note("The deployed app's progress is unknown, because group %q has no offsets.", r.App)
	}
	for _, o := range r.graph.outputs {
		ends, err := r.offsets(ctx, o.topic, client.LatestOffset, false)
		if err != nil {
			return err
		}
		maps.Copy(d.ends, ends)
	}
	for _, source := range r.Plan.Sources() {
		topic := source.FullName(r.App)
		for i := range r.layout.Partitions[topic] {
			o, known := d.committed[client.Partition{Topic: topic, Partition: i}]
			d.unseen = d.unseen || !known || o.Checkpoint.UnfinishedSince(i) != 0
			d.calling = d.calling || o.Checkpoint.Work.CallingSince != 0
			if saved := &o.Checkpoint; len(saved.Work.Holding) > 0 && saved.Input.Reached > 0 {
				d.holding = min(d.holding, saved.Input.Reached)
			}
		}
		if source.Internal {
			if err := r.findUnderWay(ctx, &source); errors.Is(err, client.ErrNotAuthorized) {
				d.unseen = true
			} else if err != nil {
				return err
			}
		}
	}
	return nil
}

// findUnderWay lowers the horizon and watermark to account for unprocessed records in a repartition topic.
func (r *replay) findUnderWay(ctx context.Context, source *plan.Source) error {
	d := &r.deployed
	ends, err := r.offsets(ctx, source.FullName(r.App), client.LatestOffset, false)
	for p, end := range ends {
		o, known := d.committed[p]
		if !known || err != nil {
			continue
		}
		if due := o.Checkpoint.Input.Due(); due != 0 {
			d.watermark = min(d.watermark, due-1)
		}
		// Read uncommitted records too, because an open transaction would hide the committed records after it.
		err = r.readRange(ctx, p, o.Offset, end, false, func(record *plan.Record) error {
			if _, isWatermark := plan.WatermarkRecordOf(record); !isWatermark {
				d.horizon = min(d.horizon, record.Timestamp)
			}
			return nil
		})
	}
	return err
}

// surveyInput finds the offsets to replay in an input, and the input's times. It extends each cut until the partition
// time reaches until.
func (r *replay) surveyInput(ctx context.Context, in *input, until int64) error {
	times := r.Range
	if in.table && times.From > earliest {
		r.note("Topic %q fills a table, so it is read from its start.", in.Name)
		times.From = earliest
	}
	if in.pastEnd {
		times.To = latest
	}
	policy, err := r.setting(ctx, in.Name, "cleanup.policy")
	if err != nil {
		return err
	}
	in.compacted = strings.Contains(policy, "compact") || (policy == "" && r.Plan.Declared[in.Name].Compacted)
	starts, truncated, err := r.beginnings(ctx, in)
	if err != nil {
		return err
	}
	ends, err := r.offsets(ctx, in.Name, client.LatestOffset, true)
	skips := starts
	if err == nil && in.Guards.AheadMS > 0 && times.From > in.Guards.AheadMS { // skip records stored so early that only a wrong clock could put them in the range
		skips, err = r.offsets(ctx, in.Name, times.From-in.Guards.AheadMS, true)
	}
	if err != nil {
		return err
	}
	moved, err := r.findMoved(ctx, in)
	if err != nil {
		return err
	}
	for _, p := range r.partitions(in.Name) {
		processed, from := ends[p], skips[p]
		if _, known := r.deployed.committed[p]; known {
			processed = r.deployed.committed.Processed(p)
		}
		if from < 0 {
			from = ends[p]
		}
		from = min(max(starts[p], min(from, processed)), ends[p])
		c := newCutter(times, until, in.Guards, from, processed)
		if err := r.read(ctx, p, from, ends[p], func(record *plan.Record) error {
			if in.HasSnapshot && plan.IsSnapshot(record.Headers) {
				c.addSnapshotRow(record)
				moved.add(record, p.Partition, record.Timestamp)
				return nil
			}
			eventTime, moves, err := in.codec.Time(record)
			if r.failed(err) { // the source's error policy will handle the record during the replay
				eventTime, moves = record.Timestamp, false
			}
			c.add(record, eventTime, moves)
			moved.add(record, p.Partition, eventTime)
			return nil
		}); err != nil {
			return err
		}
		r.cuts[p] = c.cut
		r.deployed.horizon = min(r.deployed.horizon, c.unprocessed)
		r.report.records += c.records
		in.add(c, times.From, from > starts[p], truncated[p] && policy != "compact")
	}
	if in.truncated && in.since > r.Range.From {
		r.note("Retention has deleted the beginning of topic %q. The replay assumes that it is complete from %s on.", in.Name, plan.TimeText(in.since))
	}
	r.leaveOut(in, moved)
	return r.divideEvents(ctx, in)
}

// beginnings returns the first relevant offset in each of an input's partitions, and whether the cluster has deleted
// relevant records before it.
func (r *replay) beginnings(ctx context.Context, in *input) (starts map[client.Partition]int64, truncated map[client.Partition]bool, err error) {
	if starts, err = r.offsets(ctx, in.Name, client.EarliestOffset, false); err != nil {
		return nil, nil, err
	}
	var begins map[client.Partition]int64
	if in.Start == plan.Latest && r.Diff {
		if begins, err = plantopic.BeginsAt(ctx, r.Client, r.App, r.partitions(in.Name)); errors.Is(err, client.ErrNotAuthorized) {
			r.note("It is not known where the deployed app began to read topic %q, because that needs the permission Read on topic %q.", in.Name, plan.ManifestTopicName(r.App))
		} else if err != nil {
			return nil, nil, err
		}
	}
	truncated = map[client.Partition]bool{}
	for p, start := range starts {
		starts[p] = max(start, begins[p])
		truncated[p] = start > 0 && begins[p] <= start
	}
	return starts, truncated, nil
}
