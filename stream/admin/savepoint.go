package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/internal/lifecycle/savepoint"
	"github.com/leatlog/leat/stream/internal/process/member"
)

// SaveOptions configures [Save].
type SaveOptions struct {
	// Retire prevents the app from starting on this cluster again. Set it when you move the app to another cluster. The
	// app must be stopped. To undo the move, run [Restore] on this cluster.
	Retire bool
	// WholeTopics also saves the input records that the app has already read, and all records in its output and
	// dead-letter topics.
	WholeTopics bool
	// Apps names other apps to save along with this one, such as those that read its outputs.
	Apps []string
	// Topics names additional topics to save in full.
	Topics []string
	// WholeCluster saves every app and every topic in full. It is meant for a program's embedded broker.
	WholeCluster bool
	// DryRun runs all checks and returns a report without sizes. It writes nothing.
	DryRun bool
}

// SavedTopic describes one topic in a savepoint.
type SavedTopic struct {
	Topic string `json:"topic"`
	// Kind is "changelog", "repartition", "sink", "permanent", "vault", "input", "dead letters" or "other".
	Kind string `json:"kind"`
	// Records is the number of saved records, and Bytes is their compressed size.
	Records int64 `json:"records"`
	Bytes   int64 `json:"bytes"`
}

// SaveReport describes what a [Save] does.
type SaveReport struct {
	Apps   []string     `json:"apps"`
	Topics []SavedTopic `json:"topics"`
	// Warnings describes anything that the savepoint omits, and names each vault whose encryption keys it contains.
	Warnings []string `json:"warnings,omitempty"`
}

// Save writes a savepoint of an app to a new or empty directory. The savepoint contains:
//
//   - the app's plan, state, timers, event time and input positions
//   - records in flight, unread input and pending dead letters
//   - entity events and vault keys
//
// The app may be running. Save copies its state first, and then pauses it while it copies the last changes. That usually
// takes less than a second, and at most 20. The app resumes by itself if the caller dies.
//
// Erasing a person doesn't remove their key from existing savepoints, so the report warns you if vault keys were
// saved.
//
// cfg needs AppID and the connection settings. If Save fails or is interrupted, call it again. It never overwrites a
// complete savepoint. It returns [stream.ErrNoApp] if the cluster holds no data for the app. See
// docs/guides/savepoints.md.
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
	if err != nil {
		return nil, fmt.Errorf("stream: save app %q: %w", cfg.AppID, err)
	}
	return &SaveReport{Apps: report.Apps, Topics: savedTopics(report.Topics), Warnings: report.Warnings}, nil
}

// RestoreOptions configures [Restore].
type RestoreOptions struct {
	// DryRun runs all checks and returns the report, but changes nothing.
	DryRun bool
}

// RestoreReport describes what a [Restore] does.
type RestoreReport struct {
	Apps []string `json:"apps"`
	// Saved is when the savepoint was taken.
	Saved time.Time `json:"saved"`
	// Moved is set if the savepoint was taken on another cluster. Repeated is set if it was already restored on this
	// cluster, in which case nothing changes and the remaining fields are empty.
	Moved    bool `json:"moved"`
	Repeated bool `json:"repeated,omitempty"`
	// Deleted lists the internal topics whose current state is discarded. Written lists the topics that are filled from
	// the savepoint.
	Deleted []string     `json:"deleted"`
	Written []SavedTopic `json:"written"`
	// Mirrored lists the topics that another tool has copied to this cluster. Restore has located and verified the app's
	// position in each.
	Mirrored []string `json:"mirrored,omitempty"`
	// Kept lists the stores that aren't rewound, because they belong to an entity or are connected to one.
	Kept []string `json:"kept,omitempty"`
	// Outputs lists the destinations that may receive duplicate results, such as "topic totals" and "sink orders".
	Outputs []string `json:"outputs,omitempty"`
	// Warnings are the consequences that a user should confirm, each as a sentence.
	Warnings []string `json:"warnings,omitempty"`
}

// Restore loads the savepoint in dir, so that the stopped app will resume from it. cfg needs the connection settings,
// and AppID is optional. See docs/guides/savepoints.md.
//
// On the cluster where the savepoint was taken, the app returns to the saved state and reprocesses all later input.
// Outputs keep their records, so they may receive duplicates. A dry run lists them in [RestoreReport.Outputs].
// If another app would count the duplicates, cfg.AcceptDuplicatesIn must name it. Entities and vaults aren't rewound.
//
// On another cluster, Restore creates the app's topics and writes the saved records. If an input topic already holds
// records, they must be an exact copy of the original, and Restore locates the app's position among them. Sink
// targets receive each record once.
//
// Restore runs all checks before it changes anything. If it fails after that point or is interrupted, call it again.
// A starting process also finishes it, if it can read dir. If the savepoint is gone, restore another one or call [Reset].
// You don't need to delete state directories.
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
		return savepoint.Config{}, errors.New("stream: no savepoint directory was given")
	}
	c, err := connect(cfg)
	return savepoint.Config{
		App: cfg.AppID, Dir: dir, Client: c, Log: cfg.Logger, DryRun: dryRun, AcceptLostRecords: cfg.AcceptLostRecords, Codec: codec(cfg),
		ReplicationFactor: cmp.Or(cfg.ReplicationFactor, -1), Now: time.Now, AcceptDuplicatesIn: cfg.AcceptDuplicatesIn,
		Connect: func() (*client.Client, error) { return connect(cfg) },
	}, err
}

func savedTopics(reports []savepoint.TopicReport) (topics []SavedTopic) {
	for _, r := range reports {
		topics = append(topics, SavedTopic(r))
	}
	return topics
}
