package program

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"math"
	"strings"
	"time"

	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/internal/replay"
	"github.com/leatlog/leat/topology"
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

func (o *replayOptions) register(f *flag.FlagSet) {
	f.Func("replay", "reprocess the input with event times in `FROM..TO` and print the results, without changing the cluster; "+
		"for example 2026-03-01..2026-03-02, 24h..1h or start..end", func(value string) (err error) {
		o.times, err = replay.ParseRange(value, time.Now())
		return err
	})
	f.Func("replay-topics", "limit --replay to the output topics `TOPIC,...`", func(value string) error {
		o.topics = append(o.topics, strings.Split(value, ",")...)
		return nil
	})
	f.DurationVar(&o.timeout, "replay-timeout", 2*time.Minute, "fail if --replay is stuck on a call or retry for this `DURATION`")
	f.BoolVar(&o.diff, "diff", false, "compare the results of --replay with the deployed app's; exit with status 0 if equal, 2 if different, or 3 if inconclusive")
	f.Float64Var(&o.tolerance, "diff-tolerance", 1e-9, "treat floating-point numbers as equal within this relative `FRACTION`; "+
		"for numbers below 1, the tolerance is absolute")
	f.IntVar(&o.examples, "diff-examples", 5, "show `N` differences of each kind for each output")
}

// checkReplay checks that the replay flags are consistent, and aren't combined with flags that modify the cluster.
func (o *options) checkReplay() error {
	for _, needs := range [][2]string{{"diff", "replay"}, {"replay-topics", "replay"}, {"replay-timeout", "replay"}, {"diff-tolerance", "diff"}, {"diff-examples", "diff"}} {
		if o.given[needs[0]] && !o.given[needs[1]] {
			return fmt.Errorf("--%s has no effect without --%s: add that, as in --replay 24h..1h --diff", needs[0], needs[1])
		}
	}
	for _, other := range []string{"reset", "drain", "until-end", "plan", "rescale"} {
		if o.given["replay"] && o.given[other] {
			return fmt.Errorf("--replay does not start the app: leave out --%s", other)
		}
	}
	if t := o.replay.tolerance; t < 0 || t >= 1 || math.IsNaN(t) {
		return fmt.Errorf("--diff-tolerance is %v: use a fraction from 0 to below 1, such as 1e-6", t)
	}
	return nil
}

// run performs the replay. It writes results and comparisons to stdout. When it prints results, their summary goes to
// stderr.
func (o *replayOptions) run(ctx context.Context, built *topology.Plan, c *cluster, stdout, stderr io.Writer) error {
	c.config.Metrics = nil
	if _, err := stream.New(built, c.config); err != nil { // validates the plan and the configuration without connecting
		return err
	}
	c.log.Warn().Msg("the replay writes nothing to the cluster and calls no sink, but the functions of the topology really run: " +
		"if they call a service or write to a database, they do so now")
	physical := plan.Open(built).For(c.config.AppID)
	if registry := c.config.SchemaRegistry; registry != nil {
		scratch := *registry
		scratch.Scratch = true
		physical = physical.Using(&scratch)
	}
	report, err := replay.Run(ctx, replay.Config{
		App: c.config.AppID, Plan: physical, Client: c.client, Range: o.times, Topics: o.topics, Dir: c.dir, MemoryBytes: c.config.MemoryBytes,
		TuneGC: c.config.TuneGC, Diff: o.diff, Tolerance: o.tolerance, Examples: o.examples, Results: stdout, Timeout: o.timeout, Log: c.log,
	})
	switch {
	case err != nil && ctx.Err() != nil: // an interrupt normally exits with status 0, which here would mean "equal"
		return fmt.Errorf("%w: it was interrupted", ErrInconclusive)
	case err != nil:
		return fmt.Errorf("replay: %w", err)
	case !o.diff:
		_, err = fmt.Fprint(stderr, report)
		return err
	}
	if _, err := fmt.Fprint(stdout, report); err != nil {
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
