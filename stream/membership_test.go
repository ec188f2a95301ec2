package stream_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream"
)

// told collects what an app logs about its tasks and its group.
type told struct{ syncBuffer }

func (l *told) follow(cfg *stream.Config) {
	cfg.Logger = zerolog.New(l).Level(zerolog.DebugLevel)
}

// count returns how often the app has said message, by task ("" for no task).
func (l *told) count(message string) map[string]int {
	out := make(map[string]int)
	for line := range strings.Lines(l.String()) {
		var e struct {
			Message string
			Task    any
		}
		if json.Unmarshal([]byte(line), &e) != nil || e.Message != message {
			continue
		}
		if name, ok := e.Task.(string); ok {
			out[name]++
		} else {
			out[""]++
		}
	}
	return out
}

// ranTasks returns the names of the tasks that an app runs now.
func ranTasks(app *running) (names []string) {
	for _, task := range app.Health().Tasks {
		if task.Running {
			names = append(names, task.Task)
		}
	}
	slices.Sort(names)
	return names
}

// awaitTasks waits until an app runs n tasks, and no others.
func awaitTasks(t *testing.T, app *running, n int) []string {
	t.Helper()
	eventually(t, func() error {
		if names := ranTasks(app); len(names) != n || len(app.Health().Tasks) != n {
			return fmt.Errorf("it runs %d tasks, not %d: %q", len(names), n, names)
		}
		return nil
	})
	return ranTasks(app)
}

// While other processes join and leave, the tasks that stay on a process are never closed.
func TestRebalanceLeavesOtherTasksAlone(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	c := newCluster(t)
	in, out := c.topic("lines", 4), c.topic("counts", 4)
	p := wordCount(t, in, out)
	var log told
	first := c.start(p, log.follow)
	started := awaitTasks(t, first, 8)
	c.produce(in, lines("wN", 100)...)
	r := c.reader(out)
	got := newCounts()
	got.reach(r, 10, tenWords...)
	second := c.start(p, nil)
	kept := awaitTasks(t, first, 4)
	awaitTasks(t, second, 4)
	c.produce(in, lines("wN", 100)...)
	got.reach(r, 20, tenWords...)
	second.stopped()
	awaitTasks(t, first, 8)
	c.produce(in, lines("wN", 100)...)
	got.reach(r, 30, tenWords...)
	ran := log.count("the task is running")
	for _, task := range started {
		want := 2 // it went, and came back
		if slices.Contains(kept, task) {
			want = 1
		}
		if ran[task] != want {
			t.Errorf("task %s began %d times, not %d", task, ran[task], want)
		}
	}
}

// A static member that restarts within its session timeout resumes its tasks, without the other processes noticing.
func TestStaticMemberReturnsUnnoticed(t *testing.T) {
	t.Parallel()
	for _, how := range slow.Size([]string{"killed"}, []string{"stopped", "killed"}) {
		t.Run(how, func(t *testing.T) {
			t.Parallel()
			c := newCluster(t)
			in, out := c.topic("lines", 4), c.topic("counts", 4)
			p := wordCount(t, in, out)
			dirs := [2]string{t.TempDir(), t.TempDir()}
			var log told
			start := func(i int, follow func(*stream.Config)) *running {
				return c.start(p, func(cfg *stream.Config) {
					cfg.InstanceID = fmt.Sprint("process-", i)
					cfg.StateDir = dirs[i]
					cfg.SessionTimeout = 30 * time.Second
					if follow != nil {
						follow(cfg)
					}
				})
			}
			stays := start(0, log.follow)
			awaitTasks(t, stays, 8)
			returns := start(1, nil)
			awaitTasks(t, stays, 4)
			before := awaitTasks(t, returns, 4)
			c.produce(in, lines("wN", 100)...)
			r := c.reader(out)
			got := newCounts()
			got.reach(r, 10, tenWords...)
			ran := log.count("the task is running")
			took := log.count("applied the assignment")[""]
			if how == "stopped" {
				returns.stopped()
			} else {
				returns.kill()
				_ = returns.wait()
			}
			c.produce(in, lines("wN", 100)...)
			returns = start(1, nil)
			if after := awaitTasks(t, returns, 4); !slices.Equal(after, before) {
				t.Errorf("it runs %q after its return, and %q before", after, before)
			}
			got.reach(r, 20, tenWords...)
			if now := log.count("applied the assignment")[""]; now != took {
				t.Errorf("the other process took up %d assignments meanwhile", now-took)
			}
			if now := log.count("the task is running"); fmt.Sprint(now) != fmt.Sprint(ran) {
				t.Errorf("the other process's tasks began %v times, %v before", now, ran)
			}
		})
	}
}

// onLine calls a function at the first line of a log that contains a text.
type onLine struct {
	text string
	call func()
	once sync.Once
}

func (l *onLine) Write(line []byte) (int, error) {
	if bytes.Contains(line, []byte(l.text)) {
		l.once.Do(l.call)
	}
	return len(line), nil
}

// A static member releases tasks, but dies before telling the group. If it restarts within its session timeout, it
// receives the same assignment without a rebalance. The released tasks used to stay unowned until the next rebalance.
func TestStaticMemberDiesAsItGivesUpTasks(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	c := newCluster(t)
	in, out := c.topic("lines", 4), c.topic("counts", 4)
	p := wordCount(t, in, out)
	static := func(cfg *stream.Config) {
		cfg.InstanceID = "process-0"
		cfg.SessionTimeout = 30 * time.Second
	}
	var dies *running
	ready, gaveUp := make(chan struct{}), make(chan struct{})
	dies = c.start(p, func(cfg *stream.Config) {
		static(cfg)
		cfg.Logger = zerolog.New(&onLine{text: `"more_to_come":true`, call: func() {
			<-ready
			dies.cutOff()
			close(gaveUp)
		}}).Level(zerolog.DebugLevel)
	})
	close(ready)
	awaitTasks(t, dies, 8)
	other := c.start(p, nil)
	select {
	case <-gaveUp:
	case <-time.After(await.Timeout):
		t.Fatal("no task was to move")
	}
	dies.kill()
	_ = dies.wait()
	back := c.start(p, static)
	awaitTasks(t, back, 4)
	awaitTasks(t, other, 4)
	c.produce(in, lines("wN", 100)...)
	newCounts().reach(c.reader(out), 10, tenWords...)
}

// stormTime is LEAT_DURATION, by default 8 s.
func stormTime() time.Duration {
	if d, err := time.ParseDuration(os.Getenv("LEAT_DURATION")); err == nil {
		return d
	}
	return 8 * time.Second
}

// Members join and leave ten times a second. Each input must still be processed exactly once.
func TestRebalanceStorm(t *testing.T) {
	t.Parallel()
	if os.Getenv("LEAT_DURATION") == "" {
		slow.Test(t)
	}
	c := newCluster(t)
	k := newKilling(t, c, 7)
	p := copyAndCount(t, k.in, k.copied, k.counts)
	stopFeeding := k.startFeeding(t)
	stays := c.start(p, nil)
	var members []*running
	changes := 0
	for end := time.Now().Add(stormTime()); time.Now().Before(end); changes++ {
		began := time.Now()
		switch n := len(members); {
		case n < 5 && (n == 0 || k.random.IntN(2) == 0):
			members = append(members, c.start(p, nil))
		default:
			at := k.random.IntN(n)
			leaves := members[at]
			members = slices.Delete(members, at, at+1)
			if k.random.IntN(4) == 0 {
				leaves.kill()
			} else {
				leaves.stop() // it has until the end of the test
			}
		}
		time.Sleep(time.Until(began.Add(100 * time.Millisecond)))
	}
	for _, m := range members {
		m.stop()
	}
	stopFeeding()
	k.awaitLag(t)
	stays.stopped()
	k.verify(t)
	t.Logf("%d changes of membership, %d records", changes, k.sent)
}
