package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/balance"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/tool/command"
	"github.com/leatlog/leat/internal/tool/inspect"
)

// placement describes where a cluster's replicas are, and which ones are moving.
type placement struct {
	brokers []client.BrokerInfo
	topics  map[string]*client.Topic
	moving  map[client.Partition]balance.Move
	rates   map[client.Partition]byteRate // the throttles of the moves that copy replicas
	dirs    []kadm.DescribedLogDir        // filled in by callers that need sizes
}

func readPlacement(ctx context.Context, s *command.Session) (*placement, error) {
	brokers, err := s.Brokers(ctx)
	if err != nil {
		return nil, err
	}
	topics, err := s.Topics(ctx)
	if err != nil {
		return nil, err
	}
	response, err := kmsg.NewPtrListPartitionReassignmentsRequest().RequestWith(ctx, s.Controller())
	if err != nil {
		return nil, fmt.Errorf("list reassignments: %w", err)
	}
	p := &placement{brokers: brokers, topics: topics, moving: map[client.Partition]balance.Move{}, rates: map[client.Partition]byteRate{}}
	for _, t := range response.Topics {
		for _, r := range t.Partitions {
			m := balance.Move{Topic: t.Topic, Partition: r.Partition,
				From: inspect.Except(r.Replicas, r.AddingReplicas), To: inspect.Except(r.Replicas, r.RemovingReplicas)}
			p.moving[partitionOf(m)] = m
			if m.Copies() > 0 {
				rate, _ := balance.Throttle(&r.UnknownTags) // without the tag, there is no limit
				p.rates[partitionOf(m)] = byteRate(rate)
			}
		}
	}
	return p, inspect.AnswerError("list reassignments", response.ErrorCode, response.ErrorMessage)
}

func partitionOf(m balance.Move) client.Partition {
	return client.Partition{Topic: m.Topic, Partition: m.Partition}
}

func (p *placement) isUp(id int32) bool {
	return slices.ContainsFunc(p.brokers, func(b client.BrokerInfo) bool { return b.ID == id && !b.Fenced && !b.Absent })
}

func (p *placement) isMoving(m balance.Move) bool {
	_, moving := p.moving[partitionOf(m)]
	return moving
}

// state returns the state of a move's partition, or false if its topic was deleted.
func (p *placement) state(m balance.Move) (client.PartitionState, bool) {
	t := p.topics[m.Topic]
	if !t.Has(m.Partition) {
		return client.PartitionState{}, false
	}
	return t.Partitions[m.Partition], true
}

// inProgress returns the moves that have started, sorted by partition.
func (p *placement) inProgress() []balance.Move {
	moves := slices.SortedFunc(maps.Values(p.moving), func(a, b balance.Move) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
	})
	sizes := inspect.PartitionSizes(p.dirs)
	for n, m := range moves {
		moves[n].Bytes = sizes[partitionOf(m)]
	}
	return moves
}

// obstacle says why a move can't make progress, or returns "".
func (p *placement) obstacle(m balance.Move) string {
	state, exists := p.state(m)
	if exists && state.Leader < 0 {
		return "the partition has no leader"
	}
	for _, id := range m.Added() {
		if !p.isUp(id) {
			return fmt.Sprintf("broker %d is down", id)
		}
	}
	if !slices.ContainsFunc(m.To, p.isUp) {
		return fmt.Sprintf("brokers %v are down", m.To)
	}
	behind := inspect.Except(m.To, state.ISR)
	if p.isMoving(m) && len(behind) > 0 && !slices.ContainsFunc(behind, p.isUp) {
		return fmt.Sprintf("too few replicas would stay in sync while broker %d is down", behind[0])
	}
	return ""
}

// copied returns how many of a move's bytes have reached the new replicas.
func (p *placement) copied(m balance.Move) int64 {
	return inspect.CopiedBytes(p.dirs, partitionOf(m), m.Added(), m.Bytes)
}

// unlimitedRoom is the free space assumed for a broker that doesn't report its disk usage.
const unlimitedRoom = math.MaxInt64 / 2

// candidates describes the brokers for package balance.
func (p *placement) candidates() []balance.Broker {
	var brokers []balance.Broker
	for _, info := range p.brokers {
		b := balance.Broker{ID: info.ID, Rack: info.Rack, Down: info.Fenced || info.Absent}
		hasUsableDisk := false
		for _, d := range p.dirs {
			if d.Broker != b.ID || d.Err != nil || d.IsCordoned {
				continue
			}
			hasUsableDisk = true
			if d.TotalBytes > 0 {
				b.Room += balance.Room(d.UsableBytes, d.Size())
			} else {
				b.Room = unlimitedRoom
			}
		}
		b.Cordoned = !hasUsableDisk
		brokers = append(brokers, b)
	}
	return brokers
}

// partitions describes the partitions for package balance, as they will be after the moves in progress.
// Partitions without a leader are pinned, because there is nothing to copy from.
func (p *placement) partitions() []balance.Partition {
	sizes := inspect.PartitionSizes(p.dirs)
	var partitions []balance.Partition
	for _, name := range slices.Sorted(maps.Keys(p.topics)) {
		for n, state := range p.topics[name].Partitions {
			at := client.Partition{Topic: name, Partition: int32(n)}
			replicas := state.Replicas
			if m, moving := p.moving[at]; moving {
				replicas = m.To
			}
			partitions = append(partitions, balance.Partition{Topic: name, Partition: at.Partition, Replicas: replicas, Bytes: sizes[at], Pinned: state.Leader < 0})
		}
	}
	return partitions
}

// movePlan lists the moves that a command will make.
type movePlan struct {
	moves []balance.Move
	// incomplete, if not nil, explains why the moves won't fully reach the command's goal. The command still makes them.
	incomplete error
}

func (p *placement) planRebalance() (movePlan, error) {
	brokers := p.candidates()
	partitions := p.partitions()
	var plan movePlan
	for _, x := range partitions {
		for _, id := range x.Replicas {
			if !p.isUp(id) {
				return plan, fmt.Errorf("broker %d is down and has a replica of %s-%d: start it, or drain it first", id, x.Topic, x.Partition)
			}
		}
		if x.Pinned {
			return plan, leaderlessError(x)
		}
	}
	plan.moves = balance.Rebalance(brokers, partitions)
	if limitedByRoom(brokers, partitions, plan.moves) {
		plan.incomplete = errors.New("the replicas can't be spread evenly, because a broker must keep a tenth of its space free: " +
			"check the disks with `leat cluster brokers`, free some space, and run the command again")
	}
	return plan, nil
}

// limitedByRoom reports whether larger disks would allow more moves than the planned ones. It changes its arguments.
func limitedByRoom(brokers []balance.Broker, partitions []balance.Partition, moves []balance.Move) bool {
	for n := range brokers {
		brokers[n].Room = unlimitedRoom
	}
	targets := map[client.Partition][]int32{}
	for _, m := range moves {
		targets[partitionOf(m)] = m.To
	}
	for n, x := range partitions {
		if to, moved := targets[client.Partition{Topic: x.Topic, Partition: x.Partition}]; moved {
			partitions[n].Replicas = to
		}
	}
	return len(balance.Rebalance(brokers, partitions)) > 0
}

func isListed(brokers []client.BrokerInfo, id int32) bool {
	return slices.ContainsFunc(brokers, func(b client.BrokerInfo) bool { return b.ID == id })
}

// planDrain plans the moves that take all replicas off a broker, even one that has already been unregistered.
func (p *placement) planDrain(id int32) (plan movePlan, err error) {
	partitions := p.partitions()
	known := isListed(p.brokers, id)
	for _, x := range partitions {
		if !slices.Contains(x.Replicas, id) {
			continue
		}
		known = true
		if x.Pinned && plan.incomplete == nil {
			plan.incomplete = leaderlessError(x)
		}
	}
	if !known {
		return plan, fmt.Errorf("broker %d is not registered in this cluster", id)
	}
	plan.moves, err = balance.Drain(p.candidates(), partitions, id)
	return plan, err
}

// checkDrained fails if a broker still has replicas, and says how to move them.
func (p *placement) checkDrained(id int32) error {
	others := 0
	for _, b := range p.brokers {
		if b.ID != id && p.isUp(b.ID) {
			others++
		}
	}
	replicas := 0
	var tooWide []string // topics that have more replicas than the other brokers can take
	for _, x := range p.partitions() {
		state := p.topics[x.Topic].Partitions[x.Partition]
		if !slices.Contains(state.Replicas, id) {
			continue
		}
		if state.Leader < 0 {
			return fmt.Errorf("broker %d still has replicas, and can't be drained while %s-%d has no leader: start its brokers %v, and wait for the election. "+
				"If their disks are lost, see \"Partitions without a leader\" in docs/operations/brokers.md", id, x.Topic, x.Partition, state.Replicas)
		}
		replicas++
		if len(x.Replicas) > others {
			tooWide = append(tooWide, x.Topic)
		}
	}
	switch {
	case replicas == 0:
		return nil
	case others == 0:
		return fmt.Errorf("broker %d still has replicas, and no other broker is up: start or add one, and run `leat cluster drain %d`", id, id)
	case len(tooWide) > 0:
		return fmt.Errorf("broker %d still has replicas, and too few other brokers are up to take them: start or add brokers, "+
			"or accept fewer copies with `leat topic alter %s --replication-factor %d`. Then run `leat cluster drain %d`",
			id, strings.Join(slices.Compact(tooWide), " "), others, id)
	}
	return fmt.Errorf("broker %d still has replicas: run `leat cluster drain %d` first", id, id)
}

func (p *placement) planFactor(topics []string, factor int) (movePlan, error) {
	for _, name := range topics {
		if p.topics[name] == nil {
			return movePlan{}, fmt.Errorf("topic %q: %w", name, client.ErrUnknownTopic)
		}
	}
	partitions := p.partitions()
	for _, x := range partitions {
		if x.Pinned && slices.Contains(topics, x.Topic) {
			return movePlan{}, leaderlessError(x)
		}
	}
	moves, err := balance.SetFactor(p.candidates(), partitions, topics, factor)
	return movePlan{moves: moves}, err
}

func leaderlessError(x balance.Partition) error {
	return fmt.Errorf("%s-%d can't be moved, because it has no leader: start its brokers %v, and run the command again", x.Topic, x.Partition, x.Replicas)
}
