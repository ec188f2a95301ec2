package program

import (
	"context"
	"errors"
	"net/http"
	"os"
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"

	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/engine/status"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/report"
	"github.com/leatlog/leat/topology"
)

// Reload lets a program change its topology without ending, for example after an edit of a file. At each signal it calls load. It then
// stops the app and its parts, and starts the topology of the loaded program and its parts of [Go] and [Serve]. The name, the options, the
// configuration, the broker and the ports stay. Options that allow a loss, such as --accept-lost-records, apply only to the first app.
//
// If load fails, or the new app fails before it has run or cannot use the state, the former topology continues. The log then has the
// error, the app reports the problem "failed-reload", and the metric leat_program_last_reload_successful is 0.
// So a part must be able to run again, and must unregister its metrics.
// A program with --until-end does not reload.
func Reload(signals <-chan os.Signal, load func() (*Program, error)) Part {
	return Part{reload: &reloader{signals: signals, load: load}}
}

// GoAcrossReloads is like [Go], but f keeps running during a [Reload], for example to serve a port. Running.App and Running.Mux
// end with the first reload, so write with stream.NewWriter. Such a part of a loaded program is ignored.
func GoAcrossReloads(f func(ctx context.Context, r *Running) error) Part {
	return Part{lasting: f, adds: mayAddPages}
}

type reloader struct {
	signals <-chan os.Signal
	load    func() (*Program, error)
	log     zerolog.Logger
	failed  atomic.Bool // the last attempt
}

// version is a program with its plan.
type version struct {
	*Program
	built *topology.Plan
}

// run runs one version after the other, until ctx ends or one fails for good. r has the app of the first.
func (l *reloader) run(ctx context.Context, o *options, current version, r *Running, c *cluster, w *web) error {
	l.log = c.log
	successful := prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "leat_program_last_reload_successful",
		Help: "0 if the last reload has failed, so that the former topology still runs, and otherwise 1."}, func() float64 {
		if l.failed.Load() {
			return 0
		}
		return 1
	})
	if err := c.metrics.Register(successful); err != nil {
		return err
	}
	var former *version // to return to, if the current one is the result of a reload
	for first := true; ; first = false {
		var next *version
		var err error
		if !first {
			r = r.with(current, c)
			err = r.newApp(ctx, current, c, w)
		}
		if err == nil {
			status.AddCheck(r.App, l.problems)
			next, err = l.runUntilReload(ctx, o, current, r, c, former != nil)
		}
		_, refused := errors.AsType[*report.PlanError](err)
		switch {
		case ctx.Err() != nil:
			return err
		case next != nil:
			if err != nil {
				l.log.Warn().Err(err).Msg("the app has not stopped cleanly for the reload; the next one continues at its last commit")
			}
			if former == nil || r.hasBeenReady() {
				former = new(current)
			}
			current = *next
		case former != nil && (refused || !r.hasBeenReady()):
			l.fail(err)
			current, former = *former, nil
		default:
			return err
		}
	}
}

// runUntilReload runs a version until it ends by itself, or until another one is loaded.
func (l *reloader) runUntilReload(ctx context.Context, o *options, v version, r *Running, c *cluster, reloaded bool) (next *version, err error) {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	ended := make(chan error, 1)
	ready := r.ready
	go func() { ended <- v.runApp(ctx, o, r) }()
	for {
		select {
		case err := <-ended:
			return nil, err
		case <-ready:
			ready = nil
			if reloaded {
				l.failed.Store(false)
				l.log.Info().Msg("reloaded: the new topology is running")
			}
		case <-l.signals:
			l.log.Info().Msg("reloading")
			loaded := version{}
			loaded.Program, err = l.load()
			if err == nil {
				loaded.built, err = loaded.build()
			}
			if err == nil {
				err = r.with(loaded, c).prepareTopics(ctx, o.createTopics)
			}
			if err == nil {
				stop()
				return &loaded, <-ended
			}
			l.fail(err)
			reloaded = false // the metric describes the last attempt
		}
	}
}

func (l *reloader) problems() []status.Problem {
	if l.failed.Load() {
		return []status.Problem{{Kind: status.FailedReload}}
	}
	return nil
}

func (l *reloader) fail(err error) {
	l.failed.Store(true)
	l.log.Error().Err(err).Msg("the reload has failed, and the former topology continues")
}

// with returns the surroundings of another version, without an app.
func (r *Running) with(v version, c *cluster) *Running {
	next := *r
	next.App = nil
	next.Config = c.lasting
	next.Mux = http.NewServeMux()
	next.plan = plan.Open(v.built).For(next.Config.AppID)
	next.watchState(c.config.OnState)
	return &next
}

// newApp creates the app of a version after the last one has stopped, and shows its pages.
func (r *Running) newApp(ctx context.Context, v version, c *cluster, w *web) (err error) {
	if err := c.endLastSession(ctx); err != nil {
		return err
	}
	r.App, err = stream.New(v.built, r.Config)
	if err != nil {
		return err
	}
	w.addPages(r, c)
	r.pending.expect(v.parts)
	w.running.Store(r)
	return nil
}

func (r *Running) hasBeenReady() bool {
	select {
	case <-r.ready:
		return true
	default:
		return false
	}
}
