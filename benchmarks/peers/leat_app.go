package peers

import (
	"context"
	"log"
	"strings"
	"sync/atomic"
	"time"

	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// The stream jobs. The programs of the competitors use the same names.
const (
	filterJob  = "filter"
	countJob   = "count"
	windowsJob = "windows"
	joinJob    = "join"
)

func leatTopology(job, app string) *topology.Topology {
	text := func(suffix string) topology.Topic[string, string] {
		return topology.NewTopic(app+suffix, serde.String, serde.String)
	}
	t := topology.New()
	in := t.From(text("-in"))
	switch job {
	case filterJob:
		gets := in.Filter(func(v string) bool { return strings.HasPrefix(v, "GET ") })
		gets.MapValues(func(v string) string { return v[4:] }).To(text("-out"))
	case countJob:
		counts := in.GroupByKey().Count("counts")
		counts.To(topology.NewTopic(app+"-out", serde.String, serde.Int64))
	case windowsJob:
		counts := in.GroupByKey().Window(topology.Tumbling(time.Minute).Grace(0)).Count("counts")
		counts.To(topology.NewTopic(app+"-out", serde.Windowed(serde.String, time.Minute), serde.Int64))
	case joinJob:
		users := t.From(text("-users")).ToTable("users")
		in.JoinTable(users, func(v, user string) string { return v + user }).To(text("-out"))
	}
	return t
}

// leatApp is a job that runs in a child process with default settings.
type leatApp struct {
	*stream.App
	stop        func()
	restoreTime atomic.Int64
}

func startLeatApp(job, app, broker, dir string) (*leatApp, error) {
	plan, err := leatTopology(job, app).Build()
	if err != nil {
		return nil, err
	}
	a := &leatApp{}
	a.App, err = stream.New(plan, stream.Config{
		AppID: app, Bootstrap: []string{broker}, StateDir: dir,
		OnRestore: func(stream.RestoreProgress) { a.restoreTime.CompareAndSwap(0, time.Now().UnixMilli()) },
		OnError:   func(err error) { log.Print(err) },
	})
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	a.stop = func() { cancel(); <-done }
	go func() {
		defer close(done)
		if err := a.Run(ctx); err != nil {
			log.Fatal(err)
		}
	}()
	return a, nil
}

func (a *leatApp) runningTasks() (n int) {
	for _, task := range a.Health().Tasks {
		if task.Running {
			n++
		}
	}
	return n
}
