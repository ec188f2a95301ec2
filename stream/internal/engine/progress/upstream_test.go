package progress

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
)

// routes returns an app's routes from edges such as "signups>cities". A topic with the app's prefix is internal, and "?" marks a lookup.
func routes(app string, edges ...string) Routes {
	r := Routes{App: app, senders: map[string][]string{}, needs: map[string][]string{}}
	for _, edge := range edges {
		from, to, _ := strings.Cut(edge, ">")
		from, isLookup := strings.CutSuffix(from, "?")
		r.needs[to] = append(r.needs[to], from)
		if !isLookup {
			r.senders[to] = append(r.senders[to], from)
		}
		if !strings.HasPrefix(from, app+"-") {
			r.Inputs = append(r.Inputs, from)
		}
		if !strings.HasPrefix(to, app+"-") && !slices.Contains(r.Outputs, to) {
			r.Outputs = append(r.Outputs, to)
		}
	}
	return r
}

func TestFindUpstream(t *testing.T) {
	shop := routes("shop", "orders>parcels", "cities>parcels")
	crm := routes("crm", "signups>cities")
	for name, c := range map[string]struct {
		others []Routes
		want   string
	}{
		"a stranger":        {[]Routes{routes("ads", "clicks>views", "cities>maps")}, ""},
		"one writer":        {[]Routes{crm}, "crm map[cities:[[signups]]]"},
		"two writers":       {[]Routes{crm, routes("old", "files>cities")}, "crm map[cities:[[signups]]], old map[cities:[[files]]]"},
		"another branch":    {[]Routes{routes("crm", "signups>cities", "mails>replies")}, "crm map[cities:[[signups]]]"},
		"a lookup":          {[]Routes{routes("crm", "signups>cities", "zips?>cities")}, "crm map[cities:[[signups]]]"},
		"a repartition":     {[]Routes{routes("crm", "a>crm-r", "crm-r>cities", "b>cities")}, "crm map[cities:[[a b] [crm-r]]]"},
		"a cycle in an app": {[]Routes{routes("crm", "a>retries", "retries>retries", "retries>cities")}, "crm map[cities:[[a] [retries]]]"},
		"a chain":           {[]Routes{crm, routes("web", "forms>signups")}, "web map[signups:[[forms]]], crm map[cities:[[signups]]]"},
		"a loop":            {[]Routes{routes("crm", "signups>cities", "parcels>mails")}, ""},
		"a loop of three":   {[]Routes{crm, routes("web", "parcels>signups")}, ""},
		"a loop upstream":   {[]Routes{crm, routes("web", "cities>signups")}, "crm map[cities:[[signups]]]"},
	} {
		var found []string
		for _, app := range FindUpstream(shop, shop.Inputs, c.others) {
			found = append(found, fmt.Sprint(app.ID, " ", app.Stages))
		}
		if got := strings.Join(found, ", "); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

// upstreamWorld has the chain forms > web > signups > crm > cities > shop, in which each topic has two partitions.
type upstreamWorld struct {
	*Upstream
	now    int64
	apps   []UpstreamApp
	topics map[string][]Partition
	lives  map[string]UpstreamLife
	// isCutOff makes the snapshots fail.
	isCutOff bool
}

func newUpstreamWorld() *upstreamWorld {
	w := &upstreamWorld{
		now: 100 * retiredAfter.Milliseconds(), lives: map[string]UpstreamLife{},
		apps:   FindUpstream(routes("shop", "cities>parcels"), []string{"cities"}, []Routes{routes("crm", "signups>cities"), routes("web", "forms>signups")}),
		topics: map[string][]Partition{"forms": make([]Partition, 2), "signups": make([]Partition, 2)},
	}
	w.restartReader()
	return w
}

func (w *upstreamWorld) restartReader() {
	var stalls []UpstreamStall
	if w.Upstream != nil {
		stalls = w.Stalls()
	}
	w.Upstream = NewUpstream([]string{"cities"}, UpstreamPatience)
	w.Follow(w.apps, w.now)
	w.Resume(stalls)
	w.run(time.Second)
}

// run takes a snapshot each second, and returns the time at which it has stopped.
func (w *upstreamWorld) run(d time.Duration) int64 {
	for end := w.now + d.Milliseconds(); w.now < end; {
		w.now += 1000
		for _, app := range w.apps {
			s := NewSnapshot(w.now)
			for _, topic := range app.Topics {
				s.Topics[topic] = slices.Clone(w.topics[topic])
			}
			if w.isCutOff {
				s = nil
			}
			w.Observe(app.ID, s, w.lives[app.ID], w.now)
		}
	}
	return w.now
}

// expect checks how far the topic cities is fed, and what health says about the apps.
func (w *upstreamWorld) expect(t *testing.T, fedUntil int64, waits ...string) {
	t.Helper()
	var got []string
	for _, wait := range w.Waits() {
		got = append(got, map[bool]string{false: "awaits ", true: "gave up "}[wait.GivenUp]+wait.App)
	}
	if fed := w.Hold(NewSnapshot(w.now)).fedUntil([]string{"cities"}); fed != fedUntil || !slices.Equal(got, waits) {
		t.Fatalf("the topic is fed until %d ms ago with %q, want %d ms ago with %q", w.now-fed, got, w.now-fedUntil, waits)
	}
}

func TestUpstreamIsAwaitedOnlyForEarlierInput(t *testing.T) {
	w := newUpstreamWorld()
	caughtUp := w.now
	w.expect(t, caughtUp)
	w.topics["signups"][0].End = 1
	sawFirst := w.run(5 * time.Second)
	w.topics["signups"][0].End = 2
	w.run(5 * time.Second)
	w.expect(t, caughtUp, "awaits crm")
	w.topics["signups"][0].Committed = 1
	w.run(time.Second)
	w.expect(t, sawFirst, "awaits crm")
	if !w.HasFed(sawFirst) || w.HasFed(sawFirst+1) {
		t.Error("the second sign-up must hold back the end of the input")
	}
	w.topics["signups"][0].Committed = 2
	w.expect(t, w.run(time.Second))
}

func TestUpstreamWithoutProgressIsGivenUp(t *testing.T) {
	w := newUpstreamWorld()
	caughtUp := w.now
	w.topics["signups"][0].End = 3
	w.run(4 * time.Minute)
	w.topics["signups"][0].Committed = 1
	for range 5 { // the other task's work on later input isn't progress
		w.run(time.Minute)
		w.expect(t, caughtUp, "awaits crm")
		w.topics["signups"][1].End++
		w.topics["signups"][1].Committed++
	}
	gaveUp := w.run(time.Second)
	w.expect(t, gaveUp, "gave up crm")
	w.topics["signups"][0].Committed = 2
	w.run(time.Minute)
	w.expect(t, gaveUp, "awaits crm")
	w.topics["signups"][0].Committed = 3
	w.expect(t, w.run(time.Second))
}

func TestWaitForAStuckUpstreamOutlastsARestart(t *testing.T) {
	for _, movesMeanwhile := range []bool{false, true} {
		w := newUpstreamWorld()
		w.topics["signups"][0].End = 3
		w.run(4 * time.Minute)
		w.topics["signups"][1].End = 5 // later input for the other task
		if movesMeanwhile {
			w.topics["signups"][0].Committed = 1
		}
		w.restartReader()
		w.topics["signups"][1].Committed = 5
		w.run(30 * time.Second)
		w.expect(t, 0, "awaits crm")
		now := w.run(31 * time.Second)
		if movesMeanwhile {
			w.expect(t, 0, "awaits crm")
		} else {
			w.expect(t, now, "gave up crm")
		}
	}
}

func TestLongReplayOfAnUpstreamIsOverdue(t *testing.T) {
	w := newUpstreamWorld()
	caughtUp := w.now
	w.topics["signups"][0].End = 10
	for minute := 1; minute < 10; minute++ {
		w.topics["signups"][0].Committed++
		w.run(61 * time.Second)
		w.expect(t, caughtUp, "awaits crm")
		if got := w.Waits()[0].Overdue; got != (minute >= 5) {
			t.Errorf("after %d minutes, Overdue is %v", minute, got)
		}
	}
	w.topics["signups"][0].Committed++
	w.expect(t, w.run(time.Second))
}

func TestUpstreamThatCannotBeSeenIsGivenUp(t *testing.T) {
	w := newUpstreamWorld()
	caughtUp := w.now
	w.isCutOff = true
	w.run(time.Minute)
	w.expect(t, caughtUp, "awaits web", "awaits crm")
	w.expect(t, w.run(4*time.Minute), "gave up web", "gave up crm")
}

func TestStoppedUpstream(t *testing.T) {
	w := newUpstreamWorld()
	w.lives["crm"] = UpstreamLife{StoppedAt: w.now}
	w.expect(t, w.run(time.Minute)) // it has nothing to do
	w.topics["signups"][0].End = 1
	w.run(3 * time.Minute)
	w.restartReader()
	w.run(30 * time.Second)
	w.expect(t, 0, "awaits crm")
	w.expect(t, w.run(30*time.Second), "gave up crm")
	w.now += retiredAfter.Milliseconds()
	w.expect(t, w.run(time.Second))

	w.lives["crm"] = UpstreamLife{StoppedAt: w.now, Ended: true}
	ended := w.run(time.Hour)
	w.expect(t, ended)
	w.lives["crm"] = UpstreamLife{}
	w.run(4 * time.Minute)
	w.expect(t, ended, "awaits crm")
}

func TestChainOfUpstreamApps(t *testing.T) {
	w := newUpstreamWorld()
	caughtUp := w.now
	w.topics["forms"][0].End = 1
	w.run(time.Minute)
	w.expect(t, caughtUp, "awaits web")
	w.topics["forms"][0].Committed = 1
	w.topics["signups"][1].End = 1
	w.run(time.Second)
	w.expect(t, caughtUp)
	w.topics["signups"][1].Committed = 1
	caughtUp = w.run(time.Second)
	w.expect(t, caughtUp)

	// While crm waits for web, it makes no progress either. It must get the time to continue after web is given up.
	w.topics["forms"][0].End = 2
	w.topics["signups"][0].End = 1
	w.run(UpstreamPatience + time.Minute)
	w.expect(t, caughtUp, "gave up web", "awaits crm")
	w.topics["signups"][0].Committed = 1
	w.expect(t, w.run(time.Second), "gave up web")
}

func TestUpstreamThatAlwaysLagsIsAwaitedForItsLag(t *testing.T) {
	const lag = 5
	w := newUpstreamWorld()
	for second := range int64(600) {
		w.topics["signups"][0] = Partition{End: second + lag, Committed: second}
		w.run(time.Second)
		if !w.HasFed(w.now - (lag+1)*1000) {
			t.Fatalf("after %d s, the reader waits for %+v", second, w.Waits())
		}
	}
}

func TestUpstreamThatWaitsForItsTableIsNotStalled(t *testing.T) {
	w := newUpstreamWorld()
	w.apps = FindUpstream(routes("shop", "cities>parcels"), []string{"cities"}, []Routes{routes("crm", "signups>cities", "zips?>cities"), routes("web", "forms>zips")})
	w.restartReader()
	replay := func() {
		for range 10 {
			w.topics["forms"][0].Committed++
			w.run(time.Minute)
		}
	}
	w.topics["forms"][0].End = 21
	replay()
	caughtUp := w.now
	w.expect(t, caughtUp) // crm has no sign-up to look up
	w.topics["signups"][0].End = 1
	replay()
	w.expect(t, caughtUp, "awaits web", "awaits crm")
	w.topics["forms"][0].Committed++
	w.topics["signups"][0].Committed++
	w.expect(t, w.run(time.Second))
}

func TestUpstreamIsPromptOnlyIfItsWriterIs(t *testing.T) {
	w := newUpstreamWorld()
	w.topics["signups"][0].Checkpoint.Input.Unsorted = &checkpoint.Unsorted{WriterBehind: true}
	isPrompt := func() bool {
		w.run(time.Second)
		return w.Hold(NewSnapshot(w.now)).Supplied["cities"].IsPrompt
	}
	if !isPrompt() {
		t.Error("the offsets of both apps show the end of the backlog")
	}
	w.apps[0].Delayed["signups"] = true
	w.Follow(w.apps, w.now)
	if isPrompt() {
		t.Error("the first app may still hold records")
	}
	w.lives["crm"] = UpstreamLife{Ended: true}
	if !isPrompt() {
		t.Error("the reader waits for stragglers from an app that has ended")
	}
}

// sort makes crm hold the sign-ups from an offset on, after it has read all but some of them.
func (w *upstreamWorld) sort(bound time.Duration, oldest, end, unread int64) {
	p := Partition{Committed: oldest, End: end}
	p.Checkpoint.Input.Unsorted = &checkpoint.Unsorted{DisorderMS: bound.Milliseconds(), NextDisorderMS: bound.Milliseconds()}
	p.Checkpoint.Input.Sorter = &checkpoint.Sorter{ReadUntil: end - unread}
	w.topics["signups"][0] = p
}

func TestUpstreamThatSortsIsNotStalled(t *testing.T) {
	w := newUpstreamWorld()
	caughtUp := w.now
	for minute := range int64(19) {
		w.sort(10*time.Minute, 0, 2+minute, 1)
		w.run(time.Minute)
		w.expect(t, caughtUp, "awaits crm")
		if w.Waits()[0].Overdue {
			t.Fatalf("crm is overdue after %d minutes", minute)
		}
	}
	w.topics["signups"][0] = Partition{Committed: 20, End: 20}
	caughtUp = w.run(time.Second)
	w.expect(t, caughtUp)

	w.sort(time.Second, 20, 21, 0) // crm has a long idle time
	w.run(time.Hour)
	w.expect(t, caughtUp, "awaits crm")
	w.lives["crm"] = UpstreamLife{StoppedAt: w.now}
	w.expect(t, w.run(UpstreamPatience), "gave up crm")
}

func TestUpstreamThatSortsCanStall(t *testing.T) {
	w := newUpstreamWorld()
	caughtUp := w.now
	w.sort(time.Minute, 0, 5, 1)
	w.run(UpstreamPatience + 3*time.Minute)
	w.expect(t, caughtUp, "awaits crm")
	w.expect(t, w.run(time.Second), "gave up crm")
}

func TestUpstreamsRecordFromAFastClockIsNotAwaited(t *testing.T) {
	w := newUpstreamWorld()
	for second := range int64(600) {
		w.sort(2*time.Second, 0, 2+second, 0)
		w.run(time.Second)
		if !w.HasFed(w.now-10_000) || (second >= 4 && w.HasFed(w.now-4000)) {
			t.Fatalf("after %d s, the reader waits for %+v", second, w.Waits())
		}
	}
}

func TestUpstreamThatSortsAfterARepartition(t *testing.T) {
	w := newUpstreamWorld()
	w.apps = FindUpstream(routes("shop", "cities>parcels"), []string{"cities"}, []Routes{routes("crm", "signups>crm-r", "crm-r>cities")})
	w.restartReader()
	caughtUp := w.now
	const boundMS = 10 * 60 * 1000
	for minute := range int64(30) { // the first record is from a fast clock, and never leaves
		end := 2 + minute
		input := Partition{Committed: end, End: end}
		input.Checkpoint.Input.Unsorted = &checkpoint.Unsorted{DisorderMS: boundMS, NextDisorderMS: boundMS}
		sorter := &checkpoint.Sorter{ReadUntil: end, Released: &checkpoint.SortKey{}}
		sorter.Released.Turn.Time = w.now - boundMS
		w.topics["signups"][0] = input
		w.topics["crm-r"] = []Partition{{End: end, Checkpoint: checkpoint.Checkpoint{Input: checkpoint.Input{Sorter: sorter}}}}
		w.run(time.Minute)
		if minute < 10 {
			w.expect(t, caughtUp, "awaits crm")
		}
		if wait := w.Waits()[0]; wait.GivenUp || wait.Overdue {
			t.Fatalf("after %d minutes, the reader reports %+v", minute, wait)
		}
	}
	if !w.HasFed(caughtUp+1) || w.HasFed(w.now-boundMS) {
		t.Errorf("the reader must wait for the bound, but not for the fast clock: %+v", w.Waits())
	}
}
