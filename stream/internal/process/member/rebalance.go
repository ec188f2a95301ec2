package member

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/pause"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/stream/internal/engine/assign"
	"github.com/leatlog/leat/stream/internal/lifecycle/transition"
	"github.com/leatlog/leat/stream/internal/process/runner"
)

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
				log := m.cfg.IDs.LastID(plan.ChangelogTopic(m.cfg.App, spec))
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

// userData returns what this process tells the leader of the group. It is called before each join.
func (m *Member) userData() []byte {
	if m.fenced.Load() {
		m.lost(client.ErrFenced)
	}
	m.cfg.Monitor.SetAssigned(false)
	self := assign.Member{
		Capacity: m.cfg.Workers, Address: m.parts.Address, Liveness: m.endpoint(), Version: m.version(),
		Program: m.cfg.Deployer.Program(), IsDraining: m.isDraining, Outline: m.outline(),
	}
	m.mu.Lock()
	self.Process = m.process
	self.Asked = m.asked
	self.Owned = m.placement.Tasks()
	self.Status = m.status
	m.isJoining = true
	m.mu.Unlock()
	m.joinedAs = self.Standing()
	self.Standbys, self.Restored = m.held()
	return assign.AppendMember(nil, self)
}

// assigned applies an assignment. It requests another rebalance if:
//
//   - the assignment is outdated,
//   - this process has begun to drain or has given up tasks, which the others are waiting for,
//   - it replaces a process that died before requesting that rebalance, or
//   - its ID has changed.
func (m *Member) assigned(userData []byte) (rejoin bool, err error) {
	if m.stopping.Load() {
		return false, nil
	}
	defer func() {
		if rejoin {
			m.update(func() { m.asked++ })
		}
	}()
	told, err := assign.DecodeTold(userData)
	if err != nil || m.mayBeInherited(told) {
		return true, err
	}
	isAdmitted := told.Census.Admits(m.cfg.Deployer.Program())
	if isAdmitted {
		if err := m.settle(m.running, len(told.Tasks) > 0); errors.Is(err, transition.ErrConflict) {
			return true, nil
		} else if err != nil {
			return false, err
		}
		m.cfg.Monitor.SetWaitsForOthers(false)
	} else if told.Census.Program != m.cfg.Deployer.Program() {
		m.wasAway.Store(true)
	}
	renamed, err := m.stopSharing(told.CopyOf)
	if err != nil {
		return false, err
	}
	m.watchPeers(told.Peers)
	m.parts.SetCensus(told.Census)
	if err := m.learn(told); err != nil {
		return false, err
	}
	wasDraining := m.isDraining
	m.isDraining = isAdmitted && told.Census.Phase == transition.Drain
	beginsDrain := m.isDraining && !wasDraining
	if beginsDrain {
		m.log.Info().Msg("draining the app for a handover to another version")
		m.parts.BeginDrain()
	}
	givesUp := m.moveTasks(told, wasDraining && !m.isDraining)
	isOutdated := m.publish(told.Census)
	rejoin = told.GivesUp || givesUp || renamed || beginsDrain || isOutdated
	m.log.Debug().Int("tasks", len(told.Tasks)).Int("standbys", len(told.Standbys)).Str("phase", string(told.Census.Phase)).
		Bool("more_to_come", rejoin).Msg("applied the assignment")
	m.cfg.Monitor.SetAssigned(isAdmitted && !m.isDraining && !rejoin)
	return rejoin, nil
}

// moveTasks commits and closes the revoked tasks, opens the new tasks, and finally starts the standbys, which may follow
// tasks that were just revoked. A task can't stop draining, so all tasks are reopened if endsDrain is set.
func (m *Member) moveTasks(told assign.Told, endsDrain bool) (givesUp bool) {
	layout := m.cfg.Topics.Layout()
	change := m.Tasks().Place(told.Tasks, m.cfg.Workers, func(id plan.TaskID) bool {
		hasOtherPartitions := m.assignedBy != layout && !slices.Equal(m.cfg.Topics.Reads(m.assignedBy, id), m.cfg.Topics.Reads(layout, id))
		return endsDrain || hasOtherPartitions
	})
	m.assignedBy = layout
	m.eachRunner(func(i int, r *runner.Runner) func() {
		if len(change.Revoke[i]) == 0 {
			return func() {}
		}
		return r.Revoke(change.Revoke[i])
	})
	if endsDrain {
		m.parts.EndDrain()
	}
	m.parts.Standbys.Settle(told.Standbys, change.Next)
	m.update(func() { m.placement = change.Next })
	for i, r := range m.parts.Runners {
		r.Open(change.Open[i])
	}
	m.parts.Standbys.Follow(told.Standbys)
	return change.GivesUp
}

// settle prepares for an assignment. It records the plan in the cluster if necessary (see [Config.Settle]),
// and calls Config.BeforeTasks before the first task. Any error but [transition.ErrConflict] stops the app.
func (m *Member) settle(ctx context.Context, hasTasks bool) error {
	err := m.cfg.Settle(ctx, hasTasks, m.wasAway.Load())
	if err == nil && hasTasks && !m.prepared {
		err = m.cfg.BeforeTasks(ctx)
		m.prepared = err == nil
	}
	if err != nil && ctx.Err() == nil && !errors.Is(err, transition.ErrConflict) {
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
