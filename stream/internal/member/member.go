// Package member makes a process a member of the consumer group of its app. It tells the leader of the group what this process
// has, computes assignments if it is the leader, and applies them to the workers and standbys. Package assign makes the
// decisions and explains them.
//
// It also shortens the time for which the tasks of a dead process have no owner. It removes such a process from the group
// and aborts its transactions, instead of waiting for their timeouts. See docs/contributing/decisions/failover.md.
//
// A worker's transactional id is <app>:<process>-<worker>. The state directory keeps the process id, so a restarted
// process aborts its previous transactions at once.
package member

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"github.com/leatlog/leat/internal/engine/assign"
	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/stream/internal/monitor"
	"github.com/leatlog/leat/stream/internal/runner"
	"github.com/leatlog/leat/stream/internal/standby"
	"github.com/leatlog/leat/stream/internal/topics"
)

// MaxWorkers is the maximum number of workers of a process.
const MaxWorkers = 1024

// Config configures a [Member].
type Config struct {
	App     string
	Plan    *plan.Physical
	Client  *client.Client
	Topics  *topics.Manager
	Monitor *monitor.Monitor
	// Disk has the stores. If it knows their checkpoints, the leader of the group prefers this process for their tasks.
	Disk state.Backend
	// Goal has the settings for assignments. The member adds the tasks.
	Goal assign.Goal
	// FormerTimeout limits the wait for an answer of the last user of StateDir. Its address may no longer exist.
	FormerTimeout time.Duration
	// BeforeStores is called for each assignment, after the plan is recorded and before tasks or standbys open their stores.
	BeforeStores func(context.Context) error
	// BeforeTasks is called once, before the process runs its first task.
	BeforeTasks func(context.Context) error
	// These are those of stream.Config.
	InstanceID, StateDir, LivenessListen string
	SessionTimeout, TransactionTimeout   time.Duration
	Workers                              int
	ExactlyOnce                          bool
}

// Parts are what an assignment is applied to. They need the group themselves, so they are created after the member.
type Parts struct {
	Runners  []*runner.Runner
	Standbys *standby.Set
	// Address is the query address of this process, and SetOwners gets those of all tasks.
	Address   string
	SetOwners func([]assign.Owner)
}

// Member is this process as a member of its group. It is safe for concurrent use.
type Member struct {
	Group *client.Group
	// Liveness is the port at which other processes watch this one, or nil.
	Liveness *LivenessListener

	cfg       Config
	parts     Parts
	log       zerolog.Logger
	stopping  atomic.Bool
	fenced    atomic.Bool     // a worker has closed tasks that placement still has
	wasAway   atomic.Bool     // the group has removed or refused this process since its last assignment
	replacing sync.Once       // removes the former member of the state directory
	open      context.Context // ends with Close
	close     context.CancelFunc
	watching  sync.WaitGroup

	// Only the goroutine of the group uses these. assignedBy is the layout of the last assignment. running is the context of Run, and
	// prepared is set after Config.BeforeTasks.
	running    context.Context
	prepared   bool
	assignedBy *assign.Layout
	watched    map[assign.Peer]context.CancelFunc

	// updating is taken before mu and before the locks of the monitor. It keeps the monitor's list of tasks equal to
	// placement. mu is never held during a call of another package.
	updating  sync.Mutex
	mu        sync.Mutex
	process   string           // part of the transactional ids, see processID
	placement assign.Placement // replaced, never changed
	asked     uint64           // number of assignments that this process has requested
}

// New determines the id of this process and opens its liveness port. It does not join the group yet.
func New(cfg Config) (m *Member, err error) {
	m = &Member{cfg: cfg, log: cfg.Monitor.Log, watched: make(map[assign.Peer]context.CancelFunc)}
	m.process, err = m.processID()
	if err != nil {
		return nil, err
	}
	if err := m.listenForPeers(); err != nil {
		return nil, err
	}
	m.open, m.close = context.WithCancel(context.Background())
	read, _, _ := cfg.Plan.Topics(cfg.App)
	for _, t := range cfg.Topics.Manifest().Repartitions { // a group forgets old offsets of other topics, and sinks need theirs
		read = append(read, t.Topic)
	}
	m.Group = cfg.Client.NewGroup(client.GroupConfig{
		Group: cfg.App, InstanceID: cfg.InstanceID, Protocol: m.protocol(), Topics: slices.Compact(slices.Sorted(slices.Values(read))),
		SessionTimeout: cfg.SessionTimeout,
		UserData:       m.userData, Assign: m.lead, Assigned: m.assigned, Lost: m.lost, Joining: m.joining, OtherProtocol: m.awaitOthers,
	})
	return m, nil
}

// Run joins the group and applies its assignments until ctx ends. Then it leaves the group, so that other processes get
// the tasks without a delay. It passes an error that ends the membership to the monitor.
func (m *Member) Run(ctx context.Context, parts Parts) {
	m.parts = parts
	m.running = ctx
	err := m.Group.Run(ctx)
	if ctx.Err() == nil {
		m.cfg.Monitor.Fail(err)
		<-ctx.Done()
	}
	soon, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	if err := m.Group.Leave(soon); err != nil {
		m.log.Warn().Err(err).Msg("leaving the group failed; its tasks move after the session timeout")
	}
}

// Stopping makes the member ignore further assignments, while the workers make their last commit.
func (m *Member) Stopping() { m.stopping.Store(true) }

// Close stops watching other processes and closes the liveness port.
func (m *Member) Close() {
	m.close()
	m.watching.Wait()
	if m.Liveness != nil {
		m.Liveness.Close()
	}
	m.update(func() { m.placement = nil })
}

// Reassign requests another assignment, because there are new tasks.
func (m *Member) Reassign() {
	m.update(func() { m.asked++ })
	m.Group.Rejoin()
}

// Tasks returns the tasks of this process with their workers. The map does not change.
func (m *Member) Tasks() assign.Placement {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.placement
}

// update makes a change under the lock, and tells the monitor which tasks this process has now.
func (m *Member) update(change func()) {
	m.updating.Lock()
	defer m.updating.Unlock()
	m.mu.Lock()
	change()
	m.mu.Unlock()
	m.cfg.Monitor.SetOwned(m.Tasks().Tasks())
}

// eachRunner begins something on all runners, and then waits for all of them.
func (m *Member) eachRunner(begin func(i int, r *runner.Runner) (wait func())) {
	var waits []func()
	for i, r := range m.parts.Runners {
		waits = append(waits, begin(i, r))
	}
	for _, wait := range waits {
		wait()
	}
}
