package savepoint

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/entityinfo"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
	"github.com/leatlog/leat/stream/internal/entity/vaulttopic"
	"github.com/leatlog/leat/stream/internal/lifecycle/offline"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/stream/internal/lifecycle/transition"
	"github.com/leatlog/leat/stream/internal/lifecycle/upgrade/legacy"
	"github.com/leatlog/leat/stream/internal/manifest"
)

// This file decides which topics and records go into a savepoint.

// survey replaces the findings. It fills in the index, except for the fields that are computed while the records are
// copied. An app may be paused meanwhile, so a repeated survey must not take longer for larger state.
func (s *save) survey(ctx context.Context) (err error) {
	s.findings = findings{whole: map[string]bool{}, events: map[string]string{}, fed: map[string]string{}}
	s.index = index{Format: format, ID: rand.Text(), Time: time.Now().UTC(), Retired: s.Retire}
	s.Cluster, err = s.Client.ClusterID(ctx)
	if err != nil {
		return err
	}
	s.found, err = s.Client.Topics(ctx)
	if err != nil {
		return err
	}
	ids, err := s.findApps(ctx)
	if err != nil {
		return err
	}
	for _, id := range ids {
		if err := s.addApp(ctx, id); err != nil {
			return appError{id, err}
		}
	}
	for _, name := range s.Scope.Topics {
		if s.found[name] == nil {
			return fmt.Errorf("topic %q: %w: check its name", name, client.ErrUnknownTopic)
		}
		s.add(name, other, "", true)
	}
	if s.WholeCluster {
		s.addAllTopics(ids)
	}
	if err := s.identifyVaults(ctx); err != nil {
		return err
	}
	slices.SortFunc(s.index.Topics, func(a, b *topic) int { return strings.Compare(a.Name, b.Name) })
	if err := s.noteSettings(ctx); err != nil {
		return err
	}
	return s.noteRanges(ctx)
}

// addAllTopics adds the cluster's topics in full, except for the apps' plan topics. A topic that no app has claimed must exist
// throughout the save. Otherwise anybody could keep the passes from agreeing, by creating and deleting topics.
func (s *save) addAllTopics(apps []string) {
	all := maps.Clone(s.initial)
	maps.Copy(all, s.found)
	for _, name := range slices.Sorted(maps.Keys(all)) {
		isPlan := func(id string) bool { return name == plan.ManifestTopicName(id) || name == plan.ProgressTopic(id) }
		switch now := s.found[name]; {
		case now != nil && now.Internal, slices.ContainsFunc(apps, isPlan):
		case s.topic(name) != nil, isSameTopic(s.initial[name], now):
			s.add(name, other, "", true)
		default:
			s.warn("topic %s is left out, because it was created or deleted during the save", name)
		}
	}
}

// findApps returns the ids of the apps to save.
func (s *save) findApps(ctx context.Context) ([]string, error) {
	more := slices.Clone(s.Scope.Apps)
	if s.WholeCluster {
		groups, err := s.Client.Groups(ctx)
		if err != nil {
			return nil, err
		}
		for _, g := range groups {
			if is, err := plantopic.IsApp(ctx, s.Client, g.Group); err != nil {
				return nil, err
			} else if is {
				more = append(more, g.Group)
			} else {
				s.warn("the savepoint lacks the offsets of group %q, which is not an app", g.Group)
			}
		}
		for _, id := range plan.Apps(slices.Collect(maps.Keys(s.found))) { // a stopped app's group expires
			// Without a manifest, the name only looks like a plan topic's.
			if m, err := plantopic.ReadManifest(ctx, s.Client, id); m != nil || errors.Is(err, manifest.ErrUnreadable) {
				more = append(more, id)
			}
		}
	}
	slices.Sort(more)
	return append([]string{s.App}, slices.DeleteFunc(slices.Compact(more), func(id string) bool { return id == s.App })...), nil
}

// readApp reads an app's offsets and plan topic. An app that is to be retired must be stopped.
func (s *save) readApp(ctx context.Context, id string) (a *app, basis *offline.Basis, err error) {
	if s.Retire {
		basis, err = s.target(id).ReadStopped(ctx)
	} else {
		basis, err = s.target(id).ReadWithOffsets(ctx)
	}
	if err != nil {
		return nil, nil, fmt.Errorf("app %q: %w", id, err)
	}
	if u := basis.Unfinished; u.HoldsApp() && u.Kind != transition.Move {
		return nil, nil, fmt.Errorf("app %q: %w", id, u.Refusal())
	}
	a = &app{ID: id, Manifest: basis.Manifest}
	if a.Manifest == nil {
		a.Lasting = basis.Lasting()
	}
	a.Offsets, err = s.selectOffsets(a, basis.Offsets)
	if err != nil {
		return nil, nil, err
	}
	if t := s.found[plan.ManifestTopicName(id)]; t != nil {
		a.PlanID = t.ID[:]
		a.Notes, err = readNotes(ctx, s.Client, id)
	}
	return a, basis, err
}

// selectOffsets decodes the committed offsets that belong in the savepoint.
func (s *save) selectOffsets(a *app, committed map[client.Partition]client.Offset) (offsets []offset, err error) {
	for _, p := range slices.SortedFunc(maps.Keys(committed), client.Partition.Compare) {
		t := s.found[p.Topic]
		if !t.Has(p.Partition) || !a.needsOffsets(p.Topic) {
			continue
		}
		o := offset{Topic: p.Topic, Partition: p.Partition, Offset: committed[p].Offset, Metadata: committed[p].Metadata}
		if err := o.decode(); err != nil {
			return nil, plantopic.RefuseCheckpoint(a.ID, p, err)
		}
		if !o.saved.IsForOtherTopic(t.ID) {
			offsets = append(offsets, o)
		}
	}
	return offsets, nil
}

// sources returns the topics that the app reads, plus those that fed its retired stores.
func (a *app) sources() (names []string) {
	m := a.plan()
	for _, t := range slices.Concat(m.Topics, m.Repartitions, m.RetiredRepartitions) {
		if t.Role != manifest.Sink {
			names = append(names, t.Topic)
		}
	}
	for _, store := range m.RetiredStores {
		names = append(names, store.Sources...)
		names = append(names, m.LastInputs(store.Name)...)
	}
	return names
}

// needsOffsets reports whether a topic's offsets should be saved. Inputs that the app no longer reads are left out,
// because they can be large.
func (a *app) needsOffsets(name string) bool {
	return a.Manifest == nil || slices.Contains(a.Manifest.InternalTopics(), name) ||
		slices.ContainsFunc(a.sources(), func(source string) bool { return name == source || name == plan.RedriveTopic(a.ID, source) })
}

// readNotes returns the plan topic records that remain valid in a copy of the app.
func readNotes(ctx context.Context, c *client.Client, id string) (map[string]string, error) {
	notes := map[string]string{}
	err := c.ReadCommitted(ctx, client.Partition{Topic: plan.ManifestTopicName(id)}, 0, client.LatestOffset, func(r *plan.Record) error {
		name, ok := strings.CutPrefix(string(r.Key), id+"/")
		switch name, _, _ = strings.Cut(name, "/"); {
		case !ok, plantopic.IsLifecycleKey(id, string(r.Key)), legacy.IsKey(id, string(r.Key)):
		case name == "stalls", name == "intent", name == "skip", name == "consumed", name == "delivered":
		case r.Value == nil:
			delete(notes, string(r.Key))
		default:
			notes[string(r.Key)] = string(r.Value)
		}
		return nil
	})
	return notes, err
}

// addApp adds an app and its topics, unless it is left out. It returns an error if the app claims a topic that is out of its scope.
func (s *save) addApp(ctx context.Context, id string) error {
	if s.leftOut[id] != nil {
		return nil
	}
	limits, err := s.scopes.load(ctx, s.Config, id)
	if err != nil {
		return err
	}
	if s.WholeCluster && !limits.KnowsUsers() { // the operator has named all topics, and there is no tenant to compare with
		limits.Name(slices.Collect(maps.Keys(s.found)))
	}
	ctx = client.WithScope(ctx, limits.Check)
	a, basis, err := s.readApp(ctx, id)
	if err != nil {
		return err
	}
	m := a.plan()
	if a.Manifest == nil && !slices.ContainsFunc(a.Offsets, func(o offset) bool { return checkpoint.IsCheckpoint(o.Metadata) }) {
		if id == s.App || slices.Contains(s.Scope.Apps, id) {
			return plantopic.ErrNoApp
		}
		return nil
	}
	if err := basis.CheckOriginal(ctx, s.Client, m); err != nil {
		return err
	}
	skips, err := plantopic.ReadSkips(ctx, s.Client, id)
	if err != nil {
		return err
	}
	c := &claims{save: s, app: a, limits: limits}
	if err := c.collect(ctx); err != nil {
		return err
	}
	s.index.Apps = append(s.index.Apps, a)
	s.skips = append(s.skips, skips...)
	return c.accept(ctx)
}

// hasLetters reports whether the app sends dead letters to a topic, or has redriven some from it.
func (a *app) hasLetters(name string) bool {
	_, hasRedriven := a.Notes[plantopic.RedrivenKey(a.ID, name)]
	return hasRedriven || slices.Contains(a.plan().DeadLetterTopics(), name)
}

// noteLoss sets s.loss, unless the operator has accepted losses.
func (s *save) noteLoss(app string, loss error) {
	if !s.AcceptLostRecords && s.loss == nil {
		s.loss = appError{app, fmt.Errorf("%w, or save the app without those records with --accept-lost-records", loss)}
	}
}

// add adds one of s.found to the savepoint. If whole is set, all of its records are saved, not just the unread
// ones.
func (s *save) add(name string, k kind, app string, whole bool) {
	t := s.topic(name)
	if t == nil {
		t = &topic{Name: name, ID: s.found[name].ID[:], Kind: other}
		s.index.Topics = append(s.index.Topics, t)
	}
	t.App = cmp.Or(t.App, app)
	if slices.Index(kinds, k) < slices.Index(kinds, t.Kind) {
		t.Kind = k
		t.App = app
	}
	s.whole[name] = (s.whole[name] || whole) && t.Kind != queue && t.Kind != sink
}

func isHeartbeat(r *plan.Record) bool {
	return strings.HasPrefix(string(r.Key), entityinfo.VaultHeartbeat)
}

// identifyVaults finds the vaults among the savepoint's topics. It goes by their contents, and never by what an app has called
// them, because a copy of a vault must leave out the erased keys.
func (s *save) identifyVaults(ctx context.Context) error {
	for _, t := range s.index.Topics {
		users, err := s.vaultUsers(ctx, s.found[t.Name])
		isUnreadableOutput := errors.Is(err, client.ErrNotAuthorized) && t.Kind == other && !s.whole[t.Name]
		if err != nil && !isUnreadableOutput {
			return err
		}
		if len(users) > 0 {
			t.Kind = vault
			s.whole[t.Name] = true
			s.warn("the savepoint has the keys of vault %s, and erasure cannot reach them there: "+
				"keep it no longer than your data retention rules allow, and if you restore it on another cluster, repeat the erasures made since the save", t.Name)
		}
	}
	return nil
}

// vaultScan is what the surveys so far have read of a topic that might be a vault.
type vaultScan struct {
	hasSettings bool // whether the topic is configured like a vault
	users       []string
	next        int64
}

// vaultUsers returns the apps that have written heartbeats to a topic. It reads each record only once.
func (s *save) vaultUsers(ctx context.Context, t *client.Topic) ([]string, error) {
	scan := s.vaults[topicKey{t.Name, t.ID}]
	if scan == nil {
		all, err := s.Client.TopicConfigs(ctx, t.Name)
		if isHiddenOrGone := errors.Is(err, client.ErrNotAuthorized) || errors.Is(err, client.ErrUnknownTopic); err != nil && !isHiddenOrGone {
			return nil, err
		}
		scan = &vaultScan{hasSettings: vaulttopic.Resembles(all[t.Name])}
		s.vaults[topicKey{t.Name, t.ID}] = scan
	}
	if !scan.hasSettings {
		return nil, nil
	}
	err := s.Client.ReadCommitted(ctx, client.Partition{Topic: t.Name}, scan.next, client.LatestOffset, func(r *plan.Record) error {
		if user := strings.TrimPrefix(string(r.Key), entityinfo.VaultHeartbeat); isHeartbeat(r) && !slices.Contains(scan.users, user) {
			scan.users = append(scan.users, user)
		}
		scan.next = r.Offset + 1
		return nil
	})
	return scan.users, err
}

// essential lists the topic settings that are always saved, even if they are just this cluster's defaults.
var essential = []string{"cleanup.policy", "max.message.bytes", "message.timestamp.type", "retention.bytes", "retention.ms"}

func (s *save) noteSettings(ctx context.Context) error {
	var names []string
	for _, t := range s.index.Topics {
		names = append(names, t.Name)
	}
	all, err := s.Client.TopicConfigs(ctx, names...)
	for _, t := range s.index.Topics {
		t.tombstones, _ = client.TombstoneRetention(all[t.Name])
		t.Settings = map[string]string{}
		for name, e := range all[t.Name] {
			aboutBrokers := name == "min.insync.replicas" || strings.HasSuffix(name, ".throttled.replicas") || strings.HasPrefix(name, "remote.")
			if slices.Contains(essential, name) || (!e.Default && !aboutBrokers) {
				t.Settings[name] = e.Value
			}
		}
	}
	return err
}

// noteRanges determines the offset range to save in each partition.
func (s *save) noteRanges(ctx context.Context) error {
	var all []client.Partition
	for _, t := range s.index.Topics {
		all = append(all, s.found[t.Name].All()...)
	}
	starts, ends, err := s.Client.Bounds(ctx, all, false)
	if err != nil {
		return err
	}
	for _, t := range s.index.Topics {
		for _, p := range s.found[t.Name].All() {
			t.Parts = append(t.Parts, &part{Start: starts[p], Unread: ends[p], End: ends[p]})
		}
	}
	for _, a := range s.index.Apps {
		if err := s.noteUnread(s.scopes.enter(ctx, a.ID), a); err != nil {
			return appError{a.ID, err}
		}
	}
	for _, t := range s.index.Topics {
		isTable := t.Kind == input && t.isCompacted()
		for _, p := range t.Parts {
			p.From = p.Unread
			if s.whole[t.Name] || isTable {
				p.From = p.Start
			}
		}
	}
	return nil
}

// noteUnread makes sure that the savepoint includes the records that the app hasn't processed yet. In each partition
// that the app reads, it moves part.Unread back to the app's position, if that position is earlier.
//
// If the cluster has lost records that the app needs, noteUnread sets s.loss, unless AcceptLostRecords is set.
func (s *save) noteUnread(ctx context.Context, a *app) error {
	m := a.plan()
	positions := map[client.Partition]int64{}
	lost := func(p client.Partition) {
		s.noteLoss(a.ID, fmt.Errorf("partition %s has lost records that app %q needs: start the app over with `leat app reset %[2]s`", p, a.ID))
	}
	var fresh []client.Partition
	for _, name := range a.sources() {
		for _, name := range []string{name, plan.RedriveTopic(a.ID, name)} {
			if t := s.found[name]; t != nil {
				fresh = append(fresh, t.All()...)
			}
		}
	}
	for _, t := range s.index.Topics {
		isConsumed := t.Kind == sink || t.Kind == queue || t.Kind == input
		if t.App == a.ID && isConsumed {
			fresh = append(fresh, s.found[t.Name].All()...)
		}
	}
	for _, o := range a.Offsets {
		p := o.partition()
		t := s.topic(o.Topic)
		if t.Kind == sink && !o.sink.IsFor(t.id()) {
			continue
		}
		positions[p] = o.Offset
		gone, err := plantopic.CheckInput(ctx, s.Client, p, o.commit())
		if err != nil {
			return err
		}
		if gone != nil || (t.Kind.isOwn() && o.Offset < t.Parts[o.Partition].Start) {
			lost(p)
		}
	}
	slices.SortFunc(fresh, client.Partition.Compare)
	begins, err := plantopic.BeginsAt(ctx, s.Client, a.ID, slices.DeleteFunc(slices.Compact(fresh), func(p client.Partition) bool {
		_, committed := positions[p]
		return committed
	}))
	if err != nil {
		return err
	}
	maps.Copy(positions, begins)
	for _, o := range a.Offsets {
		for _, leg := range o.saved.Input.Split.Inherited(o.Partition) {
			ancestor := client.Partition{Topic: o.Topic, Partition: leg.Partition(o.Partition)}
			positions[ancestor] = min(positions[ancestor], leg.Next)
		}
	}
	for _, t := range s.index.Topics {
		if a.hasLetters(t.Name) {
			offsets, err := plantopic.DecodeRedriven(a.Notes[plantopic.RedrivenKey(a.ID, t.Name)], t.Name, t.id(), len(t.Parts))
			if err != nil {
				return err
			}
			for i, offset := range offsets {
				t.Parts[i].Unread = max(t.Parts[i].Start, min(t.Parts[i].Unread, offset))
			}
		}
	}
	for p, offset := range positions {
		at := s.topic(p.Topic).Parts[p.Partition]
		at.Unread = max(at.Start, min(at.Unread, offset))
	}
	for _, store := range m.Stores { // a truncated changelog has lost state, unless it holds windows or sessions
		if t := s.topic(store.Changelog); t != nil && store.Kind != "window" && store.Kind != "session" {
			if i := slices.IndexFunc(t.Parts, func(p *part) bool { return p.Start > 0 }); i >= 0 {
				lost(t.partition(i))
			}
		}
	}
	return nil
}
