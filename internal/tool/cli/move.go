package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/balance"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/pause"
	"github.com/leatlog/leat/internal/tool/command"
	"github.com/leatlog/leat/internal/tool/inspect"
)

// moveHelp is appended to the help text of every command that moves replicas.
const moveHelp = `

The command moves a few partitions at a time, and shows its progress until all of them are copied. If you
interrupt it, the moves that have started will continue. Run it again to move the rest, or run
"leat cluster moves --cancel" to cancel them. The throttle is removed when the moves finish.`

// moveFlags are the flags of commands that move replicas.
type moveFlags struct {
	plan     bool
	atOnce   int
	throttle byteRate
}

func (f *moveFlags) addTo(cmd *cobra.Command) *cobra.Command {
	cmd.Flags().BoolVar(&f.plan, "plan", false, "only show what would move")
	cmd.Flags().IntVar(&f.atOnce, "at-once", 20, "number of partitions to move at the same time")
	cmd.Flags().Var(&f.throttle, "throttle", "maximum bytes per second that each broker copies, such as 50MiB; no limit by default")
	return cmd
}

// byteRate is a flag in bytes per second, or 0 for no limit.
type byteRate int64

func (r *byteRate) String() string { return fmt.Sprint(int64(*r)) }
func (r *byteRate) Type() string   { return "bytes" }

func (r *byteRate) Set(text string) error {
	bytes, err := humanize.ParseBytes(strings.TrimSuffix(text, "/s"))
	if err != nil || bytes > math.MaxInt64 {
		return errors.New("use bytes per second, such as 50MiB")
	}
	*r = byteRate(bytes)
	return nil
}

// moveGoal holds the command-specific steps of moving replicas, such as planning a drain or a rebalance.
type moveGoal struct {
	plan func(*placement) (movePlan, error)
	// prepare, if set, runs before the first move, once a plan has shown that the goal can be reached.
	prepare func(context.Context, *command.Session) error
}

// outcome is the JSON output of commands that move replicas.
type outcome struct {
	Moves  []balance.Move `json:"moves"`
	Copies int            `json:"copies"` // replicas to copy
	Bytes  int64          `json:"bytes"`  // bytes to copy
	Done   bool           `json:"done"`   // everything was moved
}

func outcomeOf(moves []balance.Move) outcome {
	o := outcome{Moves: append([]balance.Move{}, moves...)}
	for _, m := range moves {
		o.Copies += m.Copies()
		o.Bytes += m.Bytes * int64(m.Copies())
	}
	return o
}

// mover runs one command that moves replicas.
type mover struct {
	s     *command.Session
	flags moveFlags
	goal  moveGoal
	text  io.Writer      // where the plan and progress are printed
	made  []balance.Move // the moves that this command has completed
}

// errOutdatedPlan means that a partition has changed since the plan was made, for example because the controller
// moved it off a dead broker.
var errOutdatedPlan = errors.New("the plan is outdated")

// moveReplicas plans the moves that reach a goal, and carries them out unless f.plan is set.
func moveReplicas(c *command.Connection, cmd *cobra.Command, f moveFlags, goal moveGoal) error {
	if f.atOnce < 1 {
		return fmt.Errorf("invalid --at-once %d: use 1 or more", f.atOnce)
	}
	return c.Run(cmd, func(ctx context.Context, s *command.Session) error {
		m := &mover{s: s, flags: f, goal: goal, text: s.Out}
		if s.JSON {
			m.text = io.Discard
		}
		_, plan, err := m.plan(ctx)
		if err != nil {
			return err
		}
		if f.plan {
			m.show(plan)
			return errors.Join(s.Print(outcomeOf(plan.moves), func(io.Writer) {}), plan.incomplete)
		}
		err = m.run(ctx)
		if err != nil && ctx.Err() != nil {
			return errors.New("interrupted: the moves that have started will continue. Run the command again for the rest, or run `leat cluster moves --cancel`")
		}
		return err
	})
}

func (m *mover) plan(ctx context.Context) (*placement, movePlan, error) {
	p, err := readPlacement(ctx, m.s)
	if err != nil {
		return nil, movePlan{}, err
	}
	for _, move := range p.inProgress() {
		if obstacle := p.obstacle(move); obstacle != "" {
			return nil, movePlan{}, fmt.Errorf("an earlier move of %s-%d is stuck, because %s: start the missing broker, or run `leat cluster moves --cancel`",
				move.Topic, move.Partition, obstacle)
		}
	}
	dirs, err := client.Admin(m.s.Client).DescribeAllLogDirs(ctx, nil)
	if err != nil {
		return nil, movePlan{}, fmt.Errorf("ask the brokers about their disks: %w", err)
	}
	p.dirs = dirs.Sorted()
	plan, err := m.goal.plan(p)
	return p, plan, err
}

func (m *mover) show(plan movePlan) {
	for _, move := range plan.moves {
		fmt.Fprintf(m.text, "%s-%d: %v to %v\n", move.Topic, move.Partition, move.From, move.To)
	}
	o := outcomeOf(plan.moves)
	fmt.Fprintf(m.text, "%d partitions to change, %d replicas to copy\n", len(o.Moves), o.Copies)
	if o.Bytes > 0 {
		fmt.Fprintf(m.text, "%s to copy\n", sizeText(&o.Bytes))
	}
}

func (m *mover) run(ctx context.Context) error {
	if err := checkThrottle(ctx, m.s, m.flags.throttle); err != nil {
		return err
	}
	if m.goal.prepare != nil {
		if err := m.goal.prepare(ctx, m.s); err != nil {
			return err
		}
	}
	err := m.attempt(ctx)
	for errors.Is(err, errOutdatedPlan) {
		err = m.attempt(ctx)
	}
	if err != nil {
		return err
	}
	o := outcomeOf(m.made)
	o.Done = true
	return m.s.Print(o, func(w io.Writer) {
		if len(m.made) > 0 {
			fmt.Fprintln(w, "done")
		}
	})
}

// planWhenIdle waits for any moves that are in progress, and then makes a plan.
func (m *mover) planWhenIdle(ctx context.Context) (movePlan, error) {
	for {
		p, plan, err := m.plan(ctx)
		if err != nil {
			return movePlan{}, err
		}
		earlier := p.inProgress()
		if len(earlier) == 0 {
			return plan, nil
		}
		fmt.Fprintf(m.text, "waiting for %d partitions that are already moving\n", len(earlier))
		if err := m.finish(ctx, earlier, newMoveProgress(earlier), p.rates); err != nil {
			return movePlan{}, err
		}
	}
}

// attempt makes a plan and carries it out.
func (m *mover) attempt(ctx context.Context) error {
	plan, err := m.planWhenIdle(ctx)
	if err != nil {
		return err
	}
	m.show(plan)
	progress := newMoveProgress(plan.moves)
	for batch := range slices.Chunk(plan.moves, m.flags.atOnce) {
		if err := m.start(ctx, batch); err != nil {
			return err
		}
		rates := map[client.Partition]byteRate{}
		for _, move := range batch {
			rates[partitionOf(move)] = m.flags.throttle
		}
		if err := m.finish(ctx, batch, progress, rates); err != nil {
			return err
		}
	}
	return plan.incomplete
}

func (m *mover) start(ctx context.Context, moves []balance.Move) error {
	p, err := readPlacement(ctx, m.s)
	if err != nil {
		return err
	}
	for _, move := range moves {
		state, _ := p.state(move)
		if p.isMoving(move) || !slices.Equal(state.Replicas, move.From) || p.obstacle(move) != "" {
			return errOutdatedPlan
		}
	}
	return reassign(ctx, m.s, moves, m.flags.throttle)
}

const (
	movePoll         = 200 * time.Millisecond
	progressInterval = 2 * time.Second
	// metadataLag is how long brokers may disagree about whether a move has begun or ended.
	metadataLag = 5 * time.Second
)

// finish waits for the given moves to complete, and then elects the preferred leaders. rates holds each move's
// current throttle.
func (m *mover) finish(ctx context.Context, moves []balance.Move, progress *moveProgress, rates map[client.Partition]byteRate) error {
	pending := slices.Clone(moves)
	for lastMoving := time.Now(); len(pending) > 0; {
		if !pause.For(ctx, movePoll) {
			return ctx.Err()
		}
		asked := time.Now()
		p, err := readPlacement(ctx, m.s)
		if err != nil {
			return fmt.Errorf("the moves will continue, but their progress is unknown: %w", err)
		}
		m.adoptThrottle(rates, p)
		if slices.ContainsFunc(pending, p.isMoving) {
			lastMoving = time.Now()
		}
		settled := asked.Sub(lastMoving) > metadataLag
		var left []balance.Move
		for _, move := range pending {
			if p.isComplete(move, settled) {
				progress.complete = append(progress.complete, move)
			} else {
				left = append(left, move)
			}
		}
		pending = left
		if settled && len(pending) > 0 {
			return fmt.Errorf("the moves of %d partitions were cancelled, so no more were started: run the command again to resume", len(pending))
		}
		m.report(ctx, p, pending, progress)
	}
	m.made = append(m.made, moves...)
	moved := client.SetOf(slices.Values(partitionsOf(moves)))
	if _, err := client.Admin(m.s.Client).ElectLeaders(ctx, kadm.ElectPreferredReplica, moved); err != nil {
		return fmt.Errorf("elect leaders: %w", err)
	}
	return nil
}

// adoptThrottle checks whether someone has changed the throttle of a move in progress. If so, the remaining moves
// will use the new throttle too.
func (m *mover) adoptThrottle(known map[client.Partition]byteRate, p *placement) {
	for at, previous := range known {
		if rate, copying := p.rates[at]; copying && rate != previous {
			known[at] = rate
			m.flags.throttle = rate
		}
	}
}

// isComplete reports whether a move has finished. A move that isn't listed as in progress may simply not have reached
// a lagging broker yet. So isComplete also requires the new replicas to be in sync, unless settled says that the
// brokers have had time to catch up.
func (p *placement) isComplete(m balance.Move, settled bool) bool {
	state, exists := p.state(m)
	if !exists {
		return true
	}
	if p.isMoving(m) || !slices.Equal(state.Replicas, m.To) {
		return false
	}
	return settled || len(inspect.Except(m.Added(), state.ISR)) == 0
}

// moveProgress tracks how much of a plan has been carried out.
type moveProgress struct {
	all      outcome
	complete []balance.Move
	shown    time.Time
}

func newMoveProgress(moves []balance.Move) *moveProgress {
	return &moveProgress{all: outcomeOf(moves), shown: time.Now()}
}

// report prints the progress at intervals, and at the end of the plan.
func (m *mover) report(ctx context.Context, p *placement, pending []balance.Move, progress *moveProgress) {
	if len(progress.complete) < len(progress.all.Moves) && time.Since(progress.shown) < progressInterval {
		return
	}
	progress.shown = time.Now()
	p.dirs = logDirsOf(ctx, m.s, pending)
	copied := outcomeOf(progress.complete).Bytes
	note := ""
	for _, move := range pending {
		copied += p.copied(move)
		if obstacle := p.obstacle(move); obstacle != "" {
			note = fmt.Sprintf("; %s-%d is waiting, because %s", move.Topic, move.Partition, obstacle)
		}
	}
	fmt.Fprintf(m.text, "moved %d of %d partitions, copied %s of %s%s\n",
		len(progress.complete), len(progress.all.Moves), sizeText(&copied), sizeText(&progress.all.Bytes), note)
}

// logDirsOf returns the replica sizes of the partitions being moved. Brokers that don't respond are omitted.
func logDirsOf(ctx context.Context, s *command.Session, moves []balance.Move) []kadm.DescribedLogDir {
	if len(moves) == 0 {
		return nil
	}
	return inspect.LogDirs(ctx, s.Client, partitionsOf(moves))
}

func partitionsOf(moves []balance.Move) (partitions []client.Partition) {
	for _, m := range moves {
		partitions = append(partitions, partitionOf(m))
	}
	return partitions
}

// checkThrottle fails if the cluster would ignore a throttle. It sends a request without any moves to find out.
func checkThrottle(ctx context.Context, s *command.Session, throttle byteRate) error {
	if throttle == 0 {
		return nil
	}
	return reassign(ctx, s, nil, throttle)
}

// reassign starts moves, which must be sorted by topic. A move without a target cancels the partition's current move.
func reassign(ctx context.Context, s *command.Session, moves []balance.Move, throttle byteRate) error {
	request := kmsg.NewPtrAlterPartitionAssignmentsRequest()
	request.TimeoutMillis = int32(min(s.Timeout.Milliseconds(), math.MaxInt32))
	balance.SetThrottle(&request.UnknownTags, int64(throttle))
	for n, m := range moves {
		if n == 0 || m.Topic != moves[n-1].Topic {
			request.Topics = append(request.Topics, kmsg.AlterPartitionAssignmentsRequestTopic{Topic: m.Topic})
		}
		t := &request.Topics[len(request.Topics)-1]
		t.Partitions = append(t.Partitions, kmsg.AlterPartitionAssignmentsRequestTopicPartition{Partition: m.Partition, Replicas: m.To})
	}
	response, err := request.RequestWith(ctx, s)
	if err != nil {
		return fmt.Errorf("reassign partitions: %w", err)
	}
	if err := inspect.AnswerError("reassign partitions", response.ErrorCode, response.ErrorMessage); err != nil {
		return err
	}
	if _, supported := balance.Throttle(&response.UnknownTags); throttle > 0 && !supported {
		return errors.New("this cluster doesn't support --throttle: omit it, and set follower.replication.throttled.rate on the brokers " +
			"and follower.replication.throttled.replicas on the topics instead")
	}
	var refusals []error
	for _, t := range response.Topics {
		for _, p := range t.Partitions {
			if p.ErrorCode != kerr.NoReassignmentInProgress.Code { // ignore a move that finished just before we canceled it
				refusals = append(refusals, inspect.AnswerError(fmt.Sprintf("reassign %s-%d", t.Topic, p.Partition), p.ErrorCode, p.ErrorMessage))
			}
		}
	}
	return errors.Join(refusals...)
}
