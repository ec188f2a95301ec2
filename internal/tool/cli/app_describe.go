package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/rs/zerolog"
	"github.com/spf13/cobra"

	"github.com/leatlog/leat/internal/engine/assign"
	"github.com/leatlog/leat/internal/engine/deploy"
	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/engine/plantopic"
	"github.com/leatlog/leat/internal/engine/status"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/security/printable"
	"github.com/leatlog/leat/internal/tool/inspect"
	"github.com/leatlog/leat/stream"
)

// appJSON is a described app in JSON output.
type appJSON struct {
	App string `json:"app"`
	// State is running, failing, rebalancing, restoring, rebuilding, stopped or retired.
	// It is resetting, rescaling or half-restored if that is incomplete.
	State string `json:"state"`
	Lag   int64  `json:"lag"`
	// Problems are those of all processes that answer.
	Problems  []status.Problem `json:"problems"`
	Processes []processJSON    `json:"processes"`
	Sources   []sourceJSON     `json:"sources"`
	// Rebuilds are those that the app hasn't adopted yet.
	Rebuilds []rebuildJSON `json:"rebuilds,omitempty"`
	// UnusedTopics are the internal topics that earlier versions of the app have left behind.
	UnusedTopics []string `json:"unused_topics,omitempty"`
	// Checkpoints has all checkpoints with --checkpoints, and otherwise only the first unreadable one.
	Checkpoints []checkpointJSON `json:"checkpoints,omitempty"`
}

// processJSON is a process of an app. Health is nil if the process does not answer queries.
type processJSON struct {
	ID         string         `json:"id"`
	InstanceID string         `json:"instance_id,omitempty"`
	Host       string         `json:"host"`
	Version    assign.Version `json:"version"`
	Address    string         `json:"query_address,omitempty"`
	Tasks      []string       `json:"tasks"`
	Standbys   []string       `json:"standbys"`
	Health     *stream.Health `json:"health,omitempty"`
	NoHealth   string         `json:"no_health,omitempty"` // the reason
}

// sourceJSON is a topic that an app reads.
type sourceJSON struct {
	Topic      string `json:"topic"`
	Partitions int    `json:"partitions"`
	Lag        int64  `json:"lag"`
	// Furthest is the partition with the largest lag.
	Furthest int32 `json:"furthest_behind"`
}

func appList(c *connection) *cobra.Command {
	return &cobra.Command{
		Use:   "list",
		Short: "List stream apps, running or not",
		Args:  cobra.NoArgs,
		RunE: c.connected(func(ctx context.Context, s *session, _ []string) error {
			names, err := s.findApps(ctx)
			if err := s.checkListing(ctx, err, "apps", metadata.OffsetsTopic); err != nil {
				return err
			}
			apps := []*appJSON{}
			for _, name := range names {
				if owner, isRebuild := plan.RebuildOwner(name); isRebuild && slices.Contains(names, owner) {
					continue
				}
				app, err := s.describeApp(ctx, name)
				if err == nil {
					apps = append(apps, app)
				} else if err := s.tolerateOutage(err, "the state of app "+name+" is unknown"); err != nil {
					return err
				}
			}
			return s.print(apps, func(w io.Writer) {
				row(w, "APP", "STATE", "PROCESSES", "TASKS", "LAG", "PROBLEMS")
				for _, app := range apps {
					tasks := 0
					for _, p := range app.Processes {
						tasks += len(p.Tasks)
					}
					row(w, app.App, app.stateWithProgress(), len(app.Processes), tasks, app.Lag, len(app.Problems))
				}
			})
		}),
	}
}

// findApps returns the apps that have left a plan, offsets or members in the cluster. It returns the apps
// that it has found together with an error.
func (s *session) findApps(ctx context.Context) ([]string, error) {
	topics, err := s.Topics(ctx)
	if err != nil {
		return nil, err
	}
	groups, err := s.Groups(ctx)
	if err != nil && !client.IsOutage(err) {
		return nil, err
	}
	failed := []error{err}
	candidates := make(map[string]bool)
	for name := range topics {
		if app, ok := strings.CutSuffix(name, plan.ManifestTopicName("")); ok && app != "" {
			candidates[app] = true
		}
	}
	for _, g := range groups {
		candidates[g.Group] = true
	}
	var apps []string
	for _, name := range slices.Sorted(maps.Keys(candidates)) {
		is, err := s.isApp(ctx, name)
		if is {
			apps = append(apps, name)
		}
		failed = append(failed, err)
	}
	return apps, errors.Join(failed...)
}

// isApp reports whether an app has run, or waits during its first start.
func (s *session) isApp(ctx context.Context, name string) (bool, error) {
	if is, err := plantopic.IsApp(ctx, s.Client, name); is || err != nil {
		return is, err
	}
	stalls, err := plantopic.ReadStalls(ctx, s.Client, name, time.Now())
	return len(stalls) > 0, err
}

func appDescribe(c *connection) *cobra.Command {
	var checkpoints bool
	cmd := &cobra.Command{
		Use:   "describe APP",
		Short: "Show an app's problems, processes, versions, tasks, lag and restores",
		Long: `Show an app's problems, processes, versions, tasks, lag and restores. Problems and restores come from the
query ports of the processes. If these are secured, set LEAT_QUERY_TOKEN, or LEAT_QUERY_KEYSTORE and
LEAT_QUERY_TRUSTSTORE.`,
		Args: cobra.ExactArgs(1),
		RunE: c.connected(func(ctx context.Context, s *session, args []string) error {
			is, err := s.isApp(ctx, args[0])
			if err != nil {
				return err
			}
			if !is {
				return fmt.Errorf("app %q: %w", args[0], stream.ErrNoApp)
			}
			app, err := s.describeApp(ctx, args[0])
			if err != nil {
				return err
			}
			app.Checkpoints, err = s.readCheckpoints(ctx, args[0], checkpoints)
			if err != nil {
				return err
			}
			return s.print(app, func(w io.Writer) { printApp(w, app) })
		}),
	}
	cmd.Flags().BoolVar(&checkpoints, "checkpoints", false, "also show what the tasks have committed with each offset")
	return cmd
}

func (s *session) describeApp(ctx context.Context, name string) (*appJSON, error) {
	app := &appJSON{App: name, State: "stopped", Processes: []processJSON{}, Sources: []sourceJSON{}}
	stored, err := s.readPlanTopic(ctx, name)
	if err := s.tolerateOutage(err, "it is unknown whether app "+name+" is retired, or being reset, rescaled or restored"); err != nil {
		return nil, err
	}
	app.UnusedTopics = stored.unused
	group, err := s.DescribeGroup(ctx, name)
	if errors.Is(err, client.ErrUnknownGroup) {
		group = &client.GroupDescription{}
		err = nil
	} else if err == nil {
		err = app.addSources(ctx, s)
	}
	if err != nil {
		return nil, err
	}
	ports, err := status.NewClient(status.CredentialsFrom(os.Getenv), zerolog.Nop())
	if err != nil {
		return nil, err
	}
	defer ports.Close()
	for _, m := range group.Members {
		p := describeProcess(ctx, ports, name, m)
		app.Processes = append(app.Processes, p)
		if p.Health != nil {
			app.Problems = append(app.Problems, p.Health.Problems...)
		}
	}
	for _, stall := range stored.stalls {
		app.Problems = append(app.Problems, status.Problem{Kind: status.UnreadableBatch, Subject: stall.Topic, Count: 1, Detail: stall.Detail})
	}
	app.Problems = status.Explain(app.Problems)
	switch {
	case stored.mark.State == plantopic.Retired:
		app.State = "retired"
	case stored.mark.State == plantopic.Restoring:
		app.State = "half-restored"
	case stored.manifest != nil && stored.manifest.Resetting:
		app.State = "resetting"
	case stored.manifest != nil && stored.manifest.Rescaling != 0:
		app.State = "rescaling"
	case len(group.Members) == 0 && len(stored.stalls) == 0:
	case status.Failing(app.Problems):
		app.State = "failing"
	case group.State != "Stable":
		app.State = "rebalancing"
	default:
		app.State = "running"
		for _, p := range app.Processes {
			if p.Health != nil && p.Health.State != stream.Running {
				app.State = p.Health.State.String()
			}
		}
	}
	err = app.addRebuilds(ctx, s, stored.manifest)
	return app, s.tolerateOutage(err, "it is unknown whether app "+name+" is rebuilding stores")
}

// storedState is what an app's plan topic says about its state.
type storedState struct {
	manifest *deploy.Manifest // nil if there is none that this version can read
	stalls   []plantopic.Stall
	mark     plantopic.Mark
	unused   []string // topics
}

func (s *session) readPlanTopic(ctx context.Context, app string) (stored storedState, err error) {
	stored.manifest, err = plantopic.ReadManifest(ctx, s.Client, app)
	if err != nil && !errors.Is(err, deploy.ErrManifest) {
		return stored, err
	}
	stored.stalls, err = plantopic.ReadStalls(ctx, s.Client, app, time.Now())
	if err != nil {
		return stored, err
	}
	history, err := plantopic.ReadHistory(ctx, s.Client, app)
	if err != nil {
		return stored, err
	}
	stored.mark = history.Mark
	stored.unused, err = plantopic.UnusedTopics(ctx, s.Client, stored.manifest)
	if errors.Is(err, client.ErrNotAuthorized) { // the user can't see which of them still exist
		stored.unused = stored.manifest.UnusedTopics()
		return stored, nil
	}
	return stored, err
}

// addSources adds the topics that the app reads, with their lag.
func (a *appJSON) addSources(ctx context.Context, s *session) error {
	group, err := inspect.DescribeGroup(ctx, s.Client, a.App)
	if err != nil {
		return err
	}
	s.warnOfUnknownLag(group)
	var furthest int64
	for _, o := range group.Offsets { // by topic
		if n := len(a.Sources); n == 0 || a.Sources[n-1].Topic != o.Topic {
			a.Sources = append(a.Sources, sourceJSON{Topic: o.Topic})
			furthest = -1
		}
		source := &a.Sources[len(a.Sources)-1]
		source.Partitions++
		if o.Lag == nil {
			continue
		}
		source.Lag += *o.Lag
		a.Lag += *o.Lag
		if *o.Lag > furthest {
			furthest = *o.Lag
			source.Furthest = o.Partition
		}
	}
	return nil
}

// describeProcess returns what the group and the process itself report about a process.
func describeProcess(ctx context.Context, ports *status.Client, app string, m client.GroupMember) processJSON {
	found := status.ProcessOf(app, m)
	p := processJSON{ID: m.ID, InstanceID: m.InstanceID, Host: found.Host, Version: found.Version, Address: found.Address, Tasks: found.Tasks, Standbys: found.Standbys}
	ctx, cancel := context.WithTimeout(ctx, healthTimeout)
	defer cancel()
	health := &stream.Health{}
	if err := ports.Get(ctx, found, status.HealthPath, nil, health); err != nil {
		p.NoHealth = err.Error()
		return p
	}
	p.Health = health
	return p
}

// healthTimeout bounds the wait for each process.
const healthTimeout = 2 * time.Second

func printApp(w io.Writer, app *appJSON) {
	fmt.Fprintf(w, "app %s, %s, lag %d\n", printable.String(app.App), app.State, app.Lag)
	if app.State == "resetting" {
		fmt.Fprintf(w, "a reset is incomplete: run `leat app reset %s` again\n", app.App)
	}
	if app.State == "half-restored" {
		fmt.Fprintln(w, "the restore of a savepoint is incomplete: if it is not running, run `leat app restore` again")
	}
	if app.State == "rescaling" {
		fmt.Fprintln(w, "a rescale is incomplete: if it is not running, start the program with the same --rescale again")
	}
	for _, r := range app.Rebuilds {
		printRebuild(w, app, r)
	}
	for _, p := range app.Problems {
		fmt.Fprintf(w, "\n%s: %s\n", p.Severity, printable.String(p.Title))
		if p.Detail != "" {
			row(w, "  detail:", p.Detail)
		}
		if p.Ending {
			p.Next = "The cause has gone. The problem ends unless it comes back."
		}
		row(w, "  next step:", p.Next)
	}
	fmt.Fprintln(w)
	row(w, "SOURCE", "PARTITIONS", "LAG", "FURTHEST BEHIND")
	for _, s := range app.Sources {
		furthest := "-"
		if s.Lag > 0 {
			furthest = fmt.Sprintf("partition %d", s.Furthest)
		}
		row(w, s.Topic, s.Partitions, s.Lag, furthest)
	}
	if len(app.UnusedTopics) > 0 {
		fmt.Fprintf(w, "\nunused topics (see `leat app prune %s --dry-run`):\n", printable.String(app.App))
	}
	for _, topic := range app.UnusedTopics {
		fmt.Fprintf(w, "  %s\n", printable.String(topic))
	}
	for i := range app.Processes {
		printProcess(w, &app.Processes[i])
	}
	for _, c := range app.Checkpoints {
		printCheckpoint(w, c)
	}
}

func printProcess(w io.Writer, p *processJSON) {
	fmt.Fprintf(w, "\nprocess %s at %s", printable.String(cmp.Or(p.InstanceID, p.ID)), printable.String(p.Host))
	if p.Health != nil {
		fmt.Fprintf(w, ", %s", p.Health.State)
		if p.Health.Paused {
			fmt.Fprint(w, ", paused")
		}
	}
	fmt.Fprintln(w)
	row(w, "  version:", p.Version.String())
	row(w, "  tasks:", cmp.Or(strings.Join(p.Tasks, " "), "none"))
	if len(p.Standbys) > 0 {
		row(w, "  standbys:", strings.Join(p.Standbys, " "))
	}
	if p.Health == nil {
		row(w, "  problems, restores:", "unknown: "+p.NoHealth)
		return
	}
	if r := p.Health.CatchUp; r != nil {
		row(w, "  catching up:", r.String())
	}
	for _, t := range p.Health.Tasks {
		for _, r := range t.Restores {
			row(w, "  restoring:", fmt.Sprintf("task %s, store %s: %d of %d changelog offsets", t.Task, r.Store, r.Restored, r.Total))
		}
	}
	for _, t := range p.Health.Tasks {
		if f := t.Failure; f != nil {
			row(w, "  failing:", fmt.Sprintf("task %s, %d times in a row, next attempt at %s: %s", t.Task, f.Attempts, f.RetryAt.Format(time.RFC3339), f.Error))
		}
	}
	if e := p.Health.LastError; e != nil {
		row(w, "  last error:", fmt.Sprintf("%s: %s", e.Time.Format(time.RFC3339), e.Message))
	}
}
