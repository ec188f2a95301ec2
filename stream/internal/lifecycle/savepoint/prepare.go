package savepoint

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/lifecycle/deploy"
	"github.com/leatlog/leat/stream/internal/lifecycle/offline"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/stream/internal/lifecycle/transition"
	"github.com/leatlog/leat/stream/internal/manifest"
)

// This file decides what a restore will do with each topic, and collects any reasons to refuse it. It doesn't write
// to the cluster.

// open verifies the savepoint, and decides which of its apps to restore. named lists the apps that the operator has named.
func (r *restore) open(ctx context.Context, named []string) (err error) {
	r.index, err = readIndex(r.Dir)
	if err != nil {
		return err
	}
	if err := r.verify(ctx, r.Dir); err != nil {
		return err
	}
	r.cluster, err = r.Client.ClusterID(ctx)
	if err != nil {
		return err
	}
	r.found, err = r.Client.Topics(ctx)
	if err != nil {
		return err
	}
	r.report.Saved = r.Time
	r.report.Moved = !r.isSameCluster()
	r.apps = r.Apps
	if !r.report.Moved && !r.Retired {
		chosen := max(0, slices.IndexFunc(r.Apps, func(a *app) bool { return slices.Contains(named, a.ID) }))
		r.apps = r.Apps[chosen : chosen+1]
	}
	r.report.Apps = idsOf(r.apps)
	for _, id := range named {
		switch saved := idsOf(r.Apps); {
		case !slices.Contains(saved, id):
			return fmt.Errorf("the savepoint belongs to app %s, and has no app %q: restore it with the saved ID, which is part of its topic names",
				strings.Join(saved, " and app "), id)
		case !slices.Contains(r.report.Apps, id):
			return fmt.Errorf("a restore on the same cluster can't roll back both %s and %s: restore them one after the other", r.apps[0].ID, id)
		}
	}
	return nil
}

// prepare compares the savepoint with the cluster. Each attempt does so again, to see how far the last one has come.
func (r *restore) prepare(ctx context.Context) error {
	r.progress.Rewound = map[string]int64{} // each app's own operation has its entry
	for _, a := range r.apps {
		if err := r.readPresent(r.scopes.enter(ctx, a.ID), a); err != nil {
			return err
		}
	}
	r.origin = offline.NewOrigin(r.delivered())
	r.origin.Savepoint = r.ID
	if !r.report.Moved {
		var plans []*manifest.Manifest
		for _, a := range r.apps {
			a.Manifest = a.plan() // findKept identifies plans by pointer
			plans = append(plans, a.Manifest, r.present[a.ID].manifest)
		}
		r.kept = findKept(plans...)
	}
	if err := r.findPlaces(); err != nil {
		return err
	}
	r.announce()
	var refusals []error
	for _, t := range r.Topics {
		refusals = append(refusals, r.prepareTopic(ctx, t))
		if slices.Contains(r.replaced, t) || slices.Contains(r.filled, t) || slices.Contains(r.rewound, t) {
			r.report.Written = append(r.report.Written, t.report())
		}
	}
	for _, a := range r.apps {
		ctx := r.scopes.enter(ctx, a.ID)
		refusals = append(refusals, r.planCorrections(ctx, a), r.checkOpenWindows(ctx, a))
		r.findDeleted(a)
	}
	return errors.Join(refusals...)
}

// isSameCluster reports whether the savepoint was taken on this cluster, or on the one from whose backup this
// cluster was restored. Two clusters can share an ID, and a restore changes it, so at least one topic ID must match.
func (r *restore) isSameCluster() bool {
	same := func(name string, id []byte) bool {
		found := r.found[name]
		if found == nil || string(found.ID[:]) != string(id) {
			return false
		}
		return found.ID != [16]byte{} || r.cluster == r.Cluster // old brokers have no topic IDs
	}
	return same(plan.ManifestTopicName(r.Apps[0].ID), r.Apps[0].PlanID) ||
		slices.ContainsFunc(r.Topics, func(t *topic) bool { return same(t.Name, t.ID) })
}

// readPresent reads an app's current metadata from the cluster. It refuses to overwrite an unrelated app with the
// same ID.
func (r *restore) readPresent(ctx context.Context, a *app) (err error) {
	basis, err := r.target(a.ID).ReadStopped(ctx)
	if err == nil {
		err = basis.CheckReplaceable()
	}
	if err == nil && basis.Unfinished.Kind == transition.Reset { // the parts that a restore keeps may be half deleted
		err = basis.Unfinished.Refusal()
	}
	if err != nil {
		return fmt.Errorf("app %q: %w", a.ID, err)
	}
	now := &present{Basis: basis, lasting: basis.Lasting(), encoded: basis.Record.Manifest}
	now.manifest = cmp.Or(basis.Manifest, &manifest.Manifest{App: a.ID})
	if now.Unfinished.Kind == transition.Restore {
		var earlier progress
		if err := now.Unfinished.DecodeDetail(&earlier); err != nil {
			return err
		}
		r.progress.Rewound[a.ID] = earlier.Rewound[a.ID]
	}
	ran := basis.Manifest != nil && now.AtHome && !now.Copied
	r.present[a.ID] = now
	now.decoded = plantopic.SalvageOffsets(now.Offsets)
	for p, o := range now.decoded {
		t := r.found[p.Topic]
		if t == nil || a.plan().Continues(p.Topic) {
			continue
		}
		committedHere := o.Checkpoint.Task.Commits > 0 && o.Checkpoint.TopicID == t.ID
		ran = ran || committedHere || o.Unreadable != nil
	}
	switch {
	case r.report.Moved && ran && !now.isGivenUp():
		return fmt.Errorf("app %q has run on this cluster, but the savepoint comes from another one: to replace it, run `leat app reset %[1]s` first", a.ID)
	case !r.report.Moved && now.Unfinished.Kind == transition.Move:
		r.warn("app %s has moved to another cluster: stop it there for good, because it will now continue here, without the progress that it made there", a.ID)
	}
	return nil
}

// announce adds to the report which outputs will be written again and which stores won't be rewound.
func (r *restore) announce() {
	for _, a := range r.apps {
		now := r.present[a.ID]
		advanced := r.report.Moved && !r.Retired
		saved := map[client.Partition]string{}
		for _, o := range a.Offsets {
			saved[o.partition()] = fmt.Sprint(o.Offset, o.Metadata)
		}
		for p := range now.Offsets {
			saved[p] += ""
		}
		for p, was := range saved {
			o := now.Offsets[p]
			advanced = advanced || (!r.report.Moved && !r.kept[p.Topic] && was != fmt.Sprint(o.Offset, o.Metadata))
		}
		now.hasAdvanced = advanced
		if advanced {
			r.progress.Rewound[a.ID] = max(r.progress.Rewound[a.ID], deploy.RewoundTime(a.plan(), now.decoded.ByTopic()))
		}
		outputs := r.kept.outputs(a.plan())
		if advanced && len(a.plan().Operators) == 0 {
			r.report.Outputs = append(r.report.Outputs, "all outputs of app "+a.ID)
		} else if advanced {
			r.report.Outputs = append(r.report.Outputs, outputs...)
		}
		for _, m := range []*manifest.Manifest{a.plan(), now.manifest} {
			for _, s := range m.Stores {
				if r.kept[storeKey(s.Name)] && !slices.Contains(r.report.Kept, s.Name) {
					r.report.Kept = append(r.report.Kept, s.Name)
				}
			}
		}
	}
	switch outputs := strings.Join(r.report.Outputs, ", "); {
	case r.report.Moved && !r.Retired:
		r.warn("the savepoint was made without --retire, so the app can still run on its previous cluster: stop it there for good. "+
			"Whatever it has decided and written there since %s will be repeated here: %s", plan.TimeText(r.Time.UnixMilli()), outputs)
	case outputs != "":
		r.warn("the app will write again what it has written since %s, to %s", plan.TimeText(r.Time.UnixMilli()), outputs)
	}
	if len(r.report.Kept) > 0 {
		r.warn("entities and everything connected to them are not rewound, so these stores stay as they are: %s", strings.Join(r.report.Kept, ", "))
	}
}

// findDeleted lists an app's internal topics to delete: those that will be replaced, and those added since the save.
func (r *restore) findDeleted(a *app) {
	now := r.present[a.ID]
	sources := slices.Concat(a.sources(), (&app{ID: a.ID, Manifest: now.manifest}).sources())
	for p := range now.Offsets {
		sources = append(sources, p.Topic)
	}
	own := slices.Concat(a.plan().InternalTopics(), now.Unfinished.Obsolete, manifest.DisposableTopics(a.ID, now.manifest, sources))
	copies := now.manifest.WrittenRowTopics()
	own = slices.DeleteFunc(own, func(name string) bool { return r.found[name] == nil || r.kept[name] || slices.Contains(copies, name) })
	for _, t := range r.replaced {
		if t.App == a.ID { // even if it doesn't exist yet, because a reset may have to clean up after this restore
			own = append(own, t.Name)
		}
	}
	slices.Sort(own)
	now.obsolete = slices.Compact(own)
	r.report.Deleted = slices.DeleteFunc(append(r.report.Deleted, now.obsolete...), func(name string) bool { return r.found[name] == nil })
	slices.Sort(r.report.Deleted)
}

// readers returns the offsets that the restored apps have in a topic.
func (r *restore) readers(t *topic) (offsets []offset) {
	for _, a := range r.apps {
		for _, o := range a.Offsets {
			if o.Topic == t.Name {
				offsets = append(offsets, o)
			}
		}
	}
	return offsets
}

// reads reports whether the app reads a topic.
func (a *app) reads(name string) bool {
	return slices.Contains(a.sources(), name) || slices.ContainsFunc(a.Offsets, func(o offset) bool { return o.Topic == name })
}

func (r *restore) prepareTopic(ctx context.Context, t *topic) error {
	now := r.found[t.Name]
	isSame := now != nil && now.ID == t.id() && !r.report.Moved
	// A savepoint of several apps also has the topics of those that aren't restored.
	isRead := slices.ContainsFunc(r.apps, func(a *app) bool { return a.reads(t.Name) })
	hasOurLetters := slices.ContainsFunc(r.apps, func(a *app) bool { return a.hasLetters(t.Name) })
	isOurs := r.present[t.App] != nil
	isUsed := isOurs || isRead
	switch isDatabase := t.Kind == permanent || t.Kind == vault; {
	case t.Kind.isOwn():
		if isOurs && !r.kept[t.Name] {
			r.replaced = append(r.replaced, t)
		}
		return nil
	case r.report.Moved:
		return r.prepareCopy(ctx, t, now)
	case isDatabase && !isSame && isUsed:
		return fmt.Errorf("topic %s was deleted since the save, and a restore never rewinds it: restore the savepoint on another cluster; "+
			"to recover events or a vault on this one, see docs/operations/lost-topics.md", t.Name)
	case r.kept[t.Name]:
		return nil
	case isSame && hasOurLetters && !isRead:
		r.rewound = append(r.rewound, t)
		return nil
	case !isRead:
		return nil
	case isSame:
		return r.checkInput(ctx, t, now)
	}
	return r.prepareCopy(ctx, t, now)
}

// checkInput returns an error unless the apps can read an input again from their saved offsets.
func (r *restore) checkInput(ctx context.Context, t *topic, now *client.Topic) error {
	app := r.apps[0].ID
	starts, ends, err := r.Client.Bounds(ctx, now.All(), false)
	if err != nil {
		return err
	}
	refuse := func(what string) error {
		r.incomplete = append(r.incomplete, t.Name)
		if r.AcceptLostRecords {
			r.warn("%s", what)
			return nil
		}
		return fmt.Errorf("%s: use another savepoint, start the app over with `leat app reset %s`, or restore it anyway with --accept-lost-records", what, app)
	}
	for _, o := range r.readers(t) {
		if lost, err := plantopic.CheckInput(ctx, r.Client, o.partition(), o.commit()); err != nil {
			return err
		} else if lost != nil {
			return refuse(fmt.Sprintf("%s has lost records that the app had processed at the save", o.partition()))
		}
	}
	grown := len(now.Partitions) > len(t.Parts)
	for i, p := range t.Parts {
		if start := starts[t.partition(i)]; start > p.Unread {
			r.expired = append(r.expired, t.Name)
			return refuse(fmt.Sprintf("the retention of %s has deleted the records from offset %d to %d, which the app has to read again", t.partition(i), p.Unread, start))
		}
		grown = grown || ends[t.partition(i)] > p.End
	}
	for _, a := range r.apps {
		writes := func(out manifest.Topic) bool {
			return out.Topic == t.Name && out.Role == manifest.Sink && !r.kept[operatorKey(a.Manifest, out.Operator)]
		}
		if grown && slices.ContainsFunc(a.Manifest.Topics, writes) && slices.Contains(a.sources(), t.Name) {
			return fmt.Errorf("app %q both writes and reads topic %s, so it would process the records that it has written since the save twice: "+
				"restore the savepoint on another cluster", a.ID, t.Name)
		}
	}
	if len(now.Partitions) > len(t.Parts) {
		r.warn("topic %s had %d partitions at the save and has %d: if state is partitioned by it, run the program with --rescale %[3]d",
			t.Name, len(t.Parts), len(now.Partitions))
	}
	return nil
}

// restoreElsewhere is the remedy if an existing topic is in the way. It doesn't suggest deleting the topic, which may
// hold the only copy of some events or keys.
const restoreElsewhere = "restore the savepoint on a cluster that doesn't have this topic"

// remedyIfOccupied says what to do if the cluster has another topic with this name.
func (t *topic) remedyIfOccupied() string {
	if t.Kind != input {
		return restoreElsewhere
	}
	return fmt.Sprintf("%s. If the topic is a mirror and the original cluster still has all of its records, "+
		"you can instead stop its producers and the mirror, save the app there again, remove the copy here with `leat topic delete %s`, "+
		"and restore the new savepoint", restoreElsewhere, t.Name)
}

// prepareCopy handles a topic that is missing on this cluster or isn't the one that was saved. The restore will write
// its records, unless a mirror already has.
func (r *restore) prepareCopy(ctx context.Context, t *topic, now *client.Topic) error {
	records, _ := t.size()
	positioned := t.Kind != other && t.Kind != vault
	hasOtherCount := now != nil && len(now.Partitions) != len(t.Parts)
	remedy := t.remedyIfOccupied()
	switch {
	case t.Kind == vault:
		r.warn("vault %s gets the keys that it had at the save: repeat the erasures that were made on the other cluster since then", t.Name)
		r.planFill(t)
		_, err := r.missingKeys(ctx, t)
		return err
	case hasOtherCount && (positioned || records > 0):
		return fmt.Errorf("topic %s has %d partitions here, but had %d: %s", t.Name, len(now.Partitions), len(t.Parts), remedy)
	case now == nil, slices.Contains(r.work.Filled, t.Name):
		r.planFill(t)
		return nil
	case !positioned && records == 0:
		return nil
	}
	written, err := plantopic.FirstWritten(ctx, r.Client, r.apps[0].ID, []string{t.Name})
	switch {
	case err != nil:
		return err
	case written == "":
		if err := r.checkSettings(ctx, t); err != nil {
			return fmt.Errorf("%w: change that, or %s", err, remedy)
		}
		if records > 0 && t.Kind == input {
			r.warn("topic %s exists but is empty, so the restore writes its records: make sure that no mirror is about to copy them too", t.Name)
		}
		r.planFill(t)
		return nil
	case t.Kind == permanent:
		return fmt.Errorf("topic %s has records here, and they may not fit the state of the savepoint: %s", t.Name, remedy)
	case t.Kind == other:
		r.warn("topic %s has records here, so the savepoint's records are not written to it", t.Name)
		return nil
	}
	for i := range t.Parts {
		if err := r.findInMirror(ctx, t, i); err != nil && t.Kind == letters { // another app may share the topic, and have moved first
			r.warn("topic %s has other dead letters here, so only the waiting ones are added to it: make sure that no mirror copies them too", t.Name)
			r.rewound = append(r.rewound, t)
			return nil
		} else if err != nil {
			return fmt.Errorf("the position of the app in %s cannot be verified: %w. If a mirror is still copying the topic, wait for it. Otherwise %s",
				t.partition(i), err, remedy)
		}
	}
	r.ids[t.Name] = now.ID
	r.report.Mirrored = append(r.report.Mirrored, t.Name)
	return nil
}

// planFill adds a topic to those that the restore writes although no app owns them.
func (r *restore) planFill(t *topic) {
	r.filled = append(r.filled, t)
	if !slices.Contains(r.work.Filled, t.Name) {
		r.work.Filled = append(r.work.Filled, t.Name)
	}
	needsSettings := r.found[t.Name] == nil && t.Kind != vault // a vault is created with its final settings
	if needsSettings && !slices.Contains(r.progress.Created, t.Name) {
		r.progress.Created = append(r.progress.Created, t.Name)
	}
}

// checkSettings returns an error if an existing topic would change or delete the saved records.
func (r *restore) checkSettings(ctx context.Context, t *topic) error {
	all, err := r.Client.TopicConfigs(ctx, t.Name)
	if records, _ := t.size(); err != nil || records == 0 {
		return err
	}
	value := func(name string) string { return all[t.Name][name].Value }
	limit := func(text string) uint64 {
		n, _ := strconv.ParseInt(text, 10, 64)
		return uint64(n) // -1 (unlimited) becomes the largest value
	}
	deletes := strings.Contains(value("cleanup.policy"), "delete")
	for name, wrong := range map[string]bool{
		"message.timestamp.type": value("message.timestamp.type") == "LogAppendTime",
		"cleanup.policy":         value("cleanup.policy") != t.Settings["cleanup.policy"],
		"retention.ms":           deletes && limit(value("retention.ms")) < limit(t.Settings["retention.ms"]),
		"retention.bytes":        deletes && limit(value("retention.bytes")) < limit(t.Settings["retention.bytes"]),
	} {
		if wrong {
			return fmt.Errorf("topic %s has %s=%s here, so it would not keep the saved records as they are", t.Name, name, value(name))
		}
	}
	return nil
}
