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

// The errors of a program with the options --replay and --diff. See docs/guides/replay.md.
var (
	// ErrDifferent means that some results differ from those of the deployed app.
	ErrDifferent = errors.New("the results differ from those of the deployed app")
	// ErrInconclusive means that the replay has found no difference, but could not compare enough to say that there is none.
	// It is also the error of a replay that was interrupted.
	ErrInconclusive = errors.New("the replay could not tell whether the results are equal")
)

// replayOptions are the options of the command line for a replay.
type replayOptions struct {
	times     replay.Range
	topics    []string
	timeout   time.Duration
	diff      bool
	tolerance float64
	examples  int
}

func (o *replayOptions) register(f *flag.FlagSet) {
	f.Func("replay", "process the recorded input with event times in `FROM..TO` with scratch state, print the results, and change nothing on the cluster; "+
		"for example 2026-03-01..2026-03-02, 24h..1h or start..end", func(value string) (err error) {
		o.times, err = replay.ParseRange(value, time.Now())
		return err
	})
	f.Func("replay-topics", "print or compare only the outputs `TOPIC,...` of --replay", func(value string) error {
		o.topics = append(o.topics, strings.Split(value, ",")...)
		return nil
	})
	f.DurationVar(&o.timeout, "replay-timeout", 2*time.Minute, "fail if --replay makes no progress for this `DURATION`, because it waits for a call or a retry")
	f.BoolVar(&o.diff, "diff", false, "compare the results of --replay with those of the deployed app; the status is 0 if they are equal, 2 if they differ, and 3 if it cannot tell")
	f.Float64Var(&o.tolerance, "diff-tolerance", 1e-9, "let floating-point numbers differ by this `FRACTION` of the greater one, or of 1 if that is more")
	f.IntVar(&o.examples, "diff-examples", 5, "show `N` differences of each kind for each output")
}

// checkReplay checks that the options of a replay fit each other, and that no option asks for a change of the cluster.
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

// run runs the replay. Results and comparisons go to stdout, and the summary of printed results to stderr.
func (o *replayOptions) run(ctx context.Context, built *topology.Plan, c *cluster, stdout, stderr io.Writer) error {
	c.config.Metrics = nil
	if _, err := stream.New(built, c.config); err != nil { // it checks the plan and the configuration, and does not connect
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
		Diff: o.diff, Tolerance: o.tolerance, Examples: o.examples, Results: stdout, Timeout: o.timeout, Log: c.log,
	})
	switch {
	case err != nil && ctx.Err() != nil: // other programs end with the status 0 then, which would pass for "equal"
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
