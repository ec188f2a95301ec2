package longevity

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/leatlog/leat/internal/sealed"
	"github.com/leatlog/leat/internal/testenv/secured"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/internal/testenv/generate"
	"github.com/leatlog/leat/topology"
)

// timeout is the session and transaction timeout. It is long enough for a busy machine, and life.expire avoids most
// of the waiting.
const timeout = 6 * time.Second

// process is a process of the app. It runs in the process of the test.
type process struct {
	*stream.App
	*line
	name string
	// dir is its state directory, or "".
	dir  string
	stop context.CancelFunc
	// err is valid when done is closed.
	done chan struct{}
	err  error
}

func (p *process) ended() bool {
	select {
	case <-p.done:
		return true
	default:
		return false
	}
}

// config returns the configuration of a process or a command.
func (l *life) config(name string, n *line) stream.Config {
	cfg := l.settings
	cfg.AppID = l.app
	cfg.Bootstrap = []string{l.address}
	n.joins = &l.joins
	cfg.Dialer = n.dial
	cfg.Logger = l.log.With().Str("who", name).Logger()
	return cfg
}

// build builds a program, and gives the app's user the permissions for it.
func (l *life) build(c generate.Case) *topology.Plan {
	l.t.Helper()
	built := l.compile(c)
	l.grantOutside(built)
	return built
}

func (l *life) compile(c generate.Case) *topology.Plan {
	l.t.Helper()
	built, err := c.Build(l.prefix).Build()
	l.must(err)
	return built
}

// newDir returns a state directory, or none in most cases, because stores in memory are cheaper.
func (l *life) newDir() string {
	if !l.oneIn(3) {
		return ""
	}
	return l.newPath("state")
}

func (l *life) newPath(kind string) string {
	l.names++
	return filepath.Join(l.dir, fmt.Sprint(kind, "-", l.names))
}

// launch starts a process, and does not wait for it. It is killed after fuse requests, unless that is 0.
func (l *life) launch(c generate.Case, dir string, fuse int, changes ...func(*stream.Config)) *process {
	l.names++
	p := &process{line: newLine(fuse), name: fmt.Sprint("p", l.names), dir: dir, done: make(chan struct{})}
	l.say("%s starts with the directory %q and a fuse of %d", p.name, filepath.Base(dir), fuse)
	cfg := l.config(p.name, p.line)
	cfg.StateDir = dir
	if l.flow != nil {
		registry := keepingRegistry{prometheus.NewRegistry()}
		l.metrics = append(l.metrics, registry)
		cfg.Metrics = registry
	}
	for _, change := range changes {
		change(&cfg)
	}
	var err error
	p.App, err = stream.New(l.build(c), cfg)
	l.must(err)
	sealed.Open(p.App).SetWatchInterval(250 * time.Millisecond)
	sealed.Open(p.App).Tuning().Patience = patience
	ctx, stop := context.WithCancel(p.dead)
	go func() {
		defer close(p.done)
		p.err = p.Run(ctx)
	}()
	context.AfterFunc(p.dead, func() {
		for !p.ended() { // a process that is still connecting has not got all parts that must be killed
			sealed.Open(p.App).Kill(func() {})
			select {
			case <-p.done:
			case <-time.After(50 * time.Millisecond):
			}
		}
	})
	p.stop = stop
	l.t.Cleanup(func() {
		p.cut()
		<-p.done
	})
	return p
}

// kill kills a process, unless its fuse has done so.
func (l *life) kill(p *process) {
	l.forget(p)
	p.cut()
	l.await(p.name+" is dead", p.ended)
	l.say("%s is killed", p.name)
	l.step.killed++
}

// killSoon gives the fuse of a process a moment. It may never blow, because a process without work sends no requests that count.
func (l *life) killSoon(p *process) {
	select {
	case <-p.done:
	case <-time.After(100 * time.Millisecond):
	}
	l.kill(p)
}

func (l *life) forget(p *process) {
	l.processes = slices.DeleteFunc(l.processes, func(other *process) bool { return other == p })
}

// tryStart starts a process, and waits until it runs or is prepared. Sometimes a first attempt is killed. The error is that of a
// process which has refused to start.
func (l *life) tryStart(c generate.Case, dir string) (*process, error) {
	launch := func(fuse int) *process {
		p := l.launch(c, dir, fuse)
		alone := len(l.processes) == 0
		l.await(p.name+" has started", func() bool { return p.ended() || p.State() == stream.Running || (!alone && p.Health().WaitsForOthers) })
		return p
	}
	if l.oneIn(4) {
		p := launch(1 + l.IntN(16))
		l.killSoon(p)
		if len(l.processes) == 0 {
			l.expire()
		}
	}
	p := launch(0)
	if p.ended() {
		return nil, p.err
	}
	l.processes = append(l.processes, p)
	return p, nil
}

// start starts a process of the current program, and fails the test if the start is refused.
func (l *life) start(dir string) {
	l.t.Helper()
	_, err := l.tryStart(l.program, dir)
	l.must(err)
}

// stop ends a process: cleanly with or without a drain, by a kill while it works, or by a kill during its stop.
func (l *life) stop(p *process) {
	l.t.Helper()
	l.checkProcesses()
	l.forget(p)
	switch l.IntN(5) {
	case 0, 1:
		p.fuse.Store(int64(1 + l.IntN(8)))
		l.write()
		l.killSoon(p)
		return
	case 2:
		p.fuse.Store(int64(1 + l.IntN(3)))
	case 3:
		p.Pause() // prevents the drain, so the next step can meet records in repartition topics
	}
	l.askToStop(p)
}

// askToStop ends a process cleanly, unless it has a fuse.
func (l *life) askToStop(p *process) {
	l.t.Helper()
	p.stop()
	l.await(p.name+" has stopped", p.ended)
	if p.isCut() {
		l.kill(p)
		return
	}
	l.say("%s has stopped", p.name)
	l.must(p.err)
}

// stopAll stops all processes. It then writes some input, which is unread at the next start.
func (l *life) stopAll() {
	l.t.Helper()
	l.stopAllBy(l.stop)
}

// stopAllBy stops all processes by calling stop, which must end a process and forget it.
func (l *life) stopAllBy(stop func(*process)) {
	l.t.Helper()
	if len(l.processes) > 0 {
		l.dirs = nil
	}
	for len(l.processes) > 0 {
		p := l.processes[0]
		l.dirs = append(l.dirs, p.dir)
		stop(p)
	}
	l.write()
}

// tryStartAll starts a program with the directories that the processes had before stopAll. A refusal must change nothing.
func (l *life) tryStartAll(c generate.Case) error {
	l.t.Helper()
	unchanged := l.unchanged()
	var abandoned func()
	if len(l.mayOwe) > 0 {
		abandoned = l.unchangedByHandover()
	}
	if _, err := l.tryStart(c, l.dirs[0]); err != nil {
		l.refused(err)
		if l.owesResults(err, l.mayOwe) {
			unchanged = abandoned
		}
		unchanged()
		return err
	}
	l.program = c
	for _, dir := range l.dirs[1:] {
		l.start(dir)
	}
	return nil
}

// startAll starts the current program in each of the previous state directories, and fails the test if a start is
// refused.
func (l *life) startAll() {
	l.t.Helper()
	l.expire()
	for _, dir := range l.dirs {
		l.start(dir)
	}
}

// command runs an admin command, which may be killed and rerun up to three times. requests estimates how many of the
// command's requests count toward the fuse.
func (l *life) command(name string, requests int, run func(context.Context, stream.Config) error) error {
	for kills := l.IntN(2) * (1 + l.IntN(3)); ; kills-- {
		fuse := min(kills, 1) * (1 + l.IntN(requests))
		user := l.operator()
		l.say("the command %s runs as %s with a fuse of %d", name, user, fuse)
		n := newLine(fuse)
		n.countsAll = name == "save" // it changes a directory, and hardly the cluster
		cfg := l.config(name, n)
		cfg.SASL = secured.Login(user)
		err := run(n.dead, cfg)
		killed := n.isCut()
		n.cut()
		if !killed {
			return err
		}
		l.say("it is killed")
		l.step.killed++
	}
}
