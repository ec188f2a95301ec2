// Package program runs a topology as a complete program: with a broker or a connection to a cluster, topics, logs,
// health, metrics, a web console, and a clean end.
//
//	func main() {
//		t := topology.New()
//		lines := t.FromSource("lines", file.Lines(file.Stdin))
//		lines.FlatMapValues(strings.Fields).GroupBy("by-word", strings.ToLower).Count("counts").To(counts)
//		program.Main("wordcount", t, program.Print(counts))
//	}
//
// The program starts a broker of its own, which keeps its data in the cache directory of the user. Options of the command
// line, a Kafka client.properties file or the environment connect it to a cluster instead. Run the program with --help to see
// all options.
//
// The log goes to the standard error. On a terminal, it has only the start of the program and problems of the app. In a file or a
// pipe, it has all messages as JSON. [Logger] sends it elsewhere.
//
// With --replay, the program processes recorded input and changes nothing on the cluster. With --diff, it compares the results with
// those of the deployed app. See docs/guides/replay.md. With --save and --restore, it moves to another cluster or returns to an earlier
// state. See docs/guides/savepoints.md.
//
// # Production builds
//
//	go build -tags leat_production
//
// leaves the broker and the console out of the same program, which makes it much smaller. It then fails if it is not given a
// cluster, so that a forgotten option cannot make it run on a broker of its own. The command `leat console` shows its app.
//
// Use package stream directly if your program has its own command line or its own connection to a cluster.
package program

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"os"
	"os/signal"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/rs/zerolog"
	"golang.org/x/sync/errgroup"

	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/internal/monitor"
	"github.com/leatlog/leat/topology"
)

// Program is a topology, and the parts that run beside it. Set the fields before [Program.Run], for example in a test.
type Program struct {
	// Args are the arguments of the command line, without the name of the program. The default is os.Args[1:].
	Args []string
	// Stdin, Stdout and Stderr are those of the process by default.
	Stdin          io.Reader
	Stdout, Stderr io.Writer
	// Console serves the web console even without --console, as [Main] does.
	Console bool

	name     string
	topology *topology.Topology
	parts    []Part
}

// Part is something that a program does beside its topology: [Go], [Serve], [Configure], [Logger], [Trace], [Print], [PrintFunc], [Reload].
type Part struct {
	configure func(*stream.Config)
	logger    *slog.Logger
	tracer    stream.Tracer
	// declare declares how the topic of the part is created.
	declare func(*topology.Topology)
	// start is called before the app starts.
	start func(context.Context, *Running) error
	// run runs beside the app. If it returns errProcessed, all input is processed and the program ends.
	run func(context.Context, *Running) error
	// adds says whether run or lasting adds pages.
	adds adding
	// end is called after the app has processed all input and has stopped.
	end func(context.Context, *Running) error
	// reload is set by Reload, and lasting by GoAcrossReloads.
	reload  *reloader
	lasting func(context.Context, *Running) error
}

// Running is a program that runs. Its fields are for the parts of the program.
type Running struct {
	// App runs the topology. Use it to query tables and to write records.
	App *stream.App
	// Config is the configuration of the app. Pass it to [stream.Read] and [stream.OpenTopicView].
	Config stream.Config
	// Mux serves /health, /livez, /readyz and /metrics on the address of --http. A part of [Serve] can add its own pages.
	Mux *http.ServeMux
	// URL is the address of Mux, or "" if it is not served.
	URL string
	// ConsoleURL is the address of the web console, or "" if it is not served.
	ConsoleURL string
	// DataDir is the directory of --data-dir, where the program can keep files.
	DataDir string
	// Stdout is the program's standard output. It is safe for concurrent use.
	Stdout io.Writer

	stdin  io.Reader
	pipe   *inputPipe // as in options
	stderr io.Writer
	screen *screen // nil if Stdout is not a terminal
	batch  bool    // the input ends, and the program with it
	plan   *plan.Physical
	client *client.Client
	log    zerolog.Logger
	ready  chan struct{} // closed when all tasks run for the first time

	pending *pending
}

// AwaitReady waits until the topology processes records. It returns the error of ctx if that ends first.
//
// In a deploy, that can be after the previous version has left, so add your pages first. Queries wait by themselves.
func (r *Running) AwaitReady(ctx context.Context) error {
	select {
	case <-r.ready:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Go runs f beside the topology. Its context ends when the program stops. The program stops with an error if f returns
// one. If f returns nil, the program continues. To add pages, use [Serve].
func Go(f func(ctx context.Context, r *Running) error) Part { return Part{run: f, adds: mayAddPages} }

// Configure changes the configuration of the app. The program has already set the fields for its options.
func Configure(f func(*stream.Config)) Part { return Part{configure: f} }

// Logger sends the whole log to l instead of the standard error: that of the program, its app and its console, and the problems
// of its own broker.
func Logger(l *slog.Logger) Part { return Part{logger: l} }

// New returns a program that runs t. The name is the AppID of the app, and so part of the names of its topics.
// Unlike [Main], it serves the web console only with --console, so that tests have none.
func New(name string, t *topology.Topology, parts ...Part) *Program {
	return &Program{name: name, topology: t, parts: parts, Args: os.Args[1:], Stdin: os.Stdin, Stdout: os.Stdout, Stderr: os.Stderr}
}

// Main runs a program until it ends, and exits the process: it never returns, and deferred calls do not run. Ctrl-C and SIGTERM
// end the program after a last commit. The exit status is 0 in these cases, 1 after an error, and 2 if --plan finds that the
// program cannot use the state of the last one. With --replay and --diff it is 2 for [ErrDifferent] and 3 for [ErrInconclusive].
//
// A program with flags of its own calls [ParseFlags] first.
func Main(name string, t *topology.Topology, parts ...Part) {
	if commandLine == nil {
		ParseFlags()
		// The topology exists already, so it may have been built with the default of a flag.
		flag.VisitAll(func(own *flag.Flag) {
			if commandLine.given[own.Name] {
				exit(fmt.Errorf("%s: --%s was parsed too late for the topology: call program.ParseFlags() at the start of main", name, own.Name))
			}
		})
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	context.AfterFunc(ctx, stop) // a second Ctrl-C ends the program at once
	p := New(name, t, parts...)
	exit(p.result(ctx, p.run(ctx, commandLine)))
}

// exit ends the process with the status for the result of a program.
func exit(err error) {
	if err == nil || errors.Is(err, flag.ErrHelp) {
		os.Exit(0)
	}
	fmt.Fprintln(os.Stderr, err)
	switch {
	case errors.Is(err, ErrIncompatiblePlan), errors.Is(err, ErrDifferent):
		os.Exit(2)
	case errors.Is(err, ErrInconclusive):
		os.Exit(3)
	}
	os.Exit(1)
}

// errProcessed ends a program whose input has ended and is processed.
var errProcessed = errors.New("all input is processed")

// errUnfinished keeps a script from taking the output of an interrupted program for complete.
var errUnfinished = errors.New("stopped before the end of the input, so results are missing: run the program again")

// finish waits until the app has processed the present input, and the provisional results of its open windows.
func (r *Running) finish(ctx context.Context) error {
	if err := r.AwaitReady(ctx); err != nil {
		return err
	}
	return r.App.EndInput(ctx)
}

// Run runs the program until its input ends, ctx ends, or a part fails. It returns nil in the first two cases, unless ctx ends
// a program that was to run until the end of its input. Its error begins with the name of the program.
// [flag.ErrHelp] means that the user has asked for help.
func (p *Program) Run(ctx context.Context) error {
	o, err := p.parseArgs()
	if err == nil {
		err = p.run(ctx, o)
		stoppedEarly := o.untilEnd && !o.typed && !o.finished && ctx.Err() != nil
		if stoppedEarly && (err == nil || isInterruption(err)) {
			err = errUnfinished
		}
	}
	return p.result(ctx, err)
}

// CheckArgs returns the error of [Program.Run] for an unknown option, a value that it cannot parse, or options that exclude each
// other. It starts nothing and connects to nothing.
func (p *Program) CheckArgs() error {
	o, err := p.parseArgs()
	if err == nil {
		err = o.checkConflicts()
	}
	return p.result(context.Background(), err)
}

func (p *Program) parseArgs() (*options, error) {
	console := ""
	if p.Console {
		console = defaultConsole
	}
	return parse(p.name, p.Args, p.Stderr, console)
}

// result returns the error that the user sees for the error of a run.
func (p *Program) result(ctx context.Context, err error) error {
	switch {
	case err == nil || errors.Is(err, flag.ErrHelp):
		return err
	case ctx.Err() != nil && isInterruption(err):
		return nil
	}
	return fmt.Errorf("%s: %w", p.name, err)
}

func (p *Program) build() (*topology.Plan, error) {
	for _, part := range p.parts {
		if part.declare != nil {
			part.declare(p.topology)
		}
	}
	return p.topology.Build()
}

// watchState makes the app close ready, and call onState unless that is nil.
func (r *Running) watchState(onState func(from, to stream.State)) {
	r.ready = make(chan struct{})
	r.pending = &pending{}
	ready := sync.OnceFunc(func() {
		r.pending.readySince.Store(time.Now().UnixNano())
		if r.Config.Logger.GetLevel() > zerolog.InfoLevel { // on a terminal, the app itself logs only problems
			r.log.Info().Str("queries", cmp.Or(r.App.QueryAddress(), "off")).Msg(monitor.ReadyMessage)
		}
		close(r.ready)
	})
	r.Config.OnState = func(from, to stream.State) {
		if to == stream.Running {
			ready()
		}
		if onState != nil {
			onState(from, to)
		}
	}
}

func (p *Program) run(ctx context.Context, o *options) (err error) {
	if err := o.checkConflicts(); err != nil {
		return err
	}
	built, err := p.build()
	if err != nil {
		return err
	}
	o.settleSources(plan.Open(built), p.Stdin)
	terminal := newScreen(p.Stdout)
	stderr := terminal.above(p.Stderr)
	log, appLog := p.loggers(o, stderr)
	if t := p.tracer(); t != nil {
		defer flushSpans(t, log)
	}
	w, err := o.serve(ctx, log, p.tracer())
	if err != nil {
		return err
	}
	defer w.close()
	c, err := o.connect(ctx, p.name, log, appLog)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.close()) }()
	c.config.Stdin = o.stdinForSources(p.Stdin)
	for _, part := range p.parts {
		if part.configure != nil {
			part.configure(&c.config)
		}
	}
	c.lasting = c.config
	c.config.AcceptLostRecords = c.config.AcceptLostRecords || o.acceptLost
	if o.given["replay"] {
		return o.replay.run(ctx, built, c, p.Stdout, p.Stderr)
	}
	stdout := zerolog.SyncWriter(terminal.above(p.Stdout))
	r := &Running{Config: c.config, DataDir: c.dir, Stdout: stdout, Mux: http.NewServeMux(), stdin: p.Stdin, stderr: stderr, screen: terminal,
		batch: o.batch, pipe: o.pipe, plan: plan.Open(built).For(c.config.AppID), client: c.client, log: c.log}
	if o.isMaintenance() {
		return o.runMaintenance(ctx, c, r, p.Stdout)
	}
	r.watchState(c.config.OnState)
	if o.plan == "" || c.broker != nil { // --plan does not change a cluster that others use
		if err := r.prepareTopics(ctx, o.createTopics); err != nil {
			return err
		}
	}
	if err := c.endLastSession(ctx); err != nil {
		return err
	}
	if o.plan != "" {
		return showPlan(ctx, o.plan, built, r.Config, p.Stdout)
	}
	r.Config.Drain = r.Config.Drain || o.drain
	r.App, err = stream.New(built, r.Config)
	if err != nil {
		return err
	}
	if o.rescale > 0 {
		if err := r.rescale(ctx, built, o.rescale, c.broker != nil); err != nil {
			return err
		}
	}
	return p.runParts(ctx, o, version{p, built}, r, c, w)
}

// prepare starts the parts and resets the app. A reset cannot be undone, so it is the last step that can fail.
func (p *Program) prepare(ctx context.Context, o *options, r *Running) error {
	if o.reset {
		if err := r.prepareReset(ctx, o.yes); err != nil {
			return err
		}
	}
	for _, part := range p.parts {
		if part.start != nil {
			if err := part.start(ctx, r); err != nil {
				return err
			}
		}
	}
	if o.reset {
		return r.reset(ctx)
	}
	return nil
}

// runParts runs the app, the servers and the parts until the program ends.
func (p *Program) runParts(ctx context.Context, o *options, first version, r *Running, c *cluster, w *web) error {
	stopConsole, err := o.serveConsole(ctx, r)
	if err != nil {
		return err
	}
	defer stopConsole()
	w.addPages(r, c)
	if r.Config.Drain { // without the parts, which would only add input
		draining, drained := context.WithCancel(ctx)
		var serving errgroup.Group
		serving.Go(func() error { return w.run(draining, r) })
		err := r.App.Run(ctx)
		drained()
		return errors.Join(err, serving.Wait())
	}
	if err := p.prepare(ctx, o, r); err != nil {
		return err
	}
	r.pending.expect(p.parts)
	serving, release := w.outlast(ctx, r.log)
	defer release()
	running, runCtx := errgroup.WithContext(serving)
	running.Go(func() error { return w.run(runCtx, r) })
	runApp := func() error { return p.runApp(runCtx, o, r) }
	for _, part := range p.parts {
		if part.lasting != nil {
			running.Go(func() error { return unlessInterrupted(runCtx, part.lasting(runCtx, r)) })
		} else if part.reload != nil && !o.untilEnd {
			runApp = func() error { return part.reload.run(runCtx, o, first, r, c, w) }
		}
	}
	running.Go(runApp)
	if err := running.Wait(); !errors.Is(err, errProcessed) {
		return err
	}
	for _, part := range p.parts {
		if part.end != nil {
			if err := part.end(ctx, r); err != nil {
				return err
			}
		}
	}
	o.finished = true
	return nil
}

// runApp runs the app and the parts that end with it.
func (p *Program) runApp(ctx context.Context, o *options, r *Running) error {
	running, ctx := errgroup.WithContext(ctx)
	var appErr error
	running.Go(func() error { appErr = r.App.Run(ctx); return appErr })
	running.Go(func() error { r.showProgress(ctx); return nil })
	for _, part := range p.parts {
		if part.run != nil {
			running.Go(func() error { return r.runPart(ctx, part) })
		}
	}
	if o.typed {
		running.Go(func() error { r.prompt(ctx); return nil })
	}
	if o.untilEnd {
		running.Go(func() error { return cmp.Or(r.finish(ctx), errProcessed) })
	}
	err := running.Wait()
	if appErr != nil && isEndOfApp(err) {
		return appErr // a part has noticed the end of the app before Run returned
	}
	return err
}

// unlessInterrupted returns the error of a part, or nil if the end of ctx has caused it, for example in a write.
func unlessInterrupted(ctx context.Context, err error) error {
	if ctx.Err() != nil && (errors.Is(err, context.Canceled) || isEndOfApp(err)) {
		return nil
	}
	return err
}

// isEndOfApp reports whether err is what writers and queries return when their app ends.
func isEndOfApp(err error) bool {
	return errors.Is(err, stream.ErrNotRunning) || errors.Is(err, stream.ErrUnacknowledged)
}

// isInterruption reports whether err, and all errors that it joins, come from a cancelled context.
func isInterruption(err error) bool {
	if joined, ok := err.(interface{ Unwrap() []error }); ok {
		return !slices.ContainsFunc(joined.Unwrap(), func(one error) bool { return !isInterruption(one) })
	}
	if inner := errors.Unwrap(err); inner != nil {
		return isInterruption(inner)
	}
	return errors.Is(err, context.Canceled) // net has an error of its own that is context.Canceled
}
