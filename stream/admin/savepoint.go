package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/internal/member"
	"github.com/leatlog/leat/stream/internal/savepoint"
)

// SaveOptions are the options of [Save].
type SaveOptions struct {
	// Retire keeps the app from starting on this cluster again. Set it for a move. A [Restore] on this cluster takes it back.
	Retire bool
	// WholeTopics adds the records of the inputs that the app has read, and those of its outputs and dead letters.
	WholeTopics bool
	// Apps names further apps that move together with this one, such as those that read its outputs.
	Apps []string
	// Topics names further topics, which are saved with all their records.
	Topics []string
	// WholeCluster adds all apps, and all topics with all their records. It is meant for the broker of a program.
	WholeCluster bool
	// DryRun makes all checks and returns the report, but writes nothing. The report then has no sizes.
	DryRun bool
}

// SavedTopic is a topic of a savepoint.
type SavedTopic struct {
	Topic string `json:"topic"`
	// Kind is "changelog", "repartition", "sink", "permanent", "vault", "input", "dead letters" or "other".
	Kind string `json:"kind"`
	// Records is the number of its records in the savepoint, and Bytes their compressed size.
	Records int64 `json:"records"`
	Bytes   int64 `json:"bytes"`
}

// SaveReport describes what a [Save] does.
type SaveReport struct {
	Apps   []string     `json:"apps"`
	Topics []SavedTopic `json:"topics"`
	// Warnings has a sentence for each thing that the savepoint lacks, and for each vault whose keys it has.
	Warnings []string `json:"warnings,omitempty"`
}

// Save writes a savepoint of a stopped app to a new or empty directory: its state and timers, the records that wait in it, its event
// time, its plan and its positions, its unread input and waiting dead letters, the events of its entities, and the keys of its vaults.
// cfg needs AppID and the settings of the connection, but no topology. See docs/guides/savepoints.md.
//
// Erasure cannot reach the keys in a savepoint. The report has a warning if there are any.
//
// Repeat a Save that has failed or was interrupted. It never replaces a complete savepoint. The error is [stream.ErrNoApp] if the
// cluster has no data of the app.
func Save(ctx context.Context, cfg stream.Config, dir string, options SaveOptions) (*SaveReport, error) {
	for _, id := range append([]string{cfg.AppID}, options.Apps...) {
		if err := member.CheckAppID(id); err != nil {
			return nil, err
		}
	}
	saving, err := savepointConfig(cfg, dir, options.DryRun)
	if err != nil {
		return nil, err
	}
	defer saving.Client.Close()
	report, err := savepoint.Save(ctx, saving, savepoint.Scope{
		Retire: options.Retire, WholeTopics: options.WholeTopics, WholeCluster: options.WholeCluster, Apps: options.Apps, Topics: options.Topics,
	})
	if errors.Is(err, savepoint.ErrNoApp) {
		err = stream.ErrNoApp
	}
	if err != nil {
		return nil, fmt.Errorf("stream: save app %q: %w", cfg.AppID, err)
	}
	return &SaveReport{Apps: report.Apps, Topics: savedTopics(report.Topics), Warnings: report.Warnings}, nil
}

// RestoreOptions are the options of [Restore].
type RestoreOptions struct {
	// DryRun makes all checks and returns the report, but changes nothing.
	DryRun bool
}

// RestoreReport describes what a [Restore] does.
type RestoreReport struct {
	Apps []string `json:"apps"`
	// Saved is the time of the savepoint.
	Saved time.Time `json:"saved"`
	// Moved is set if the savepoint comes from another cluster. Repeated is set if it has been restored on this one before. Then nothing
	// is changed, and the following fields are empty.
	Moved    bool `json:"moved"`
	Repeated bool `json:"repeated,omitempty"`
	// Deleted are the internal topics that have the present state, and Written the topics that get records of the savepoint.
	Deleted []string     `json:"deleted"`
	Written []SavedTopic `json:"written"`
	// Mirrored are the topics that another program has copied, and in which the positions of the app were found and verified.
	Mirrored []string `json:"mirrored,omitempty"`
	// Kept are the stores that are not rewound, because they belong to entities or are connected with them.
	Kept []string `json:"kept,omitempty"`
	// Outputs can get results a second time, such as "topic totals" and "sink orders".
	Outputs []string `json:"outputs,omitempty"`
	// Warnings are the consequences that a user should confirm, each as a sentence.
	Warnings []string `json:"warnings,omitempty"`
}

// Restore makes a stopped app continue from the savepoint in a directory. cfg needs the settings of the connection. Its AppID can be
// empty. See docs/guides/savepoints.md.
//
// On the cluster of the savepoint, the app returns to its state at that time, and processes its input since then again. Outputs keep what
// it has written: see [RestoreReport.Outputs] of a dry run. Entities and vaults are not rewound.
//
// On another cluster, Restore creates the topics of the app and writes the saved records. If an input has records already, it looks for the
// position of the app among them, and refuses unless they are an exact copy. The targets of sinks get each record once.
//
// Restore makes all checks before it changes anything. Repeat it if it has failed later or was interrupted. The app does not start
// before that. State directories can stay.
func Restore(ctx context.Context, cfg stream.Config, dir string, options RestoreOptions) (*RestoreReport, error) {
	restoring, err := savepointConfig(cfg, dir, options.DryRun)
	if err != nil {
		return nil, err
	}
	defer restoring.Client.Close()
	r, err := savepoint.Restore(ctx, restoring)
	if err != nil {
		return nil, fmt.Errorf("stream: restore the savepoint in %s: %w", dir, err)
	}
	return &RestoreReport{
		Apps: r.Apps, Saved: r.Saved, Moved: r.Moved, Repeated: r.Repeated, Deleted: r.Deleted, Written: savedTopics(r.Written),
		Mirrored: r.Mirrored, Kept: r.Kept, Outputs: r.Outputs, Warnings: r.Warnings,
	}, nil
}

func savepointConfig(cfg stream.Config, dir string, dryRun bool) (savepoint.Config, error) {
	if dir == "" {
		return savepoint.Config{}, errors.New("stream: the directory of the savepoint is empty: give its name")
	}
	c, err := connect(cfg)
	return savepoint.Config{
		App: cfg.AppID, Dir: dir, Client: c, Log: cfg.Logger, DryRun: dryRun, AcceptLostRecords: cfg.AcceptLostRecords, Codec: codec(cfg),
		ReplicationFactor: cmp.Or(cfg.ReplicationFactor, -1), Now: time.Now,
	}, err
}

func savedTopics(reports []savepoint.TopicReport) (topics []SavedTopic) {
	for _, r := range reports {
		topics = append(topics, SavedTopic(r))
	}
	return topics
}
