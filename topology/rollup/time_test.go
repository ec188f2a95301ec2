package rollup_test

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/plan/metric"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream/streamtest"
	"github.com/leatlog/leat/topology/rollup"
)

// byJob is like oneRule, but has a group for each job.
func byJob(outputs ...rollup.Output) rollup.Config {
	config := oneRule(outputs...)
	config.Rules[0].By = []string{"job"}
	return config
}

// sendAt writes a request that was received some seconds after noon, together with a punctual sample that no rule selects.
func (r *rig) sendAt(seconds float64, points ...metric.Point) {
	clock := point("clock", seconds, 0)
	r.send(clock.Time, append(points, clock)...)
}

// Each job has four pods. One of them ends every 45 seconds, without a stale marker.
func TestDelayDependsOnlyOnTheGroupsOwnSeries(t *testing.T) {
	jobs := map[string]struct{ lag, longestDelay float64 }{
		"punctual": {0, 15},
		"batched":  {5, 15},
		"cadvisor": {20, 2*20 + 10},
		"lagging":  {1200, 1200 + 120 + 15},
	}
	r := newRig(t, 3, byJob(rollup.Count))
	windows := map[string]int{}
	output := r.Output(results)
	for now := 5.0; now <= 600; now += 5 {
		var points []metric.Point
		for name, job := range jobs {
			for i := range 4 {
				points = append(points, point(fmt.Sprintf("x,job=%s,pod=%d", name, int(now)/45+i), now-job.lag, 1))
			}
		}
		r.sendAt(now, points...)
		for _, record := range output.Read() {
			s := record.Value
			job := s.Labels.Get("job")
			delay := now - float64(s.Time.UnixMilli()-noon)/1000
			isWrong := windows[job] > 0 && s.Value != 4*12 // the job begins within its first window
			if isWrong || delay > jobs[job].longestDelay {
				t.Errorf("%+v arrives after %v seconds", s, delay)
			}
			windows[job]++
		}
	}
	for name := range jobs {
		if windows[name] < 7 {
			t.Errorf("job %s has only %d results", name, windows[name])
		}
	}
	r.wantDropped(t, "late-sample", 0)
}

func TestGroupWaitsForItsSeriesInEveryPartition(t *testing.T) {
	r := newRig(t, 4, oneRule(rollup.Count, rollup.Last))
	for now := 10.0; now <= 500; now += 10 {
		points := []metric.Point{point("x,i=punctual", now, 1000), point("x,i=slow", now-300, now)}
		if now > 360 { // the slow sender brings new series, also to partitions that weren't holding the group
			for i := range 8 {
				points = append(points, point(fmt.Sprint("x,i=", i), now-300, 1))
			}
		}
		if now == 150 {
			points[1].Value = stale // one scrape fails
		}
		r.sendAt(now, points...)
		if int(now)%70 == 0 {
			r.Restart()
		}
	}
	r.want(t, "r:x:count1m{} -240:6 -180:6 -120:5 -60:6 0:6 60:12 120:60 180:60",
		"r:x:last1m{} -240:60 -180:120 -120:180 -60:240 0:300 60:1360 120:1428 180:1488")
	r.wantDropped(t, "late-sample", 0)
}

func TestWaitingEnds(t *testing.T) {
	t.Run("with the grace, for a punctual series that falls silent", func(t *testing.T) {
		r := newRig(t, 1, oneRule(rollup.Count, rollup.Total))
		r.live(point("x", 10, 1))
		r.pass(15, 70)
		r.want(t)
		r.pass(75, 75)
		r.sendAt(80, point("x", 20, 8), point("x", 80, 8))
		r.sendAt(85, point("x", 85, 8))
		r.pass(90, 135)
		r.want(t, "r:x:count1m{} 60:1 120:2", "r:x:total1m{} 0:0 60:0 120:7")
		r.wantDropped(t, "late-sample", 1)
	})
	t.Run("with the silence, for a series that is behind", func(t *testing.T) {
		r := newRig(t, 1, oneRule(rollup.Count))
		r.sendAt(600, point("x", 10, 1))
		r.pass(605, 725)
		r.want(t)
		r.pass(730, 740)
		r.want(t, "r:x:count1m{} 60:1 120:stale")
	})
	t.Run("at the greatest delay", func(t *testing.T) {
		config := oneRule(rollup.Count)
		config.MaxDelay = 10 * time.Minute
		r := newRig(t, 1, config)
		for at := 5.0; at <= 675; at += 5 {
			r.sendAt(at, point("x", at/100, 1))
			if at == 600 {
				r.want(t)
			}
		}
		r.want(t, "r:x:count1m{} 60:124 120:stale")
		r.wantDropped(t, "late-sample", 675/5-124)
	})
	t.Run("but not because all senders pause", func(t *testing.T) {
		r := newRig(t, 4, oneRule(rollup.Count))
		r.live(point("x,i=1", 10, 1), point("x,i=2", 11, 1))
		r.pass(15, 70)
		r.Advance(time.Hour)
		r.pass(1200, 1290)
		r.Restart()
		r.sendAt(1295, point("x,i=1", 20, 1), point("x,i=2", 21, 1), point("x,i=new", 50, 1))
		r.pass(1300, 1450)
		r.want(t, "r:x:count1m{} 60:5 120:stale")
	})
}

// Samples that pass through will soon reach the present, and the server would then reject the oldest results.
func TestPauseKeepsNoWindowBeyondTheGreatestDelay(t *testing.T) {
	r := newRig(t, 2, oneRule(rollup.Count))
	r.scrape(10, 30, "x")
	r.sendAt(7200, point("x", 40, 1), point("x", 7000, 1), point("x", 7200, 1))
	r.pass(7205, 7215)
	r.want(t, "r:x:count1m{} 60:4 120:stale")
}

// The sender begins three hours behind, and catches up by ten minutes every five seconds.
func TestGroupWaitsForASenderThatWillReachItsOpenWindows(t *testing.T) {
	config := oneRule(rollup.Count)
	config.Rules[0].Every = seconds(1200)
	r := newRig(t, 2, config)
	for i := 0.0; i < 18; i++ {
		r.sendAt(10800+5*i, point("x", 600*i+300, 1), point("x", 600*i+600, 1))
	}
	r.pass(10890, 10905)
	if got := r.lines(); !strings.HasSuffix(got, "8400:4 9600:4 10800:4") {
		t.Errorf("the windows within the greatest delay are incomplete: %s", got)
	}
}

func TestGapsBetweenBatchesAreNoOutages(t *testing.T) {
	r := newRig(t, 1, oneRule(rollup.Count))
	for now := 30.0; now <= 300; now += 30 {
		var points []metric.Point
		for at := now - 25; at <= now; at += 5 {
			points = append(points, point("x", at, 1))
		}
		r.sendAt(now, points...)
	}
	r.want(t, "r:x:count1m{} 60:12 120:12 180:12 240:12")
}

// Only the minutes that had results are closed while the sender is away, although the hour is still open.
func TestReturningSenderFillsTheWindowsWithoutResults(t *testing.T) {
	config := oneRule(rollup.Count)
	config.Rules[0].Every = seconds(60, 3600)
	r := newRig(t, 1, config)
	r.live(point("x", 10, 1))
	r.pass(15, 600)
	r.sendAt(605, point("x", 100, 1), point("x", 400, 1), point("x", 605, 1))
	r.pass(610, 620)
	r.want(t, "r:x:count1m{} 60:1 120:stale 420:1 480:stale")
	r.wantDropped(t, "late-sample", 1)
}

func TestLateStaleMarkerDelaysNothing(t *testing.T) {
	r := newRig(t, 1, oneRule(rollup.Count))
	r.live(point("x", 30, 1))
	r.pass(35, 65)
	r.sendAt(70, point("x", 45, stale))
	r.pass(75, 75)
	r.want(t, "r:x:count1m{} 60:1")
}

// The counters grow by one each second. The rollup begins at second 55, and first sees one of the counters at second 65.
func TestFirstWindowsAreComplete(t *testing.T) {
	config := byJob(rollup.Rate)
	config.Rules[0].Every = seconds(60, 180)
	r := newEmptyRig(t, 3, config)
	for now := 55.0; now <= 380; now += 15 {
		r.sendAt(now, point("x,job=a,i=1", now, now))
		r.sendAt(now+5, point("x,job=lagging", now-1080, now))
		r.sendAt(now+10, point("x,job=a,i=2", now+10, now))
		if now == 130 {
			r.live(point("x,job=later", now+10, 5), point("x,job=later", now+11, 5), point("x,job=later", now+12, stale))
		}
		if now < 100 {
			r.Restart()
		}
	}
	r.want(t, `r:x:rate1m{job="a"} 180:2 240:2 300:2 360:2`, `r:x:rate1m{job="lagging"} -960:1 -900:1 -840:1 -780:1`,
		`r:x:rate1m{job="later"} 180:0 240:stale`, `r:x:rate3m{job="a"} 360:2`)
}

// erraticRequests returns the requests of senders that fall behind, pause, catch up and end at random, so that many samples are
// only just late or only just in time. Each counter starts at zero and grows by one with each sample.
func erraticRequests(random *rand.Rand) (requests []modelRequest, samples int) {
	for now := 0.0; now < 1500; now += 5 {
		clock := point("clock", now, 0)
		requests = append(requests, modelRequest{clock.Time, []metric.Point{clock}})
	}
	for i := range erraticSenders {
		start := 400 * random.Float64()
		var lag, received int64
		for n := range 5 + random.IntN(20) {
			if n == 0 || random.IntN(6) == 0 {
				lag = random.Int64N([]int64{5 * second, 40 * second, 5 * minute}[random.IntN(3)])
			}
			p := point(fmt.Sprintf("x,job=%d,i=%d", i%4, i), start+15*float64(n), float64(n))
			received = max(received, p.Time+lag)
			requests = append(requests, modelRequest{received, []metric.Point{p}})
			samples++
		}
	}
	slices.SortStableFunc(requests, func(a, b modelRequest) int { return cmp.Compare(a.received, b.received) })
	return requests, samples
}

const erraticSenders = 16

// A live run with crashes must equal a replay in which each collector finishes before the next one starts. In both, each sample is
// either in its window or reported, and the totals have all growth.
func TestReplayRepeatsWhatWasLate(t *testing.T) {
	slow.Extra(t)
	config := byJob(rollup.Count, rollup.Series, rollup.Total)
	config.Rules[0].Every = seconds(20)
	for seed := range uint64(seeds(t, 4)) {
		random := rand.New(rand.NewPCG(seed, 71))
		requests, samples := erraticRequests(random)
		live := newRig(t, 3, config, streamtest.ManualCommit())
		for _, request := range requests {
			live.send(request.received, request.points...)
			if random.IntN(4) == 0 {
				live.Commit()
			}
			if random.IntN(50) == 0 {
				live.Crash()
			}
		}
		live.Commit()

		replay := newRig(t, 3, config, streamtest.ManualCommit())
		for _, partition := range random.Perm(3) {
			clear(replay.periods)
			for _, request := range requests {
				replay.write(partition, request.received, replay.split(request.points)[partition])
			}
			replay.Commit()
			replay.Advance(time.Minute) // the other collectors must not count as idle
		}
		replay.want(t, live.lines())

		counted := 0
		totals := map[string]int{}
		for _, record := range replay.Output(results).Read() {
			if s := record.Value; s.Labels.Name() == "r:x:count20s" {
				counted += int(s.Value)
			} else if s.Labels.Name() == "r:x:total20s" && !s.Stale {
				totals[s.Labels.Get("job")] = int(s.Value)
			}
		}
		replay.wantDropped(t, "late-sample", samples-counted)
		if growth := totals["0"] + totals["1"] + totals["2"] + totals["3"]; growth != samples-erraticSenders {
			t.Errorf("seed %d: the totals have grown by %d, want %d", seed, growth, samples-erraticSenders)
		}
	}
}
