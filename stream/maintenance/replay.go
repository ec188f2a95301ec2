package maintenance

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math"
	"strconv"
	"time"

	"github.com/leatlog/leat/stream/internal/lifecycle/scope"
	"github.com/leatlog/leat/stream/internal/replay"
)

// Errors returned by a run with --replay and --diff. See docs/guides/replay.md.
var (
	// ErrDifferent means that some results differ from those of the deployed app.
	ErrDifferent = errors.New("the results differ from those of the deployed app")
	// ErrInconclusive means that the replay found no differences, but couldn't compare enough results to rule them out.
	// It is also returned if the replay is interrupted.
	ErrInconclusive = errors.New("the replay could not tell whether the results are equal")
)

// replayOptions holds the --replay and --diff flags.
type replayOptions struct {
	times     replay.Range
	topics    []string
	timeout   time.Duration
	diff      bool
	tolerance float64
	examples  int
}

func (f *Flags) defineReplay(set *flag.FlagSet) {
	o := &f.replay
	*o = replayOptions{timeout: 2 * time.Minute, tolerance: 1e-9, examples: 5}
	f.define(set, "replay", "reprocess the input with event times in `FROM..TO` and print the results, without changing the cluster; "+
		"for example 2026-03-01..2026-03-02, 24h..1h or start..end", func(value string) (err error) {
		o.times, err = replay.ParseRange(value, time.Now())
		return err
	})
	f.define(set, "replay-topics", "limit --replay to the output topics `TOPIC,...`", appendTo(&o.topics))
	f.define(set, "replay-timeout", withDefault("fail if --replay is stuck on a call or retry for this `DURATION`", o.timeout), func(value string) (err error) {
		o.timeout, err = time.ParseDuration(value)
		return err
	})
	set.BoolVar(&o.diff, "diff", false, "compare the results of --replay with the deployed app's; exit with status 0 if equal, 2 if different, or 3 if inconclusive")
	f.define(set, "diff-tolerance", withDefault("treat floating-point numbers as equal within this relative `FRACTION`; "+
		"for numbers below 1, the tolerance is absolute", o.tolerance), func(value string) (err error) {
		o.tolerance, err = strconv.ParseFloat(value, 64)
		return err
	})
	f.define(set, "diff-examples", withDefault("show `N` differences of each kind for each output", o.examples), func(value string) (err error) {
		o.examples, err = strconv.Atoi(value)
		return err
	})
}

func withDefault(usage string, value any) string {
	return fmt.Sprintf("%s (default: %v)", usage, value)
}

// checkReplay checks that the replay flags are consistent, and aren't combined with flags that modify the cluster.
func (f *Flags) checkReplay() error {
	for _, needs := range [][2]string{{"diff", "replay"}, {"replay-topics", "replay"}, {"replay-timeout", "replay"}, {"diff-tolerance", "diff"}, {"diff-examples", "diff"}} {
		if f.has(needs[0]) && !f.has(needs[1]) {
			return fmt.Errorf("--%s has no effect without --%s: add that, as in --replay 24h..1h --diff", needs[0], needs[1])
		}
	}
	for _, other := range []string{"reset", "drain", "plan", "rescale"} {
		if f.has("replay") && f.has(other) {
			return fmt.Errorf("--replay does not start the app: leave out --%s", other)
		}
	}
	if t := f.replay.tolerance; t < 0 || t >= 1 || math.IsNaN(t) {
		return fmt.Errorf("--diff-tolerance is %v: use a fraction from 0 to below 1, such as 1e-6", t)
	}
	return nil
}

// replay writes results and comparisons to stdout. When it prints results, their summary goes to stderr.
func (j *job) replay(ctx context.Context, o replayOptions) error {
	c, err := j.connect()
	if err != nil {
		return err
	}
	defer c.Close()
	named := scope.Named{Topics: j.config.AllowTopics, Program: j.manifest(), Purpose: scope.ReadOutputs}
	ctx, err = scope.Enter(ctx, c, j.config.AppID, named) // an entity's catalog says where its states are
	if err != nil {
		return fmt.Errorf("replay: %w", err)
	}
	j.log.Warn().Msg("the replay writes nothing to the cluster and calls no sink, but the functions of the topology really run: " +
		"if they call a service or write to a database, they do so now")
	physical := j.plan
	if registry := j.config.SchemaRegistry; registry != nil {
		scratch := *registry
		scratch.Scratch = true
		physical = physical.Using(&scratch)
	}
	report, err := replay.Run(ctx, replay.Config{
		App: j.config.AppID, Plan: physical, Client: c, Range: o.times, Topics: o.topics, Dir: j.flags.TempDir, MemoryBytes: j.config.MemoryBytes,
		TuneGC: j.config.TuneGC, Diff: o.diff, Tolerance: o.tolerance, Examples: o.examples, Results: j.stdout, Timeout: o.timeout, Log: j.log,
	})
	switch {
	case err != nil && ctx.Err() != nil: // an interrupt normally exits with status 0, which here would mean "equal"
		return fmt.Errorf("%w: it was interrupted", ErrInconclusive)
	case err != nil:
		return fmt.Errorf("replay: %w", err)
	case !o.diff:
		_, err = fmt.Fprint(j.stderr, report)
		return err
	}
	if _, err := fmt.Fprint(j.stdout, report); err != nil {
		return err
	}
	switch differs, unknown := report.Verdict(); {
	case differs:
		return ErrDifferent
	case unknown != "":
		return fmt.Errorf("%w: %s", ErrInconclusive, unknown)
	}
	return nil
}
