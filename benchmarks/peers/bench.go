package peers

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// bench is the state of a run.
type bench struct {
	options
	log     io.Writer
	dir     string   // for all data
	root    string   // of the repository
	child   []string // the command that starts a child, see [runChild]
	setup   setup
	results results

	// JVMs serve several workloads, because they need long to warm up.
	engines     map[string]*process // by family
	engineScope scope
	kafka       *broker
	kafkaScope  scope

	data *dataset // of the workload that runs, shared by its systems
}

func newBench(o options, log io.Writer) (*bench, error) {
	program, err := os.Executable()
	if err != nil {
		return nil, err
	}
	dir, err := os.MkdirTemp(o.parent, "leat-peers-")
	if err != nil {
		return nil, err
	}
	return &bench{
		options: o, log: log, dir: dir, child: []string{program, "peers", childArgument}, engines: map[string]*process{},
		engineScope: scope{dir: filepath.Join(dir, "engines")}, kafkaScope: scope{dir: filepath.Join(dir, "kafka")},
		setup: setup{Date: time.Now().UTC().Format(time.DateOnly), Machine: describeMachine(dir), Time: o.time, WarmUp: o.warmUp, Keys: o.keys},
	}, nil
}

// close kills all children and removes their data.
func (b *bench) close() {
	if err := errors.Join(b.engineScope.reset(), b.kafkaScope.reset(), os.RemoveAll(b.dir)); err != nil {
		fmt.Fprintln(b.log, "data was left behind:", err)
	}
}

// compare measures one system after the other. A system that fails does not stop the others.
func (b *bench) compare(ctx context.Context, selected []workload) error {
	start := time.Now()
	var failed []string
	for _, w := range selected {
		b.data = nil
		if !slices.Contains(w.systems, kafka) { // even an idle broker needs some CPU time
			if err := b.kafkaScope.reset(); err != nil {
				return err
			}
		}
		for _, system := range w.systems {
			if !slices.Contains(b.wanted, family(system)) {
				continue
			}
			fmt.Fprintf(b.log, "%7v  %s, %s\n", time.Since(start).Round(time.Second), w.name, system)
			err := b.try(ctx, w, system)
			if ctx.Err() != nil {
				return ctx.Err()
			}
			if err != nil {
				fmt.Fprintln(b.log, "         failed:", err)
				failed = append(failed, fmt.Sprintf("%s (%s)", w.name, system))
			}
		}
	}
	fmt.Fprintf(b.log, "%7v  The results are in %s.\n", time.Since(start).Round(time.Second), b.out)
	if len(failed) > 0 {
		return fmt.Errorf("failed: %s", strings.Join(failed, ", "))
	}
	return nil
}

// trial is one system in one workload. Its processes and files are removed at its end.
type trial struct {
	*bench
	scope  scope
	system string
	row    string     // that is being measured
	jvms   []*process // that take part
	cold   bool       // one of them has just started
}

func (b *bench) try(ctx context.Context, w workload, system string) error {
	ctx, cancel := context.WithTimeout(ctx, b.timeout)
	defer cancel()
	t := &trial{bench: b, scope: scope{dir: filepath.Join(b.dir, "trial")}, system: system, row: w.name}
	b.syncDisks()
	err := w.run(ctx, t)
	if err != nil {
		for _, p := range t.jvms {
			p.kill() // it may hang, so the next trial starts another one
		}
		err = errors.Join(err, t.save(result{Error: firstLine(err.Error())}))
	}
	return errors.Join(err, t.scope.reset())
}

// save adds the result of the current row, and writes all results.
func (t *trial) save(r result) error {
	r.Row, r.System, r.Setup = t.row, t.system, t.setup
	t.results.add(r)
	return saveReport(t.out, t.results)
}

// measure takes a sample of about the given duration.
type measure func(context.Context, time.Duration) (sample, error)

// warmJIT is the largest percentage of its CPU time that a warm JVM spends on compiling.
const warmJIT = 10

// warm takes short samples until one has had nearly the planned duration and the JIT compilers are done, or until the
// time is over.
func (t *trial) warm(ctx context.Context, m measure) error {
	limit, d := t.warmUp, t.warmUp/4
	if t.cold {
		limit *= 3
	}
	for start := time.Now(); time.Since(start) < limit; {
		s, err := m(ctx, d)
		if err != nil {
			return err
		}
		if t.verbose {
			fmt.Fprintln(t.log, "         warm-up:", s.summary(rowNamed(t.row).unit))
		}
		if s.Seconds >= 0.6*d.Seconds() && s.JIT <= warmJIT {
			break
		}
	}
	return nil
}

// record takes the sample that counts. It profiles p, which may be nil, if that was requested.
func (t *trial) record(ctx context.Context, p *process, m measure) error {
	if p != nil && t.profiles != "" && family(t.system) == family(leat) {
		if _, err := p.ask(ctx, "profile", filepath.Join(t.profiles, t.row+", "+t.system+".pprof")); err != nil {
			return err
		}
		defer func() { _, _ = p.ask(ctx, "end-profile") }()
	}
	s, err := m(ctx, t.time)
	if err != nil {
		return err
	}
	fmt.Fprintf(t.log, "         %s: %s\n", t.row, s.summary(rowNamed(t.row).unit))
	return t.save(result{sample: s})
}

func (t *trial) warmAndRecord(ctx context.Context, p *process, m measure) error {
	if err := t.warm(ctx, m); err != nil {
		return err
	}
	return t.record(ctx, p, m)
}
