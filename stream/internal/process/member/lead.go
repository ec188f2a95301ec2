package member

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/engine/assign"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/stream/internal/lifecycle/transition"
)

// endsTimeout limits how long an assignment waits for the ends of the changelogs.
const endsTimeout = 5 * time.Second

// lead takes the census and assigns the tasks. Only the leader of the group calls it, whichever program it runs.
func (m *Member) lead(ctx context.Context, joined []client.Member) (_ []client.Assignment, err error) {
	members := make([]assign.Member, len(joined))
	for i, j := range joined {
		members[i], err = assign.DecodeMember(j.UserData)
		if err != nil {
			return nil, fmt.Errorf("member %q of group %q: %w", j.ID, m.cfg.App, err)
		}
		members[i].ID = j.ID
	}
	census, err := m.takeCensus(ctx, members)
	if err != nil {
		return nil, err
	}
	admitted := assign.Admitted(census, members)
	outline := assign.LargestOutline(admitted)
	if census.Admits(m.cfg.Deployer.Program()) {
		soon, cancel := context.WithTimeout(ctx, endsTimeout) // keep this short, because the whole group is waiting
		defer cancel()
		_, err := m.cfg.Watcher.Refresh(soon)
		m.cfg.Monitor.FailIf(err)
		outline = m.outline()
	}
	goal := m.cfg.Goal
	goal.Tasks = outline.Tasks()
	goal.Ends = m.changelogEnds(ctx, outline, admitted)
	told, moving := assign.LeadPrograms(census, goal, members)
	out := make([]client.Assignment, len(joined))
	standbys := 0
	for i, j := range joined {
		standbys += len(told[j.ID].Standbys)
		out[i] = client.Assignment{Member: j.ID, UserData: assign.AppendTold(nil, told[j.ID]), Partitions: outline.Reads(told[j.ID].Tasks)}
	}
	if len(admitted) > 0 && !census.IsChanging() {
		m.log.Info().Int("members", len(admitted)).Int("tasks", len(goal.Tasks)).Int("moving", moving).Int("standbys", standbys).Msg("assigned the tasks")
	}
	return out, nil
}

// takeCensus reads the app's record. If this process may run, it settles first, so that the topics exist when the other
// members receive their tasks. In a vacant app, that also records this program as the next generation.
func (m *Member) takeCensus(ctx context.Context, members []assign.Member) (transition.Census, error) {
	var standings []transition.Member
	for _, other := range members {
		standings = append(standings, other.Standing())
	}
	r, err := m.cfg.Deployer.Lifecycle().Read(ctx)
	if err != nil {
		return transition.Census{}, err
	}
	census := transition.TakeCensus(r, standings)
	canBegin := r.IsVacant() && census.IsIdle && !m.cfg.Deployer.NeedsHandover()
	if !canBegin && !census.Admits(m.cfg.Deployer.Program()) {
		return census, nil
	}
	willHaveTasks := census.IsIdle // otherwise, processes with other functions may keep all of them
	if err := m.settle(ctx, willHaveTasks); err != nil && !errors.Is(err, transition.ErrConflict) {
		return census, err
	}
	r, err = m.cfg.Deployer.Lifecycle().Read(ctx)
	return transition.TakeCensus(r, standings), err
}

func (m *Member) outline() assign.Outline {
	return m.cfg.Topics.Layout().Outline(m.cfg.Plan, m.cfg.App)
}

// changelogEnds returns each stateful task's changelog end offsets, summed over its stores. If the cluster doesn't
// answer, it falls back to the highest offset that any member has reported.
func (m *Member) changelogEnds(ctx context.Context, outline assign.Outline, members []assign.Member) map[plan.TaskID]uint64 {
	offsets, err := m.listChangelogEnds(ctx, outline)
	ends := make(map[plan.TaskID]uint64)
	for _, id := range outline.Tasks() {
		for _, topic := range outline[id.SubTopology].Changelogs {
			ends[id] += uint64(max(0, offsets.At(topic, id.Partition)))
		}
	}
	if err == nil {
		return ends
	}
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

// listChangelogEnds leaves out the changelogs that another program has yet to create.
func (m *Member) listChangelogEnds(ctx context.Context, outline assign.Outline) (plan.Offsets, error) {
	var names []string
	for _, sub := range outline {
		names = append(names, sub.Changelogs...)
	}
	ctx, cancel := context.WithTimeout(ctx, endsTimeout)
	defer cancel()
	return plantopic.ListOffsets(ctx, m.cfg.Client, names, client.LatestOffset)
}
