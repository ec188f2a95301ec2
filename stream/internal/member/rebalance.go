package member

import (
	"context"
	"fmt"
	"hash/fnv"
	"maps"
	"slices"
	"time"

	"github.com/leatlog/leat/internal/engine/assign"
	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/health/monitor"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/lifecycle/deploy"
	"github.com/leatlog/leat/internal/pause"
	"github.com/leatlog/leat/internal/rollup/rollupinfo"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/stream/internal/runner"
)

// protocol returns the group protocol's name, which includes a hash of the sub-topologies, their source topics and
// the [deploy.Manifest.Structure]. A group admits only one protocol at a time, so incompatible programs never run
// side by side.
func (m *Member) protocol() string {
	h := fnv.New64a()
	for i := range m.cfg.Plan.SubTopologies {
		var topics []string
		for _, s := range m.cfg.Plan.SubTopologies[i].Sources {
			if !s.Redrive { // omit redrive topics, so that Leat versions without them compute the same hash
				topics = append(topics, s.FullName(m.cfg.App))
			}
		}
		slices.Sort(topics)
		fmt.Fprintln(h, i, topics)
		if slices.ContainsFunc(m.cfg.Plan.SubTopologies[i].Operators, func(o plan.Operator) bool { return len(o.Rules) > 0 }) {
			fmt.Fprintln(h, rollupinfo.Protocol)
		}
	}
	fmt.Fprint(h, deploy.NewManifest(m.cfg.Plan, m.cfg.App, nil).Structure())
	return fmt.Sprintf("%s-%016x", assign.Protocol, h.Sum64())
}

// awaitOthers reports that the group does not admit this process yet.
func (m *Member) awaitOthers(err error) {
	if !m.cfg.Monitor.Health().WaitsForOthers {
		m.log.Info().Msg(monitor.WaitingMessage)
	}
	m.cfg.Monitor.SetWaitsForOthers(true)
	m.wasAway.Store(true)
	err = fmt.Errorf("the group has processes with another topology, whose stores, outputs or migrations differ: this process waits until they have left: %w", err)
	m.cfg.Monitor.Report(err)
}

// held returns this process's standbys, and how much of each task's changelog it has applied locally. A running task
// is fully caught up. A standby reports its progress, and any other store on disk reports its checkpoint.
func (m *Member) held() (standbys []plan.TaskID, out []assign.Restored) {
	_, reached := m.parts.Standbys.Following()
	standbys = slices.SortedFunc(maps.Keys(reached), assign.CompareTasks)
	disk, _ := m.cfg.Disk.(interface {
		Held(task, store string) (state.Position, bool)
	})
	for _, id := range m.cfg.Topics.Layout().Tasks {
		specs := m.cfg.Plan.Of(id).Logged()
		if len(specs) == 0 {
			continue
		}
		sum, followed := reached[id]
		if !followed && disk != nil {
			for _, spec := range specs {
				// Ignore the checkpoint if the changelog has been recreated since.
				log := m.cfg.TopicIDs.LastID(plan.ChangelogTopic(m.cfg.App, spec))
				if p, ok := disk.Held(id.String(), spec.Name); ok && !spec.InMemory && p.Log.Matches(log) {
					sum += uint64(max(0, p.Offset))
				}
			}
		}
		if m.cfg.Monitor.Task(id) != nil {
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

// changelogEnds returns each stateful task's changelog end offsets, summed over its stores. If the cluster doesn't
// answer, it falls back to the highest offset that any member has reported.
func (m *Member) changelogEnds(ctx context.Context, members []assign.Member) map[plan.TaskID]uint64 {
	ends := make(map[plan.TaskID]uint64)
	var partitions []client.Partition
	tasks := m.cfg.Topics.Layout().Tasks
	for _, id := range tasks {
		for _, spec := range m.cfg.Plan.Of(id).Logged() {
			ends[id] = 0
			partitions = append(partitions, m.changelog(id, spec))
		}
	}
	if len(partitions) == 0 {
		return ends
	}
	ctx, cancel := context.WithTimeout(ctx, endsTimeout)
	defer cancel()
	offsets, err := m.cfg.Client.ListOffsets(ctx, partitions, client.LatestOffset, true)
	if err != nil {
		m.log.Warn().Err(err).Msg("looking up the ends of the changelogs failed; assigning tasks to the processes with most of their state")
		for _, other := range members {
			for _, r := range other.Restored {
				if _, stateful := ends[r.Task]; stateful && r.Offset != assign.Current {
					ends[r.Task] = max(ends[r.Task], r.Offset)
				}
			}
		}
		return ends
	}
	for _, id := range tasks {
		for _, spec := range m.cfg.Plan.Of(id).Logged() {
			ends[id] += uint64(max(0, offsets[m.changelog(id, spec)]))
		}
	}
	return ends
}

// learnTimeout limits how long a process waits until its broker knows the partitions of an assigned task.
const learnTimeout = 30 * time.Second

// learn waits until this process knows all tasks of an assignment. The leader may have seen new partitions earlier.
func (m *Member) learn(told assign.Told) error {
	tasks := slices.Clone(told.Tasks)
	for _, s := range told.Standbys {
		tasks = append(tasks, s.Task)
	}
	unknown := func() int {
		layout := m.cfg.Topics.Layout()
		return slices.IndexFunc(tasks, func(id plan.TaskID) bool { return !layout.Has(id) })
	}
	ctx, cancel := context.WithTimeout(context.Background(), learnTimeout)
	defer cancel()
	for unknown() >= 0 && !m.stopping.Load() {
		if _, err := m.cfg.Watcher.Refresh(ctx); err != nil && ctx.Err() == nil {
			return err
		}
		if i := unknown(); i >= 0 && !pause.For(ctx, learnTimeout/100) {
			return fmt.Errorf("the leader of the group has assigned task %s, but this process finds no topic with such a partition: "+
				"check that all processes of the app use the same cluster", tasks[i])
		}
	}
	return nil
}

func (m *Member) changelog(id plan.TaskID, spec state.Spec) client.Partition {
	return client.Partition{Topic: plan.ChangelogTopic(m.cfg.App, spec), Partition: id.Partition}
}

// userData returns what this process tells the leader of the group. It is called before each join.
func (m *Member) userData() []byte {
	if m.fenced.Load() {
		m.lost(client.ErrFenced)
	}
	m.cfg.Monitor.SetAssigned(false)
	self := assign.Member{
		Capacity: m.cfg.Workers, Address: m.parts.Address, Liveness: m.endpoint(), Version: m.version(),
	}
	m.mu.Lock()
	self.Process = m.process
	self.Asked = m.asked
	self.Owned = m.placement.Tasks()
	m.mu.Unlock()
	self.Standbys, self.Restored = m.held()
	return assign.AppendMember(nil, self)
}

// lead assigns the tasks to the members. Only the leader of the group calls it.
func (m *Member) lead(ctx context.Context, joined []client.Member) ([]client.Assignment, error) {
	members := make([]assign.Member, len(joined))
	for i, j := range joined {
		var err error
		members[i], err = assign.DecodeMember(j.UserData)
		if err != nil {
			return nil, fmt.Errorf("member %q of group %q: %w", j.ID, m.cfg.App, err)
		}
		members[i].ID = j.ID
	}
	if err := m.settle(ctx, !slices.ContainsFunc(members, func(other assign.Member) bool { return len(other.Owned) > 0 })); err != nil {
		return nil, err
	}
	soon, cancel := context.WithTimeout(ctx, endsTimeout) // keep this short, because the whole group is waiting
	defer cancel()
	if _, err := m.cfg.Watcher.Refresh(soon); err != nil {
		m.cfg.Monitor.Fail(err)
	}
	layout := m.cfg.Topics.Layout()
	goal := m.cfg.Goal
	goal.Tasks = layout.Tasks
	goal.Ends = m.changelogEnds(ctx, members)
	told, moving := assign.Lead(goal, members)
	out := make([]client.Assignment, len(joined))
	standbys := 0
	for i, j := range joined {
		standbys += len(told[j.ID].Standbys)
		out[i] = client.Assignment{Member: j.ID, UserData: assign.AppendTold(nil, told[j.ID]), Partitions: make(map[string][]int32)}
		for _, p := range m.cfg.Topics.Reads(layout, told[j.ID].Tasks...) {
			out[i].Partitions[p.Topic] = append(out[i].Partitions[p.Topic], p.Partition)
		}
	}
	m.log.Info().Int("members", len(members)).Int("tasks", len(layout.Tasks)).Int("moving", moving).Int("standbys", standbys).Msg("assigned the tasks")
	return out, nil
}

// assigned applies an assignment. It commits and closes the revoked tasks, opens the new tasks, and finally starts
// the standbys, which may follow tasks that were just revoked.
//
// It requests another rebalance if:
//
//   - this process has given up tasks that need a new owner,
//   - it replaces a process that died before requesting that rebalance, or
//   - its ID has changed.
func (m *Member) assigned(userData []byte) (rejoin bool, err error) {
	if m.stopping.Load() {
		return false, nil
	}
	m.cfg.Monitor.SetWaitsForOthers(false)
	told, err := assign.DecodeTold(userData)
	if err != nil {
		return false, err
	}
	if err := m.settle(m.running, len(told.Tasks) > 0); err != nil {
		return false, err
	}
	if err := m.cfg.BeforeStores(m.running); err != nil {
		return false, err
	}
	renamed, err := m.stopSharing(told.CopyOf)
	if err != nil {
		return false, err
	}
	m.watchPeers(told.Peers)
	m.parts.SetOwners(told.Owners)
	if err := m.learn(told); err != nil {
		return false, err
	}
	layout := m.cfg.Topics.Layout()
	change := m.Tasks().Place(told.Tasks, m.cfg.Workers, func(id plan.TaskID) bool { // reopen a task whose set of partitions has changed
		return m.assignedBy != layout && !slices.Equal(m.cfg.Topics.Reads(m.assignedBy, id), m.cfg.Topics.Reads(layout, id))
	})
	m.assignedBy = layout
	m.eachRunner(func(i int, r *runner.Runner) func() {
		if len(change.Revoke[i]) == 0 {
			return func() {}
		}
		return r.Revoke(change.Revoke[i])
	})
	m.parts.Standbys.Settle(told.Standbys, change.Next)
	rejoin = told.GivesUp || renamed || change.GivesUp
	m.update(func() {
		m.placement = change.Next
		if rejoin {
			m.asked++
		}
	})
	for i, r := range m.parts.Runners {
		r.Open(change.Open[i])
	}
	m.parts.Standbys.Follow(told.Standbys)
	m.log.Debug().Int("tasks", len(change.Next)).Int("standbys", len(told.Standbys)).Bool("more_to_come", rejoin).Msg("applied the assignment")
	m.cfg.Monitor.SetAssigned(!rejoin)
	return rejoin, nil
}

// settle prepares for an assignment. It records the plan in the cluster if necessary (see [Config.Settle]),
// and calls Config.BeforeTasks before the first task. An error stops the app.
func (m *Member) settle(ctx context.Context, hasTasks bool) error {
	err := m.cfg.Settle(ctx, hasTasks, m.wasAway.Load())
	if err == nil && hasTasks && !m.prepared {
		err = m.cfg.BeforeTasks(ctx)
		m.prepared = err == nil
	}
	if err != nil && ctx.Err() == nil {
		m.cfg.Monitor.Fail(err)
	}
	m.wasAway.Store(err != nil)
	return err
}

// lost closes all tasks, because the group has assigned them to other processes.
func (m *Member) lost(err error) {
	m.wasAway.Store(true)
	m.log.Warn().Err(err).Msg("the group has removed this process; its tasks start again from their last commit")
	m.cfg.Monitor.Report(err)
	m.cfg.Monitor.SetAssigned(false)
	m.eachRunner(func(_ int, r *runner.Runner) func() { return r.Lose() })
	m.fenced.Store(false)
	m.update(func() { m.placement = nil })
}

// Fenced is called when a worker has closed its tasks because the group rejected its offsets. All workers commit as
// the same member, so the process must give up all of its tasks before rejoining.
//
// Fenced leaves that to the group's goroutine, which may be applying an assignment right now. If Fenced changed the
// placement itself, the change could be overwritten, or could remove tasks that a worker is about to open.
func (m *Member) Fenced() {
	m.fenced.Store(true)
	m.Group.Rejoin()
}
