package checkpoint

import (
	"reflect"
	"testing"

	"pgregory.net/rapid"
)

// growingTopic models a topic of events and an app that reads it. A key is its own hash.
type growingTopic struct {
	partitions [][]modelEvent
	lineage    Lineage
	commits    []Commit
	// written and processed have each key's last version.
	written, processed map[int32]int
}

type modelEvent struct {
	key     int32
	version int
}

func (g *growingTopic) count() int32 { return int32(len(g.partitions)) }

func (g *growingTopic) addPartitions(total int32) {
	for g.count() < total {
		g.partitions = append(g.partitions, nil)
		g.commits = append(g.commits, Commit{Checkpoint: Initial()})
	}
}

func (g *growingTopic) rescale(factor int32) {
	growth := Growth{From: g.count(), To: g.count() * factor}
	for _, events := range g.partitions {
		growth.Ends = append(growth.Ends, int64(len(events)))
	}
	g.lineage = append(g.lineage, growth)
	g.addPartitions(growth.To)
}

// open does what a task does when it starts, and reports whether the task may run.
func (g *growingTopic) open(task int32) bool {
	if g.lineage.IsKnownTo(g.commits[task].Checkpoint) {
		return true
	}
	if g.lineage.AwaitsParent(g.commits, task) {
		return false
	}
	for partition, commit := range g.lineage.Divide(g.commits, task) {
		g.commits[partition] = commit
	}
	return true
}

// step processes a task's next record, and reports whether there was one.
func (g *growingTopic) step(t *rapid.T, task int32) bool {
	commit := &g.commits[task]
	split := &commit.Checkpoint.Input.Split
	fetched, next := task, &commit.Offset
	if split.Inherits(task) {
		fetched, next = split.Parent(task), &split.Next
	}
	commit.Checkpoint.Task.Commits++
	if *next == int64(len(g.partitions[fetched])) {
		return false
	}
	e := g.partitions[fetched][*next]
	if isShared := *next < split.End; !isShared || split.Heir(fetched, e.key%split.To) == task {
		g.processed[e.key]++
		if g.processed[e.key] != e.version {
			t.Fatalf("task %d processes version %d of key %d, want version %d", task, e.version, e.key, g.processed[e.key])
		}
	}
	*next++
	*split = split.SkipFinished(task)
	return true
}

// Tasks learn of a rescale at different moments, and can miss several. Each event must still be processed exactly once,
// after the earlier events of its key.
func TestReadersFollowAnyLineage(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		g := &growingTopic{written: map[int32]int{}, processed: map[int32]int{}}
		g.addPartitions(rapid.Int32Range(1, 3).Draw(t, "partitions"))
		running := map[int32]bool{}
		t.Repeat(map[string]func(*rapid.T){
			"record": func(t *rapid.T) {
				for _, key := range rapid.SliceOfN(rapid.Int32Range(0, 23), 1, 20).Draw(t, "keys") {
					g.written[key]++
					g.partitions[key%g.count()] = append(g.partitions[key%g.count()], modelEvent{key, g.written[key]})
				}
			},
			"rescale": func(t *rapid.T) {
				if len(g.lineage) < 3 {
					g.rescale(rapid.Int32Range(2, 3).Draw(t, "factor"))
				}
			},
			"open": func(t *rapid.T) {
				task := rapid.Int32Range(0, g.count()-1).Draw(t, "task")
				running[task] = g.open(task)
			},
			"process": func(t *rapid.T) {
				for _, task := range rapid.SliceOfN(rapid.Int32Range(0, g.count()-1), 1, 20).Draw(t, "tasks") {
					if running[task] {
						g.step(t, task)
					}
				}
			},
		})
		for task := range g.count() {
			if !g.open(task) {
				t.Fatalf("task %d still waits after its ancestors have started", task)
			}
		}
		for task := g.count() - 1; task >= 0; task-- {
			for g.step(t, task) {
			}
		}
		if !reflect.DeepEqual(g.processed, g.written) {
			t.Fatalf("the last processed versions are %v, want %v", g.processed, g.written)
		}
	})
}

func TestTaskThatStartsPastTheSplitInheritsNothing(t *testing.T) {
	lineage := Lineage{{From: 1, To: 2, Ends: []int64{10}}}
	commits := []Commit{{Offset: 0, Checkpoint: Initial()}, {Offset: 5, Checkpoint: Initial()}}
	if _, overwrites := lineage.Divide(commits, 0)[1]; overwrites || lineage.AwaitsParent(commits, 1) {
		t.Error("task 0 decides where task 1 starts, although its offset was set")
	}
	if got := lineage.Divide(commits, 1)[1]; got.Offset != 5 || got.Checkpoint.Input.Split.Inherits(1) {
		t.Errorf("task 1 starts with %+v", got)
	}
}
