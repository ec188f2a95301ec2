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
	dir     string   // temporary directory for all data
	root    string   // the repository's root directory
	child   []string // the command that starts a child, see [runChild]
	setup   setup
	results results
	taken   results // every sample; results holds only the medians
	failed  []string
	apps    int                                 // number of apps started
	report  func(dir string, all results) error // saves the results

	// JVMs are reused across workloads, because they take a long time to warm up.
	engineJVMs  map[string]*process // by family and number
	engineScope scope
	kafka       *broker
	kafkaScope  scope

	data    *dataset          // the current workload's input, shared by all systems
	waiting map[string]*trial // trials waiting for their next sample, by system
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
		options: o, log: log, report: saveReport, dir: dir, child: []string{program, "peers", childArgument}, engineJVMs: map[string]*process{},
		waiting:     map[string]*trial{},
		engineScope: scope{dir: filepath.Join(dir, "engines")}, kafkaScope: scope{dir: filepath.Join(dir, "kafka")},
		setup: setup{Date: time.Now().UTC().Format(time.DateOnly), Machine: describeMachine(dir), Time: o.time, WarmUp: o.warmUp, Keys: o.keys, Samples: o.samples},
	}, nil
}

// close kills all children and removes their data.
func (b *bench) close() {
	var err error
	for _, t := range b.waiting {
		err = errors.Join(err, t.scope.reset())
	}
	if err := errors.Join(err, b.engineScope.reset(), b.kafkaScope.reset(), os.RemoveAll(b.dir)); err != nil {
		fmt.Fprintln(b.log, "data was left behind:", err)
	}
}

// attempt is a trial that has yet to run.
type attempt struct {
	workload
	system  string
	point   point
	repeats bool // the same system has another attempt at this workload
}

// compare measures the workloads with each of their systems. The systems take turns, so that a slow phase of the machine hits them all.
func (b *bench) compare(ctx context.Context, selected []workload) error {
	var attempts []attempt
	for _, w := range selected {
		for left := max(1, b.samples); left > 0; left-- {
			for _, system := range w.systems {
				attempts = append(attempts, attempt{workload: w, system: system, repeats: left > 1})
			}
		}
	}
	return b.tryAll(ctx, attempts)
}

// tryAll runs one trial after the other. One that fails does not stop the others.
func (b *bench) tryAll(ctx context.Context, attempts []attempt) error {
	start := time.Now()
	last := ""
	for _, a := range attempts {
		if !slices.Contains(b.wanted, family(a.system)) {
			continue
		}
		if a.name != last {
			b.data = nil
			last = a.name
		}
		if !slices.Contains(a.systems, kafka) && a.point.Broker != kafkaBroker { // stop Kafka when it isn't needed, because it uses CPU even when idle
			if err := b.kafkaScope.reset(); err != nil {
				return err
			}
		}
		fmt.Fprintf(b.log, "%7v  %s\n", time.Since(start).Round(time.Second), list(a.name, a.system, a.point.String()))
		err := b.try(ctx, a)
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if err != nil {
			fmt.Fprintln(b.log, "         failed:", err)
			b.failed = append(b.failed, fmt.Sprintf("%s (%s)", a.name, list(a.system, a.point.String())))
		}
	}
	fmt.Fprintf(b.log, "%7v  The results are in %s.\n", time.Since(start).Round(time.Second), b.out)
	if len(b.failed) > 0 {
		return fmt.Errorf("failed: %s", strings.Join(b.failed, ", "))
	}
	return nil
}

// trial is a run of one workload on one system. Its processes and files are removed afterwards.
type trial struct {
	*bench
	scope  scope
	system string
	point  point
	row    string     // the row being measured
	jvms   []*process // the JVMs in this trial
	cold   bool       // a JVM has just started
	// nextSample, if set, takes another sample from the same processes. They keep running while the other systems are
	// measured, which saves another warm-up. Set it only if they are idle between samples.
	nextSample func(context.Context) error
}

func (b *bench) try(ctx context.Context, a attempt) (err error) {
	ctx, cancel := context.WithTimeout(ctx, b.timeout)
	defer cancel()
	b.syncDisks()
	t, resumed := b.waiting[a.system]
	if resumed {
		delete(b.waiting, a.system)
		err = t.nextSample(ctx)
	} else {
		dir := filepath.Join(b.dir, fmt.Sprint("trial-", slices.Index(a.systems, a.system)))
		t = &trial{bench: b, scope: scope{dir: dir}, system: a.system, point: a.point, row: a.name}
		err = a.run(ctx, t)
	}
	if err == nil && a.repeats && t.nextSample != nil {
		b.waiting[a.system] = t
		return nil
	}
	if err != nil {
		for _, p := range t.jvms {
			p.kill() // the JVM may be hung, so make the next trial start a new one
		}
		err = errors.Join(err, t.save(result{Error: firstLine(err.Error())}))
	}
	return errors.Join(err, t.scope.reset())
}

// save adds a sample or an error of the current row, and writes all results.
func (t *trial) save(r result) error {
	r.Row = t.row
	r.System = t.system
	r.point = t.point
	r.Setup = t.setup
	t.taken = append(t.taken, r)
	if t.samples > 1 {
		r = t.taken.median(r)
	}
	t.results.add(r)
	return t.report(t.out, t.results)
}

// measure takes a sample of about the given duration.
type measure func(context.Context, time.Duration) (sample, error)

// warmJIT is the highest percentage of time that a JVM may spend compiling and still count as warm. At 14%, Kafka
// Streams ran at less than half its final speed.
const warmJIT = 3

// warmTries limits the attempts to take a sample from a JVM that is still compiling after its warm-up.
const warmTries = 3

// warm takes short samples until one lasts about as long as planned and JIT compilation has settled, or until the
// warm-up time runs out.
func (t *trial) warm(ctx context.Context, m measure) error {
	limit, d := t.warmUp, min(t.warmUp/4, t.time, 5*time.Second)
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

// record takes the final sample and saves it if it is valid. If profiling is enabled and p isn't nil, it also
// profiles p.
func (t *trial) record(ctx context.Context, p *process, m measure) error {
	s, err := t.profiled(ctx, p, m)
	if err != nil {
		return err
	}
	if refusal := s.refusal(t.longestQueue); refusal != "" {
		fmt.Fprintf(t.log, "         %s: refused %s: %s\n", t.row, s.value(rowNamed(t.row).unit), refusal)
		t.failed = append(t.failed, fmt.Sprintf("%s (%s)", t.row, list(t.system, t.point.String())))
		return t.save(result{Error: refusal}) // record the failure, but go on to the workload's other rows
	}
	return t.keep(s)
}

func (t *trial) profiled(ctx context.Context, p *process, m measure) (sample, error) {
	if p != nil && t.profiles != "" && family(t.system) == family(leat) {
		if _, err := p.ask(ctx, "profile", filepath.Join(t.profiles, list(t.row, t.system, t.point.String())+".pprof")); err != nil {
			return sample{}, err
		}
		defer func() { _, _ = p.ask(ctx, "end-profile") }()
	}
	return m(ctx, t.time)
}

// keep prints and saves a sample.
func (t *trial) keep(s sample) error {
	fmt.Fprintf(t.log, "         %s: %s\n", t.row, s.summary(rowNamed(t.row).unit))
	return t.save(result{sample: s})
}

func (t *trial) warmAndRecord(ctx context.Context, p *process, m measure) error {
	if err := t.warm(ctx, m); err != nil {
		return err
	}
	return t.recordWarm(ctx, p, m)
}

// recordWarm records a sample, and tries again if a JVM was still compiling.
func (t *trial) recordWarm(ctx context.Context, p *process, m measure) error {
	return t.record(ctx, p, func(ctx context.Context, d time.Duration) (s sample, err error) {
		for range warmTries {
			if s, err = m(ctx, d); err != nil || s.JIT <= warmJIT {
				break
			}
		}
		return s, err
	})
}
