package stream

import (
	"context"
	"fmt"
	"hash/fnv"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/leatlog/leat/internal/app/assign"
	"github.com/leatlog/leat/internal/app/plan"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/state"
)

// protocol returns the name of the group protocol with a hash of the tasks: the sub-topologies and the topics that each
// of them reads. A group has members of one protocol at a time, so programs with different tasks never share them.
func (a *App) protocol() string {
	h := fnv.New64a()
	for i := range a.plan.SubTopologies {
		var topics []string
		for _, s := range a.plan.SubTopologies[i].Sources {
			if !s.Redrive { // another version of Leat may not know it
				topics = append(topics, s.FullName(a.cfg.AppID))
			}
		}
		slices.Sort(topics)
		fmt.Fprintln(h, i, topics)
	}
	return fmt.Sprintf("%s-%016x", assign.Protocol, h.Sum64())
}

// awaitOthers reports that the group does not admit this process yet.
func (a *App) awaitOthers(err error) {
	err = fmt.Errorf("the group has processes with another topology, whose tasks differ: this process waits until they have left: %w", err)
	a.log.Warn().Err(err).Msg("waiting for processes with another topology")
	a.status.report(err)
}

// newGroup creates the group membership.
func (a *App) newGroup() *client.Group {
	topics, _, _ := a.plan.Topics(a.cfg.AppID)
	return a.client.NewGroup(client.GroupConfig{
		Group: a.cfg.AppID, InstanceID: a.cfg.InstanceID, Protocol: a.protocol(), Topics: slices.Compact(slices.Sorted(slices.Values(topics))),
		SessionTimeout: a.cfg.SessionTimeout,
		UserData:       a.userData, Assign: a.assign, Assigned: a.assigned, Lost: a.lost,
		Joining: a.joining, OtherProtocol: a.awaitOthers,
	})
}

// userData returns what this process tells the leader of the group.
func (a *App) userData() []byte {
	a.status.setAssigned(false)
	m := assign.Member{Capacity: a.cfg.Workers, Address: a.cfg.published(a.queryAddress), Liveness: a.endpoint()}
	a.mu.Lock()
	m.Process = a.process
	m.Asked = a.asked
	m.Owned = slices.SortedFunc(maps.Keys(a.owned), assign.CompareTasks)
	a.mu.Unlock()
	m.Standbys, m.Restored = a.held()
	return assign.AppendMember(nil, m)
}

// held returns the standbys of this process, and how many changelog offsets it has of the state of each task: everything
// for running tasks, the progress of standbys, and the checkpoints of other stores on disk.
func (a *App) held() (standbys []plan.TaskID, out []assign.Restored) {
	reached := make(map[plan.TaskID]uint64)
	for _, b := range a.standbys.following() {
		standbys = append(standbys, b.id)
		reached[b.id] = b.reached()
	}
	q := a.queries.Load()
	disk, _ := a.disk.(interface {
		Held(task, store string) (state.Position, bool)
	})
	for _, id := range a.layout.Load().Tasks {
		specs := a.plan.Of(id).Logged()
		if len(specs) == 0 {
			continue
		}
		sum, followed := reached[id]
		if !followed && disk != nil {
			for _, spec := range specs {
				// What is of a changelog that has been deleted counts for nothing.
				log := a.ids.last(plan.ChangelogTopic(a.cfg.AppID, spec.Name))
				if p, ok := disk.Held(id.String(), spec.Name); ok && !spec.InMemory && p.Log.Matches(log) {
					sum += uint64(max(0, p.Offset))
				}
			}
		}
		if q != nil && q.runs(id) {
			sum = assign.Current
		}
		if sum > 0 {
			out = append(out, assign.Restored{Task: id, Offset: sum})
		}
	}
	return standbys, out
}

// endsTimeout limits how long an assignment waits for the ends of the changelogs.
const endsTimeout = 5 * time.Second

// changelogEnds returns the sum of the changelog ends of each task with state. If the cluster does not answer, it uses
// the highest offset that a member has.
func (a *App) changelogEnds(ctx context.Context, members []assign.Member) map[plan.TaskID]uint64 {
	ends := make(map[plan.TaskID]uint64)
	var partitions []client.Partition
	tasks := a.layout.Load().Tasks
	for _, id := range tasks {
		for _, spec := range a.plan.Of(id).Logged() {
			ends[id] = 0
			partitions = append(partitions, a.changelogPartition(id, spec))
		}
	}
	if len(partitions) == 0 {
		return ends
	}
	ctx, cancel := context.WithTimeout(ctx, endsTimeout)
	defer cancel()
	offsets, err := a.client.ListOffsets(ctx, partitions, client.LatestOffset, true)
	if err != nil {
		a.log.Warn().Err(err).Msg("looking up the ends of the changelogs failed; assigning tasks to the processes with most of their state")
		for _, m := range members {
			for _, r := range m.Restored {
				if _, stateful := ends[r.Task]; stateful && r.Offset != assign.Current {
					ends[r.Task] = max(ends[r.Task], r.Offset)
				}
			}
		}
		return ends
	}
	for _, id := range tasks {
		for _, spec := range a.plan.Of(id).Logged() {
			ends[id] += uint64(max(0, offsets[a.changelogPartition(id, spec)]))
		}
	}
	return ends
}

// assign assigns the tasks to the members. Only the leader of the group calls it.
func (a *App) assign(ctx context.Context, members []client.Member) ([]client.Assignment, error) {
	list := make([]assign.Member, len(members))
	for i, m := range members {
		decoded, err := assign.DecodeMember(m.UserData)
		if err != nil {
			return nil, fmt.Errorf("member %q of group %q: %w", m.ID, a.cfg.AppID, err)
		}
		decoded.ID = m.ID
		list[i] = decoded
	}
	a.refreshSoon(ctx)
	layout := a.layout.Load()
	shares, moving := assign.Cooperative(assign.Goal{
		Tasks: layout.Tasks, Ends: a.changelogEnds(ctx, list), Standbys: a.cfg.StandbyReplicas,
		AcceptableLag: uint64(*a.cfg.AcceptableRecoveryLag), WarmUps: a.cfg.MaxWarmupReplicas,
	}, list)
	owners, peers := assign.Owners(shares, list), assign.Peers(list)
	copyOf := make(map[string]string)
	for copied := range assign.Copies(list) {
		copyOf[copied] = list[slices.IndexFunc(list, func(m assign.Member) bool { return m.ID == copied })].Process
	}
	out := make([]client.Assignment, len(shares))
	standbys := 0
	for i, s := range shares {
		standbys += len(s.Standbys)
		told := assign.Told{CopyOf: copyOf[s.Member], GivesUp: s.GivesUp, Tasks: s.Tasks, Standbys: s.Standbys, Owners: owners, Peers: peers}
		out[i] = client.Assignment{Member: s.Member, UserData: assign.AppendTold(nil, told), Partitions: make(map[string][]int32)}
		for _, p := range a.reads(layout, s.Tasks...) {
			out[i].Partitions[p.Topic] = append(out[i].Partitions[p.Topic], p.Partition)
		}
	}
	a.log.Info().Int("members", len(members)).Int("tasks", len(layout.Tasks)).Int("moving", moving).Int("standbys", standbys).Msg("assigned the tasks")
	return out, nil
}

// assigned applies an assignment. It first commits and closes the tasks that leave, then opens the new ones, and then
// starts the standbys, which may follow tasks that have just left. It returns true to request another assignment if this
// process has given up tasks that wait for a new owner, if it replaces a process that died before it could request
// one, or if the other processes must learn its new id.
func (a *App) assigned(userData []byte) (rejoin bool, err error) {
	if a.stopping.Load() {
		return false, nil
	}
	told, err := assign.DecodeTold(userData)
	if err != nil {
		return false, err
	}
	renamed, err := a.stopSharing(told.CopyOf)
	if err != nil {
		return false, err
	}
	a.peers.follow(told.Peers)
	a.queries.Load().setOwners(told.Owners)
	if err := a.learn(told); err != nil {
		return false, err
	}
	a.mu.Lock()
	before := a.owned
	a.mu.Unlock()
	placed := a.place(told.Tasks, before)
	// Tasks that read more partitions than before are opened again.
	layout := a.layout.Load()
	reopened := func(id plan.TaskID) bool {
		return a.assignedBy != layout && !slices.Equal(a.reads(a.assignedBy, id), a.reads(layout, id))
	}
	closing := make(map[*worker]<-chan struct{})
	for _, w := range a.workers {
		var leave []plan.TaskID
		for id, at := range before {
			if to, stays := placed[id]; at == w.index && (!stays || to != at || reopened(id)) {
				leave = append(leave, id)
			}
		}
		if len(leave) > 0 {
			closing[w] = w.revoke(leave)
		}
	}
	for w, done := range closing {
		w.await(done)
	}
	rejoin = told.GivesUp || renamed
	for id := range before {
		_, stays := placed[id]
		rejoin = rejoin || !stays
	}
	a.standbys.settle(told.Standbys, placed)
	a.mu.Lock()
	a.owned = placed
	if rejoin {
		a.asked++
	}
	a.mu.Unlock()
	for _, w := range a.workers {
		var come []plan.TaskID
		for id, to := range placed {
			if at, had := before[id]; to == w.index && (!had || at != to || reopened(id)) {
				come = append(come, id)
			}
		}
		if len(come) > 0 {
			slices.SortFunc(come, assign.CompareTasks)
			a.status.addRestoring(len(come))
			w.post(func() { w.open(come) })
		}
	}
	a.assignedBy = layout
	a.standbys.follow(told.Standbys)
	a.metrics.tasks.Set(float64(len(placed)))
	a.log.Info().Int("tasks", len(placed)).Int("standbys", len(told.Standbys)).Bool("more_to_come", rejoin).Msg("applied the assignment")
	a.status.setAssigned(!rejoin)
	return rejoin, nil
}

// learnTimeout limits how long a process waits until its broker knows the partitions of an assigned task.
const learnTimeout = 30 * time.Second

// learn waits until this process knows all tasks of an assignment. The leader may have seen new partitions earlier.
func (a *App) learn(told assign.Told) error {
	tasks := slices.Clone(told.Tasks)
	for _, s := range told.Standbys {
		tasks = append(tasks, s.Task)
	}
	unknown := func() int {
		layout := a.layout.Load()
		return slices.IndexFunc(tasks, func(id plan.TaskID) bool { return !layout.Has(id) })
	}
	ctx, cancel := context.WithTimeout(context.Background(), learnTimeout)
	defer cancel()
	for unknown() >= 0 && !a.stopping.Load() {
		if _, err := a.refresh(ctx); err != nil && ctx.Err() == nil {
			return err
		}
		if i := unknown(); i >= 0 && !pauseFor(ctx, learnTimeout/100) {
			return fmt.Errorf("the leader of the group has assigned task %s, but this process finds no topic with such a partition: "+
				"check that all processes of the app use the same cluster", tasks[i])
		}
	}
	return nil
}

// place assigns the tasks of this process to its workers and moves as few as possible.
func (a *App) place(tasks []plan.TaskID, before map[plan.TaskID]int) map[plan.TaskID]int {
	members := make([]assign.Member, len(a.workers))
	for i := range members {
		members[i].ID = fmt.Sprintf("%06d", i)
	}
	for id, at := range before {
		members[at].Owned = append(members[at].Owned, id)
	}
	placed := make(map[plan.TaskID]int, len(tasks))
	for _, share := range assign.Assign(tasks, members) {
		w, err := strconv.Atoi(share.Member)
		if err != nil {
			panic(err) // impossible: it is an ID from above
		}
		for _, id := range share.Tasks {
			placed[id] = w
		}
	}
	return placed
}

// lost closes all tasks, because the group has assigned them to other processes.
func (a *App) lost(err error) {
	a.log.Warn().Err(err).Msg("the group has removed this process; its tasks start again from their last commit")
	a.status.report(err)
	a.status.setAssigned(false)
	closing := make([]<-chan struct{}, len(a.workers))
	for i, w := range a.workers {
		closing[i] = w.lose()
	}
	for i, w := range a.workers {
		w.await(closing[i])
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.owned = make(map[plan.TaskID]int)
}
