package longevity

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/stream/internal/lifecycle/rebuild"
	"github.com/leatlog/leat/stream/internal/testenv/generate"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// Like lives_tables_test.go, this file gives the app a further branch that is checked without the model. It counts the known
// users' views by the hour. One partition is busy and the other quiet, and retention overtakes a reset and a rebuild.

const (
	viewsPerHour = 6
	viewedHours  = 48
	// excusedHours is how many complete hours Leat may leave out, because its timeline is coarse.
	excusedHours = 4
)

// hourlyViews is one version of that branch. Each result has the form "version:count".
type hourlyViews struct {
	name    string
	version int
	// rebuilds counts the deploys that have rebuilt the counts of the busy partition. They have no repartition, in which records
	// would wait for a stalled task, and hold up the deploy.
	rebuilds int
	// stallsAt is a view that the program can't read for now, or "".
	stallsAt string
}

// stalling is a serde that stalls at one value.
type stalling struct {
	topology.Serde[string]
	at string
}

func (s stalling) Decode(value []byte) (string, error) {
	if string(value) == s.at {
		return "", topology.Temporary(errors.New("stalled"))
	}
	return s.Serde.Decode(value)
}

func (h hourlyViews) addTo(top *topology.Topology) {
	users := top.From(topology.NewTopic(h.name+"-signups", serde.String, serde.String)).ToTable(h.name + "-users")
	views := top.From(topology.NewTopic[string, string](h.name+"-views", serde.String, stalling{serde.String, h.stallsAt}))
	windows := views.JoinTable(users, func(view, _ string) string { return view }).GroupBy(h.name+"-all", func(string) string { return "all" }).
		Window(topology.Tumbling(time.Hour).Grace(0))
	byHour := func(k topology.WindowedKey[string], n int64) (string, string) {
		return fmt.Sprint(k.Start / time.Hour.Milliseconds()), fmt.Sprint(n)
	}
	windows.Count(h.name + "-so-far").Stream().Map(byHour).To(topology.NewTopic(h.name+"-updates", serde.String, serde.String, topology.Compacted()))
	views.Filter(func(view string) bool { return strings.HasPrefix(view, "0@") }).GroupByKey().Window(topology.Tumbling(time.Hour).Grace(0)).
		Count(h.name+"-busy", topology.Version(1+h.rebuilds).FromRetained()).
		Stream().Map(byHour).To(topology.NewTopic(h.name+"-busy-updates", serde.String, serde.String, topology.Compacted()))
	hours := windows.Count(h.name, topology.OnWindowClose(), topology.Version(h.version).FromRetained()).
		Stream().Map(func(k topology.WindowedKey[string], n int64) (string, string) {
		return fmt.Sprint(k.Start / time.Hour.Milliseconds()), fmt.Sprint(h.version, ":", n)
	})
	hours.To(topology.NewTopic(h.name+"-hours", serde.String, serde.String))
	if h.version > 1 {
		hours.To(topology.NewTopic(h.name+"-history", serde.String, serde.String), topology.WithHistory(), topology.Version(1).FromRetained())
	}
}

// retentionLife is a life with hourlyViews.
type retentionLife struct {
	*life
	branch      hourlyViews
	busy, quiet client.Partition
	// counts has each hour's right result, and busyCounts the busy partition's share.
	counts, busyCounts map[int64]int64
	// start is the busy partition's first offset, and end is its next one.
	start, end int64
}

// overtakeByRetention deletes input that a reset has yet to reread, and then input that a rebuild has yet to read.
func overtakeByRetention(l *life) {
	l.names++
	name := fmt.Sprint(l.prefix, "viewed", l.names)
	s := &retentionLife{life: l, branch: hourlyViews{name: name, version: 1}, counts: map[int64]int64{}, busyCounts: map[int64]int64{}}
	s.busy = client.Partition{Topic: name + "-views"}
	s.quiet = client.Partition{Topic: name + "-views", Partition: 1}
	for _, suffix := range []string{"-signups", "-views", "-hours", "-history", "-updates", "-busy-updates"} {
		l.must(l.client.CreateTopics(l.t.Context(), client.NewTopic{Name: name + suffix, Partitions: 2, Replication: -1, Config: keepsAll}))
	}
	producer := l.newProducer()
	defer producer.Close()
	for partition := range int32(2) {
		l.send(producer, keyedRecord(name+"-signups", 2, userIn(partition), 0))
	}
	s.view(producer, s.quiet, 1)
	s.viewUntil(producer, viewedHours)
	l.must(l.deploy(s.version()))
	s.expect("-hours", nil)
	s.expectUpdates("-updates", s.counts)
	s.expectUpdates("-busy-updates", s.busyCounts)

	s.deleteBefore(s.quiet, 1)
	s.deleteBefore(s.busy, 1+l.Int64N(3*viewsPerHour))
	s.overtakeReset()
	for partition := range int32(2) {
		s.deleteBefore(client.Partition{Topic: name + "-signups", Partition: partition}, 1)
	}
	s.overtakeRebuild()
	s.viewUntil(producer, viewedHours+2)
	s.expect("-history", nil)
	s.expect("-hours", nil)
	s.expectUpdates("-updates", s.counts)
	s.expectUpdates("-busy-updates", s.busyCounts)

	next := l.program
	next.Extend = func(top *topology.Topology) {
		for _, suffix := range []string{"", "-so-far", "-busy", "-users", "-all"} {
			top.Dropped(name + suffix)
		}
	}
	l.must(l.deploy(next))
	l.program.Extend = nil
}

func (s *retentionLife) overtakeReset() {
	written := s.ends(s.branch.name + "-hours")
	resets := s.resets
	stallsAt := s.stall()
	s.program = s.version()
	reset(s.life)
	if s.resets > resets {
		stallsAt = s.interruptReread(stallsAt)
	}
	s.branch.stallsAt = ""
	s.stopAll()
	s.deleteBefore(s.busy, stallsAt+1+s.Int64N(5*viewsPerHour))
	s.program = s.version()
	s.startAll()
	if s.resets > resets {
		s.expect("-hours", written)
	}
}

// interruptReread runs some operations while a reset app is stalled at an offset. It returns the last stall's offset.
func (s *retentionLife) interruptReread(stallsAt int64) int64 {
	awaitStall := func() {
		s.await("the app has reread the input up to the stall", func() bool { return s.committed()[s.busy].Offset == stallsAt })
	}
	awaitStall()
	s.isRereading = true
	defer func() { s.isRereading = false }()
	for range 1 + s.IntN(2) {
		switch s.IntN(4) {
		case 0:
			s.note("during a reread: restart")
			restart(s.life)
		case 1:
			s.note("during a reread: reset")
			reset(s.life)
		default:
			s.note("during a reread: rebuild")
			s.branch.rebuilds++
			stallsAt += 2 // the new version gets a little further
			s.stallAt(stallsAt)
			s.must(s.deploy(s.version()))
		}
		awaitStall()
	}
	return stallsAt
}

func (s *retentionLife) overtakeRebuild() {
	s.branch.version++
	stallsAt := s.stall()
	follower := s.launch(s.version(), "", 0)
	s.await("the rebuild has read the input up to the stall", func() bool {
		if follower.ended() {
			s.t.Fatalf("%s has ended by itself: %v", follower.name, follower.err)
		}
		ids, err := rebuild.List(s.t.Context(), s.client, s.app)
		s.must(err)
		for _, id := range ids {
			committed, err := plantopic.ReadOffsets(s.t.Context(), s.client, plan.RebuildApp(s.app, id))
			if err == nil && committed[s.busy].Offset == stallsAt {
				return true
			}
		}
		return false
	})
	s.askToStop(follower)
	s.deleteBefore(s.busy, stallsAt+1+s.Int64N(5*viewsPerHour))
	s.branch.stallsAt = ""
	s.must(s.deploy(s.version()))
}

func (s *retentionLife) version() generate.Case {
	next := s.program
	next.Extend = s.branch.addTo
	return next
}

// stall makes the next version stall some hours into the busy partition, and returns that offset.
func (s *retentionLife) stall() int64 {
	offset := s.start + (excusedHours+2)*viewsPerHour + s.Int64N(2*viewsPerHour)
	s.stallAt(offset)
	return offset
}

func (s *retentionLife) stallAt(offset int64) {
	s.branch.stallsAt = fmt.Sprint(s.busy.Partition, "@", timeOfView(offset))
}

func (s *retentionLife) deleteBefore(p client.Partition, offset int64) {
	s.say("the records before %v@%d are deleted", p, offset)
	s.must(s.client.DeleteRecords(s.t.Context(), map[client.Partition]int64{p: offset}))
	if p == s.busy {
		s.start = offset
	}
}

// userIn returns a key that belongs in one of two partitions.
func userIn(partition int32) string {
	for n := 0; ; n++ {
		if user := fmt.Sprint("user", n); client.PartitionOf([]byte(user), 2) == partition {
			return user
		}
	}
}

func timeOfView(offset int64) int64 { return 1 + offset*time.Hour.Milliseconds()/viewsPerHour }

// viewUntil fills the busy partition until an hour has begun. The quiet partition gets only one record, in that hour.
func (s *retentionLife) viewUntil(producer *client.Producer, hour int64) {
	for ; s.end <= hour*viewsPerHour; s.end++ {
		s.view(producer, s.busy, timeOfView(s.end))
		s.busyCounts[s.end/viewsPerHour]++
	}
	s.view(producer, s.quiet, timeOfView(s.end))
}

func (s *retentionLife) view(producer *client.Producer, to client.Partition, timestamp int64) {
	value := fmt.Append(nil, to.Partition, "@", timestamp)
	s.send(producer, inputRecord{Record: plan.Record{Key: []byte(userIn(to.Partition)), Value: value, Timestamp: timestamp}, to: to})
	s.counts[timestamp/time.Hour.Milliseconds()]++
}

// expect waits until an output has the closed hours whose input is retained, from some offsets on. No result may be incomplete.
func (s *retentionLife) expect(output string, from map[client.Partition]int64) {
	s.await("the hourly views are complete in "+output, func() bool {
		has := map[int64]bool{}
		for _, r := range s.read(s.branch.name+output, from) {
			hour, err := strconv.ParseInt(string(r.Key), 10, 64)
			s.must(err)
			if count := string(r.Value[len("1:"):]); count != fmt.Sprint(s.counts[hour]) {
				s.t.Fatalf("%s has the result %s for hour %d, which had %d views", output, r.Value, hour, s.counts[hour])
			}
			has[hour] = true
		}
		for hour := s.start/viewsPerHour + 1 + excusedHours; hour < s.end/viewsPerHour; hour++ {
			if !has[hour] {
				s.differs = fmt.Errorf("hour %d is missing", hour)
				return false
			}
		}
		return true
	})
}

// expectUpdates waits until a keyed output that receives every update has the right count for all hours, even the expired ones.
// None of its records may ever have lowered, deleted or invented a count.
func (s *retentionLife) expectUpdates(output string, right map[int64]int64) {
	s.await("every hour has its full count in "+output, func() bool {
		counts := map[int64]int64{}
		for _, r := range s.read(s.branch.name+output, nil) {
			hour, err := strconv.ParseInt(string(r.Key), 10, 64)
			s.must(err)
			count, err := strconv.ParseInt(string(r.Value), 10, 64)
			if err != nil || count < counts[hour] || count > right[hour] {
				s.t.Fatalf("the count of hour %d, which had %d views, went from %d to %q", hour, right[hour], counts[hour], r.Value)
			}
			counts[hour] = count
		}
		for hour, want := range right {
			if got := counts[hour]; got != want {
				s.differs = fmt.Errorf("hour %d has the count %d, and had %d views", hour, got, want)
				return false
			}
		}
		return true
	})
}
