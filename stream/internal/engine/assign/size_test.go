package assign

import (
	"fmt"
	"testing"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/lifecycle/transition"
)

// runningGroup returns the members of an app with a stateless and a stateful sub-topology, once they run its tasks. Their
// IDs and addresses have realistic lengths.
func runningGroup(size int, partitions int32) (transition.Census, Goal, []Member) {
	census := transition.Census{Program: "0123456789abcdef", AllowsTasks: true}
	outline := Outline{
		{Tasks: partitions, Sources: []Source{{"page-views", partitions}}},
		{Tasks: partitions, Sources: []Source{{"app-by-page-repartition", partitions}}, Changelogs: []string{"app-views-changelog"}},
	}
	goal := Goal{Tasks: outline.Tasks(), Ends: map[plan.TaskID]uint64{}, WarmUps: 2, Standbys: 1}
	for _, id := range goal.Tasks[partitions:] {
		goal.Ends[id] = 1 << 30
	}
	members := make([]Member, size)
	for i := range members {
		members[i] = Member{
			ID: fmt.Sprintf("app-%036d", i), Process: fmt.Sprintf("%026d", i), Program: census.Program, Outline: outline,
			Address: "10.100.100.100:7071", Liveness: Endpoint{Address: "10.100.100.100:7070", Token: fmt.Sprintf("%026d", i)},
		}
	}
	told, _ := LeadPrograms(census, goal, members)
	for i := range members {
		m := &members[i]
		m.Owned = told[m.ID].Tasks
		for _, id := range m.Owned {
			m.Restored = append(m.Restored, Restored{id, Current})
		}
		for _, s := range told[m.ID].Standbys {
			m.Standbys = append(m.Standbys, s.Task)
			m.Restored = append(m.Restored, Restored{s.Task, goal.Ends[s.Task]})
		}
	}
	return census, goal, members
}

// The coordinator stores all members' messages in one record, which must not grow with the square of the group.
func TestMessagesDoNotGrowWithTheGroup(t *testing.T) {
	bytesPerMember := func(size int) int {
		census, goal, members := runningGroup(size, 2*int32(size))
		told, _ := LeadPrograms(census, goal, members)
		var record []byte
		for _, m := range members {
			if len(told[m.ID].Tasks) != 4 {
				t.Fatalf("%s runs %v, want four tasks", m.ID, told[m.ID].Tasks)
			}
			record = AppendTold(AppendMember(record, m), told[m.ID])
		}
		return len(record) / size
	}
	few := bytesPerMember(10)
	for _, size := range []int{100, 500} {
		if many := bytesPerMember(size); many > few*21/20 { // larger partition numbers need another byte
			t.Errorf("each of %d members needs %d bytes, but each of 10 only %d", size, many, few)
		}
	}
}

// BenchmarkAssignment measures an assignment after one member has left.
func BenchmarkAssignment(b *testing.B) {
	for _, c := range []struct {
		members    int
		partitions int32
	}{{50, 1024}, {500, 256}, {500, 4096}} {
		b.Run(fmt.Sprintf("members=%d/partitions=%d", c.members, c.partitions), func(b *testing.B) {
			census, goal, members := runningGroup(c.members, c.partitions)
			for b.Loop() {
				LeadPrograms(census, goal, members[1:])
			}
		})
	}
}
