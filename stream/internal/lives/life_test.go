package lives

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/app/plan"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/generate"
	"github.com/leatlog/leat/internal/testenv/model"
	"github.com/leatlog/leat/stream"
)

// life is an app with its cluster, its input and its past. Between two steps, at least one process runs.
type life struct {
	t *testing.T
	*rand.Rand
	cluster
	prefix, app, dir string
	settings         stream.Config

	// whole is the generated case, and program the version of it that is deployed.
	whole, program generate.Case
	feed           *generate.Feed
	// portion is the usual number of records that are written at a time.
	portion int

	processes []*process
	// dirs has the state directories of the processes before the last stopAll.
	dirs  []string
	names int

	// since says where the results begin that the model describes. A reset moves it.
	since outputs
	// partitions is the greatest number that a step has given to a topic.
	partitions int32
	// mixed is set once the outputs have results that a run of the present program over the whole input would not write.
	mixed bool

	step    count
	began   time.Time
	story   []string
	log     zerolog.Logger
	differs error // the result of the last comparison
}

// outputs is a position in all outputs: offsets in topics, and numbers of records in sinks.
type outputs struct {
	offsets map[client.Partition]int64
	stored  map[int]int
}

func newLife(t *testing.T, seed uint64, kafka string, chosen []step) *life {
	l := &life{t: t, Rand: rand.New(rand.NewPCG(seed, 3)), prefix: fmt.Sprintf("life%d-", seed), dir: t.TempDir(), began: time.Now()}
	var needs generate.Needs
	for _, s := range chosen {
		needs |= s.needs
	}
	l.whole = generate.ForLife(seed, needs)
	l.app, l.program, l.feed, l.partitions = l.prefix+"app", l.whole, generate.NewFeed(l.whole), l.whole.Partitions
	l.portion = 1 + l.feed.Left()/(3*len(chosen)+1)
	l.settings = stream.Config{
		Workers: 1 + l.IntN(2), StandbyReplicas: l.IntN(4) / 3, MemoryBytes: 256 << 20, Query: stream.QueryPort{Listen: "off"},
		CommitInterval: 20 * time.Millisecond, CheckpointInterval: 300 * time.Millisecond, SessionTimeout: timeout, TransactionTimeout: timeout,
		OrderDelay: 10 * time.Millisecond, IdleTimeout: shortIdleTime,
	}
	if l.oneIn(2) { // more records then wait in the app during the steps
		l.settings.IdleTimeout = time.Hour
	}
	log, err := os.Create(filepath.Join(l.dir, "log"))
	l.must(err)
	l.log = zerolog.New(zerolog.SyncWriter(log)).Level(zerolog.InfoLevel).Hook(zerolog.HookFunc(func(e *zerolog.Event, _ zerolog.Level, _ string) {
		e.Int64("ms", time.Since(l.began).Milliseconds())
	}))
	t.Cleanup(func() {
		l.must(log.Close())
		if text, _ := os.ReadFile(log.Name()); t.Failed() || os.Getenv("LEAT_TEST_LOG") != "" {
			t.Logf("the last comparison: %v\nthe life, with %d workers, %d standbys and an idle time of %v at the end:\n%s\n%sthe end of the log:\n%s",
				l.differs, l.settings.Workers, l.settings.StandbyReplicas, l.settings.IdleTimeout, strings.Join(l.story, "\n"),
				l.feed.Into(l.program).Listing(), text[max(0, len(text)-30_000):])
		}
	})
	l.cluster = l.newCluster(kafka, brokertest.InMemoryDisk())
	return l
}

// shortIdleTime lets the app finish its input soon, although some partitions are empty.
const shortIdleTime = 100 * time.Millisecond

func (l *life) oneIn(n int) bool { return l.IntN(n) == 0 }

func (l *life) must(err error) {
	if l.t.Helper(); err != nil {
		l.t.Fatal(err)
	}
}

// say adds a line to the story, which is printed if the life fails.
func (l *life) say(format string, arguments ...any) {
	l.story = append(l.story, fmt.Sprintf("%6d ms  ", time.Since(l.began).Milliseconds())+fmt.Sprintf(format, arguments...))
}

func (l *life) refused(err error) {
	l.say("refused: %v", err)
	l.step.refused++
}

// leaveOut records that the step does not apply to this app.
func (l *life) leaveOut(why string) {
	l.say("left out, because %s", why)
	l.step.leftOut = 1
}

// await waits for a condition, and looks less often the longer that takes. No process may end meanwhile.
func (l *life) await(what string, condition func() bool) {
	l.t.Helper()
	for began := time.Now(); !condition(); time.Sleep(2*time.Millisecond + time.Since(began)/8) {
		if l.checkProcesses(); time.Since(began) > await.Timeout {
			for _, p := range l.processes {
				l.say("the health of %s: %+v", p.name, p.Health())
			}
			l.t.Fatalf("did not happen within %v: %s", await.Timeout, what)
		}
	}
}

func (l *life) checkProcesses() {
	l.t.Helper()
	for _, p := range l.processes {
		if p.ended() {
			l.t.Fatalf("%s has ended by itself: %v", p.name, p.err)
		}
	}
}

// write writes the next part of the input.
func (l *life) write() { l.produce(l.feed.Next(l.IntN(2*l.portion + 1))) }

// sources returns the steps that are a From.
func (l *life) sources() (ids []int) {
	for id, s := range l.whole.Program {
		if s.Op == model.From {
			ids = append(ids, id)
		}
	}
	return ids
}

func (l *life) inputs() (topics []string) {
	for _, id := range l.sources() {
		topics = append(topics, l.topic(id))
	}
	return topics
}

func (l *life) begin() {
	l.createTopics()
	l.write()
	for range 1 + l.IntN(3)/2 {
		l.start(l.newDir())
	}
	l.await("the app has committed", l.hasCommitted)
}

// now returns the ends of the outputs of the stopped app.
func (l *life) now() outputs {
	l.expire()
	at := outputs{l.ends(), map[int]int{}}
	for id, target := range l.whole.Sinks {
		records, err := target.Records()
		l.must(err)
		at.stored[id] = len(records)
	}
	return at
}

// results returns what a To has written.
func (l *life) results(step int) []plan.Record {
	target := l.whole.Sinks[step]
	if target == nil {
		return l.read(l.topic(step), l.since.offsets)
	}
	records, err := target.Records()
	l.must(err)
	return records[l.since.stored[step]:]
}

// checkSoFar checks the results of an app that has not finished its input.
func (l *life) checkSoFar() {
	l.t.Helper()
	l.must(l.feed.Into(l.program).CompareSoFar(l.results))
}

// settle waits until the app has processed all that is written.
func (l *life) settle() {
	l.t.Helper()
	if l.settings.IdleTimeout != shortIdleTime {
		l.settings.IdleTimeout = shortIdleTime
		l.stopAll()
		l.startAll()
	}
	var positions []stream.Position
	for p, end := range l.ends(l.inputs()...) {
		positions = append(positions, stream.Position{Topic: p.Topic, Partition: p.Partition, Offset: end})
	}
	l.await("the app has processed its input", func() bool {
		ctx, cancel := context.WithTimeout(l.t.Context(), timeout)
		defer cancel()
		l.differs = l.processes[0].Await(ctx, positions...)
		return l.differs == nil
	})
}

// end writes the rest of the input, and waits for the results of the model. Then it stops the app, and compares all that it has written.
func (l *life) end() {
	l.say("== the end")
	l.produce(l.feed.Rest())
	l.settle()
	final := l.feed.Into(l.program)
	l.await("the results are those of the model", func() bool {
		if l.differs = final.Compare(l.results); l.differs != nil {
			l.checkSoFar()
		}
		return l.differs == nil
	})
	l.stopAll()
	l.expire()
	l.must(final.Compare(l.results))
}
