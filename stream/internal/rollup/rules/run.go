package rules

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/metrics"
	"github.com/leatlog/leat/stream/program"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/rollup"
	"github.com/leatlog/leat/topology/serde"
	"github.com/leatlog/leat/topology/sink/archive"
)

func (f *File) samples() topology.Topic[string, rollup.Batch] {
	return rollup.NewTopic(plan.OwnName(f.name, "samples"), topology.Partitions(int32(f.partitions)), topology.Retention(math.MaxInt64)) // unlimited, because disk.tidy deletes old samples
}

// passing returns the topic for pass-through samples.
func (f *File) passing() topology.Topic[string, rollup.Batch] {
	return rollup.NewTopic(plan.OwnName(f.name, "pass"), topology.Partitions(int32(f.partitions)), topology.Retention(math.MaxInt64))
}

func (f *File) results() topology.Topic[string, rollup.Sample] {
	return topology.NewTopic(plan.OwnName(f.name, "results"), serde.String, serde.JSON[rollup.Sample](), topology.Retention(f.retention))
}

// topology builds the topology for an app that runs the given rules.
func (f *File) topology(app string, rules []rollup.Rule) *topology.Topology {
	t := topology.New()
	config := f.rollup
	config.Rules = rules
	results := rollup.Aggregate(t.From(f.samples()), "rules", config)
	for _, to := range f.remotes {
		results.ToSink(to.name, metrics.RemoteWrite(to.url, to.options...), topology.OnError(topology.Skip()))
	}
	if app == f.name && len(f.remotes) > 0 { // even if pass-through is off: samples may still be queued from an earlier configuration
		passing := t.From(f.passing())
		for _, to := range f.remotes {
			options := append(slices.Clip(to.options), metrics.AwaitResults(config))
			passing.ToSink(to.passName(), metrics.Forward(to.url, options...), topology.OnError(topology.Skip()))
		}
	}
	for _, name := range f.dropped {
		t.Dropped(name)
		t.Dropped(remote{name: name}.passName())
	}
	if f.page || f.topic {
		results.To(f.results())
	}
	if f.files != "" {
		results.ToSink("files", archive.To[string, rollup.Sample](filepath.Join(f.files, app), archive.MaxAge(time.Minute)))
	}
	return t
}

// Program returns the program that receives the samples and runs the rules.
//
// Most rules share one app, so each sample is read only once. A rule added later starts at that app's current offsets
// and never sees older samples. A rule with backfill therefore runs in a separate app, which starts at the oldest
// sample. That app keeps running after it has caught up. Merging it into the main app would mean handing over its
// running totals while keeping its results in order.
func (f *File) Program() *program.Program { return f.program(newPort()) }

// Reloading returns a program that runs the rules, and reloads the file whenever a signal arrives.
func (f *File) Reloading(signals <-chan os.Signal) *program.Program {
	port := newPort()
	return f.program(port, program.Reload(signals, func() (*program.Program, error) {
		next, err := Load(f.path, f.getenv)
		if err != nil {
			return nil, err
		}
		if next.name != f.name || next.listen != f.listen || next.receiver.KeyStore != f.receiver.KeyStore {
			return nil, errors.New("name, receive.listen and receive.keystore cannot change in a reload: undo that change, or restart the command")
		}
		return next.program(port), nil
	}))
}

func (f *File) program(port *port, parts ...program.Part) *program.Program {
	shared := slices.DeleteFunc(slices.Clone(f.rollup.Rules), func(r rollup.Rule) bool { return slices.Contains(f.backfill, r.Name) })
	s := &setup{File: f}
	parts = append(parts, program.GoAcrossReloads(func(ctx context.Context, r *program.Running) error { return port.serve(ctx, r, s) }),
		program.Go(func(ctx context.Context, r *program.Running) error { return port.changeWhenReady(ctx, r, s) }))
	if f.page {
		parts = append(parts, program.Go(func(ctx context.Context, r *program.Running) error {
			return s.latest.Follow(ctx, r.Config, f.results())
		}))
	}
	for _, rule := range f.rollup.Rules {
		if slices.Contains(f.backfill, rule.Name) {
			parts = append(parts, program.Go(func(ctx context.Context, r *program.Running) error { return f.runAlone(ctx, r.Config, rule) }))
		}
	}
	p := program.New(f.name, f.topology(f.name, shared), parts...)
	p.Console = true
	return p
}

// backfillMemory is the memory budget of each backfill app, on top of the main app's budget.
const backfillMemory = 256 << 20

// runAlone runs a backfill rule in a separate app. config is the main app's configuration.
func (f *File) runAlone(ctx context.Context, config stream.Config, rule rollup.Rule) error {
	config.AppID = f.name + "." + rule.Name
	config.StateDir = config.StateDir + "." + rule.Name
	config.Query.Listen = ""
	config.Query.Advertise = ""
	config.OnState = nil
	config.MemoryBytes = backfillMemory
	built, err := f.topology(config.AppID, []rollup.Rule{rule}).Build()
	if err != nil {
		return err
	}
	app, err := stream.New(built, config)
	if err == nil {
		err = app.Run(ctx)
	}
	if err != nil {
		return fmt.Errorf("app %s: %w", config.AppID, err)
	}
	return nil
}

// CheckOptions checks for command-line options that apply only to the main app and would miss the backfill rules. It
// returns an error for --rescale, --save and --restore, and prints a warning for --plan and --reset.
func (f *File) CheckOptions(arguments []string, warnings io.Writer) error {
	for _, argument := range arguments {
		if !strings.HasPrefix(argument, "-") {
			continue
		}
		option, _, _ := strings.Cut(strings.TrimLeft(argument, "-"), "=")
		if len(f.backfill) > 0 && slices.Contains([]string{"rescale", "save", "restore"}, option) {
			return fmt.Errorf("--%s does not apply to rule %s, which runs in a separate app: first remove its backfill key and run the file, "+
				"which adds it to the main app as a new rule", option, f.backfill[0])
		}
		if len(f.backfill) > 0 && (option == "plan" || option == "reset") {
			fmt.Fprintf(warnings, "--%s does not apply to rules with backfill, which run in separate apps: %s\n", option, strings.Join(f.backfill, ", "))
		}
	}
	return nil
}
