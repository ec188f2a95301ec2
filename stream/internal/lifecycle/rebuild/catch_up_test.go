package rebuild

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
)

const (
	testLimit = 30 * time.Second
	// inputRate is the average number of records that arrive between two polls.
	inputRate = 10
)

// pipeline simulates a rebuild under steady input, poll by poll.
type pipeline struct {
	// speeds says how many records each stage can process in one poll. A record must first wait there for delay polls.
	speeds []int64
	delay  int
	// offsets has a row for each poll: the input's end, followed by each stage's offset, which is also the next stage's end.
	offsets [][]int64
	// awaited is the next [Status.Awaited].
	awaited Readers
	random  *rand.Rand
	catchUp CatchUp
}

func stagePartition(stage int) client.Partition { return client.Partition{Topic: fmt.Sprint(stage)} }

func newPipeline(backlog int64, delay int, speeds ...int64) *pipeline {
	p := &pipeline{speeds: speeds, delay: delay, random: rand.New(rand.NewPCG(1, 2)), catchUp: CatchUp{Limit: testLimit}}
	first := []int64{backlog}
	for stage := range speeds {
		p.catchUp.Stages = append(p.catchUp.Stages, []string{stagePartition(stage).Topic})
		first = append(first, 0)
	}
	p.offsets = [][]int64{first}
	return p
}

// poll advances the simulation, and reports whether the rebuild has caught up.
func (p *pipeline) poll() bool {
	polls := len(p.offsets)
	visible := p.offsets[max(0, polls-p.delay)]
	next := slices.Clone(p.offsets[polls-1])
	next[0] += p.random.Int64N(2*inputRate + 1)
	s := Status{Targets: Offsets{}, Committed: Offsets{}, Readers: Readers{}, Awaited: p.awaited}
	for stage, speed := range p.speeds {
		next[stage+1] = min(next[stage+1]+speed, visible[stage])
		s.Targets[stagePartition(stage)] = next[stage]
		s.Committed[stagePartition(stage)] = next[stage+1]
		s.Readers[stagePartition(stage)] = Reader{Offset: next[stage+1]}
	}
	p.offsets = append(p.offsets, next)
	return p.catchUp.Observe(s, time.Time{}.Add(time.Duration(polls)*PollInterval))
}

// reports returns true as soon as one of the next polls has a given result.
func (p *pipeline) reports(caughtUp bool, polls int) bool {
	for range polls {
		if p.poll() == caughtUp {
			return true
		}
	}
	return false
}

func TestRebuildThatKeepsUpCatchesUp(t *testing.T) {
	const backlog, slowest = 20_000, 3 * inputRate
	for _, depth := range []int{1, 3, 6} {
		for _, delay := range []int{1, 4, 16} {
			t.Run(fmt.Sprintf("%d stages of %d polls", depth, delay), func(t *testing.T) {
				speeds := append(slices.Repeat([]int64{backlog}, depth-1), slowest)
				p := newPipeline(backlog, delay, speeds...)
				latency := depth * delay
				if p.reports(true, backlog/(slowest-inputRate)*9/10) {
					t.Fatalf("it has caught up with a lag of %d", p.catchUp.last.Lag())
				}
				if !p.reports(true, backlog/(slowest-inputRate)*2/10+6*latency) {
					t.Fatal("it hasn't caught up")
				}
				if lag := p.catchUp.last.Lag(); lag > int64(2*inputRate*(latency+1)) {
					t.Errorf("it has caught up with a lag of %d", lag)
				}
				if p.reports(false, 500) {
					t.Error("it has fallen behind again")
				}
				p.catchUp = CatchUp{Stages: p.catchUp.Stages, Limit: testLimit}
				if !p.reports(true, 4*latency+1) {
					t.Error("a second process has to wait for more than a few laps")
				}
			})
		}
	}
}

func TestRebuildThatIsSlowerThanItsInputDoesNotCatchUp(t *testing.T) {
	if newPipeline(2000, 1, 1000, inputRate-1).reports(true, 3000) {
		t.Error("it has caught up")
	}
}

func TestRebuildFallsBehindIfItHangsOrCrawls(t *testing.T) {
	for speed, polls := range map[int64]int{0: stuckPolls + 5, 1: 2 * int(testLimit/PollInterval)} {
		p := newPipeline(0, 1, 1000, 1000)
		if !p.reports(true, 20) {
			t.Fatal("it hasn't caught up")
		}
		p.speeds[1] = speed
		if !p.reports(false, polls) {
			t.Errorf("with %d records per poll, it still counts as caught up", speed)
		}
	}
}

func TestCatchUpWithAStuckServingProgram(t *testing.T) {
	prices := client.Partition{Topic: "prices"}
	p := newPipeline(1000, 1, 1000, 0)
	for offset := range int64(3 * stuckPolls) {
		p.awaited = Readers{prices: {Offset: offset}}
		if p.poll() {
			t.Fatal("a waiting rebuild has caught up, although the serving program advances")
		}
	}
	if !p.reports(true, 2*stuckPolls) {
		t.Fatal("the rebuild waits for a serving program that is stuck")
	}

	working := newPipeline(1000, 1, 1000, 1)
	working.awaited = p.awaited
	if working.reports(true, 5*stuckPolls) {
		t.Error("a rebuild has caught up in the middle of its backlog")
	}
}

func TestTasksAreNotStuckBetweenTwoCommits(t *testing.T) {
	p := newPipeline(1000, 1, 1000, 0)
	p.catchUp.CommitInterval = 10 * time.Second
	p.awaited = Readers{{Topic: "prices"}: {}}
	if p.reports(true, int(p.catchUp.CommitInterval/PollInterval)) {
		t.Error("the rebuild has caught up before its first commit")
	}
}
