package appsim

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/broker/brokersim"
	kafka "github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/stream/internal/engine/assign"
	apptask "github.com/leatlog/leat/stream/internal/engine/task"
	"github.com/leatlog/leat/stream/internal/engine/worker"
	"github.com/leatlog/leat/stream/internal/health/symptom"
	"github.com/leatlog/leat/stream/internal/lifecycle/transition"
	"github.com/leatlog/leat/stream/report"
)

// stopTimeout is the time limit for the final commit before tasks move or a process stops.
const stopTimeout = 4 * time.Second

// appProcess is one simulated process of the app. It stands in for package stream: it joins the consumer group and
// hands tasks to its workers. The assignment itself is computed by the real package assign.
type appProcess struct {
	app    *streamApp
	client *brokersim.Client
	s      *brokersim.Scheduler
	life   *brokersim.Life
	name   string // for the log
	stores *diskBackend
	cfg    *worker.Config
	member brokersim.Member

	workers   []*appWorker
	placement assign.Placement
	standbys  map[plan.TaskID]*appStandby
	progress  map[int]plan.Progress // by sub-topology
	watch     stallWatch
	stalls    []symptom.Stall // the stalls that its health report would show
	asked     uint64          // number of rebalances that it has requested

	applying       bool // an assignment is being applied; heartbeats continue, but rejoining has to wait
	fenced         bool // the group has refused the offsets of a worker
	rejoin         bool // the process should rejoin the group to trigger a rebalance
	stopping, gone bool
	atFailpoint    func(step string) // if set, called at each step of a commit
}

// start starts a process with one or two workers.
func (h *appHost) start() *appProcess {
	a := h.app
	s := h.app.c.s
	p := &appProcess{
		app: a, client: h.client, s: s, life: s.NewLife(), name: h.disk.process,
		standbys: map[plan.TaskID]*appStandby{}, watch: stallWatch{}, progress: map[int]plan.Progress{},
	}
	p.stores = h.disk.mount(a.c)
	instance := ""
	if h.static {
		instance = h.name
	}
	p.member = a.group.NewMember(h.client, instance, p, p.lost)
	p.cfg = &worker.Config{
		App: appName, Plan: a.plan, ExactlyOnce: true, Now: a.clock(), Topics: appTopics{p}, Observer: appObserver{p: p},
		Pause: func(ctx context.Context, d time.Duration) bool {
			s.Sleep(d)
			return ctx.Err() == nil
		},
		CommitInterval: a.commitInterval, TransactionTimeout: brokersim.TransactionTimeout,
		CheckpointInterval: s.Between(time.Second, 20*time.Second),
		UncommittedBytes:   1024 << s.Random.IntN(10),
		RestartTask:        func(report.TaskFailure) bool { return true },
		Backend:            func(state.Spec) state.Backend { return p.stores },
		CacheBytes:         func() int { return 256 << s.Random.IntN(8) },  // sometimes small enough to overflow
		SortBytes:          func() int { return 2048 << s.Random.IntN(8) }, // sometimes small enough to overflow
		Spill:              func() apptask.Spill { return &faultySpill{p: p} },
		Sparing:            apptask.Sparing{PausePerTask: apptask.DefaultSparing.PausePerTask, RecordsPerWatermark: 1 << s.Random.IntN(8)},
		Alignment:          &worker.Alignment{Lead: 16 << s.Random.IntN(8)},
		Standby:            p.promote,
		Listeners:          a.listeners,
		OverlapOffsets:     a.c.cfg.Seed%4 != 0,
		Failpoint: func(step string) {
			if p.atFailpoint != nil {
				p.atFailpoint(step)
			}
		},
	}
	for n := range 1 + s.Random.IntN(2) {
		p.workers = append(p.workers, p.newWorker(fmt.Sprintf("%s-%d", h.disk.process, n)))
	}
	a.c.Say("process %s starts with %d workers", p.name, len(p.workers))
	a.processes = append(a.processes, p)
	p.life.Go(p.run)
	p.life.Go(p.watchStalls)
	for _, sub := range a.plan.SubTopologies {
		if sub.NeedsProgress() {
			p.life.Go(func() { p.track(sub.ID) })
		}
	}
	return p
}

// run keeps the process in the group until it stops.
func (p *appProcess) run() {
	s := p.s
	m := p.member
	for ; p.applying || (!p.stopping && !m.Replaced()); s.Sleep(s.Between(10*time.Millisecond, 150*time.Millisecond)) {
		if !p.applying && (p.fenced || p.rejoin) {
			if p.fenced {
				m.Drop()
			}
			p.fenced = false
			p.rejoin = false
			m.Rejoin()
			p.asked++
		}
		if m.Joined() || !p.applying {
			m.Beat()
		}
	}
	p.onWorkers(func(w *appWorker, _ int) {
		ctx, cancel := p.timeout(w.ctx, stopTimeout)
		defer cancel()
		if err := w.Stop(ctx); err != nil {
			p.app.c.Say("the last commit of worker %s failed: %v", w.name, err)
		}
		w.stopped = true
	})
	p.keepStandbys(nil, nil)
	if !m.Replaced() {
		m.Leave()
	}
	p.gone = true
}

// timeout is [context.WithTimeout] in virtual time.
func (p *appProcess) timeout(ctx context.Context, d time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	p.life.After(d, cancel)
	return ctx, cancel
}

// onWorkers runs f on each worker between steps, and waits for all of them. If the process is stopping, workers that
// take longer than stopTimeout are interrupted.
func (p *appProcess) onWorkers(f func(w *appWorker, index int)) {
	left := len(p.workers)
	done := p.s.NewBell()
	for i, w := range p.workers {
		inTime := func() bool { return false }
		if p.stopping {
			inTime = p.life.AfterFunc(stopTimeout, w.interrupt)
		}
		w.post(func() {
			inTime()
			f(w, i)
			left--
			done.Ring()
		})
	}
	for left > 0 {
		done.Wait()
	}
}

// fail stops the process because a worker can't continue. Giving up after repeated producer or store failures is
// legitimate. Any other error is a violation.
func (p *appProcess) fail(w *appWorker, err error) {
	c := p.app.c
	if !errors.Is(err, kafka.ErrProducerFailed) && !errors.Is(err, state.ErrDamaged) {
		c.Fail("I7: worker %s has failed: %v", w.name, err)
	} else if !p.stopping {
		c.Say("worker %s gives up: %v", w.name, err)
		c.stats.ProcessesGivenUp++
	}
	p.stopping = true
}

// lost closes all tasks without a commit, because other processes may have them.
func (p *appProcess) lost() {
	for p.applying {
		p.s.Sleep(10 * time.Millisecond)
	}
	for _, w := range p.workers {
		w.interrupt()
	}
	p.onWorkers(func(w *appWorker, _ int) {
		if !w.stopped {
			w.Lose()
			w.ctx, w.cancel = context.WithCancel(context.Background())
		}
	})
	p.placement = nil
}

// Joining implements [brokersim.Assignor]. It describes the process's tasks and local state to the group leader. The tasks keep
// running during the rebalance.
func (p *appProcess) Joining() (userData []byte, ok bool) {
	m := assign.Member{Capacity: len(p.workers), Asked: p.asked, Owned: p.placement.Tasks()}
	for _, id := range p.app.layout.Tasks {
		held := p.stores.checkpoints(id, p.app.plan.Of(id).Logged())
		if b := p.standbys[id]; b != nil {
			m.Standbys = append(m.Standbys, id)
			held = b.reached()
		}
		if p.runs(id) {
			held = assign.Current
		}
		if held > 0 {
			m.Restored = append(m.Restored, assign.Restored{Task: id, Offset: held})
		}
	}
	return assign.AppendMember(nil, m), true
}

// runs reports whether a task is restored and has started.
func (p *appProcess) runs(id plan.TaskID) bool {
	w, ok := p.placement[id]
	return ok && slices.ContainsFunc(p.workers[w].tasks(), func(t *worker.Task) bool { return t.ID == id && t.Running() })
}

// Assign implements [brokersim.Assignor].
func (p *appProcess) Assign(joined []kmsg.JoinGroupResponseMember) []kmsg.ConsumerMemberAssignment {
	a := p.app
	members := make([]assign.Member, len(joined))
	for i := range joined {
		metadata := kmsg.NewConsumerMemberMetadata()
		err := metadata.ReadFrom(joined[i].ProtocolMetadata)
		if err == nil {
			members[i], err = assign.DecodeMember(metadata.UserData)
		}
		if err != nil {
			a.c.Fail("I7: process %s cannot read the metadata of member %s: %v", p.name, joined[i].MemberID, err)
		}
		members[i].ID = joined[i].MemberID
	}
	goal := a.goal
	goal.Ends = p.changelogEnds()
	told, _ := assign.LeadPrograms(transition.Census{Program: members[0].Program, AllowsTasks: true}, goal, members) // the app never deploys
	list := make([]kmsg.ConsumerMemberAssignment, len(members))
	for i := range members {
		share := told[members[i].ID]
		list[i].UserData = assign.AppendTold(nil, share)
		for _, id := range share.Tasks {
			for _, topic := range a.layout.Reads(a.plan, appName, id) {
				list[i].Topics = append(list[i].Topics, kmsg.ConsumerMemberAssignmentTopic{Topic: topic, Partitions: []int32{id.Partition}})
			}
		}
	}
	return list
}

// changelogEnds returns the sum of each task's changelog end offsets. The sums only serve to estimate where a task
// would restore fastest, so they are taken from the checker instead of the cluster.
func (p *appProcess) changelogEnds() map[plan.TaskID]uint64 {
	ends := map[plan.TaskID]uint64{}
	for _, id := range p.app.layout.Tasks {
		for _, spec := range p.app.plan.Of(id).Logged() {
			ends[id] += uint64(p.app.c.CommittedEnd(fromKafka(p.cfg.Changelog(id, spec))))
		}
	}
	return ends
}

// Assigned implements [brokersim.Assignor]. It applies the assignment in the background.
func (p *appProcess) Assigned(userData []byte) {
	told, err := assign.DecodeTold(userData)
	if err != nil {
		p.app.c.Fail("I7: process %s cannot read its assignment: %v", p.name, err)
		return
	}
	p.app.c.Say("process %s gets the tasks %v and the standbys %v", p.name, told.Tasks, told.Standbys)
	p.applying = true
	p.life.Go(func() {
		change := p.placement.Place(told.Tasks, len(p.workers), func(plan.TaskID) bool { return false })
		if slices.ContainsFunc(change.Revoke, func(ids []plan.TaskID) bool { return len(ids) > 0 }) {
			p.onWorkers(func(w *appWorker, i int) {
				p.app.c.stats.TasksRevoked += len(change.Revoke[i])
				ctx, cancel := p.timeout(w.ctx, stopTimeout)
				defer cancel()
				w.Revoke(ctx, change.Revoke[i])
			})
		}
		p.placement = change.Next
		p.keepStandbys(told.Standbys, change.Next)
		for i, w := range p.workers {
			w.post(func() { w.Open(change.Open[i]) })
		}
		p.rejoin = told.GivesUp || change.GivesUp
		p.applying = false
	})
}

// faultySpill is a spill area that occasionally reports a damaged block, forcing the task to reread those records
// from the topic.
type faultySpill struct {
	apptask.MemorySpill
	p *appProcess
}

func (f *faultySpill) Take(at int64) ([]byte, error) {
	if c := f.p.app.c; !c.Healed() && f.p.s.Chance(5) {
		c.Say("process %s finds a damaged block of waiting records", f.p.name)
		return nil, state.ErrDamaged
	}
	return f.MemorySpill.Take(at)
}
