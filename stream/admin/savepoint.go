package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/internal/lifecycle/savepoint"
	"github.com/leatlog/leat/stream/internal/lifecycle/scope"
	"github.com/leatlog/leat/stream/internal/process/member"
	"github.com/leatlog/leat/stream/report"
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
// Save returns an error if an app's events, vault or other permanent topic is lost, unless cfg.AcceptLostRecords is set. If that
// or any other problem concerns only a further app, Save writes the savepoint without that app, and the error says so.
// With options.Retire, it then saves and retires no app at all.
//
// cfg needs AppID and the connection settings. If Save fails or is interrupted, call it again. It never overwrites a
// complete savepoint. It returns [stream.ErrNoApp] if the cluster holds no data for the app. See
// docs/guides/savepoints.md.
func Save(ctx context.Context, cfg stream.Config, dir string, options SaveOptions) (*report.Save, error) {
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
	saved, err := savepoint.Save(ctx, saving, savepoint.Scope{
		Retire: options.Retire, WholeTopics: options.WholeTopics, WholeCluster: options.WholeCluster, Apps: options.Apps, Topics: options.Topics,
	})
	if err != nil {
		return nil, fmt.Errorf("stream: save app %q: %w", cfg.AppID, err)
	}
	return &saved, nil
}

// RestoreOptions configures [Restore].
type RestoreOptions struct {
	// Apps names the savepoint's other apps. See [Restore] for when it is needed.
	Apps []string
	// DryRun runs all checks and returns the report, but changes nothing.
	DryRun bool
}

// Restore loads the savepoint in dir, so that the stopped app will resume from it. cfg needs the connection settings.
// See docs/guides/savepoints.md.
//
// A savepoint is only a file, so it can't decide which apps are overwritten. If your permissions exceed theirs, name the apps
// in cfg.AppID and options.Apps, and the topics that their users may not create or write in cfg.AllowTopics.
// On a cluster without ACLs, or with the app's own credentials, you normally needn't name anything.
//
// A move restores all of a savepoint's apps, and so does undoing one. Otherwise Restore rolls back one app: the one that you name,
// or else the savepoint's first. It returns an error if you name an app that it wouldn't restore.
//
// On the cluster where the savepoint was taken, the app returns to the saved state and reprocesses all later input.
// Outputs keep their records, so they may receive duplicates. A dry run lists them in [report.Restore.Outputs].
// If another app would count the duplicates, or an operator would repeat its calls, cfg.AcceptDuplicatesIn must name it.
// Once the app has caught up, its tables' keyed outputs lose their outdated rows. Entities and vaults aren't rewound.
//
// On another cluster, Restore creates the app's topics and writes the saved records. If an input topic already holds
// records, they must be an exact copy of the original, and Restore locates the app's position among them. Sink
// targets receive each record once.
//
// Restore runs all checks before it changes anything. If it fails after that point or is interrupted, call it again.
// The app won't start until then. If the savepoint is gone, restore another one or call [Reset].
// You don't need to delete state directories.
func Restore(ctx context.Context, cfg stream.Config, dir string, options RestoreOptions) (*report.Restore, error) {
	restoring, err := savepointConfig(cfg, dir, options.DryRun)
	if err != nil {
		return nil, err
	}
	defer restoring.Client.Close()
	restored, err := savepoint.Restore(ctx, restoring, options.Apps)
	if err != nil {
		return nil, fmt.Errorf("stream: restore the savepoint in %s: %w", dir, err)
	}
	return &restored, nil
}

func savepointConfig(cfg stream.Config, dir string, dryRun bool) (savepoint.Config, error) {
	if dir == "" {
		return savepoint.Config{}, errors.New("stream: no savepoint directory was given")
	}
	c, err := connect(cfg)
	return savepoint.Config{
		App: cfg.AppID, Dir: dir, Client: c, Log: cfg.Logger, DryRun: dryRun, AcceptLostRecords: cfg.AcceptLostRecords, Codec: codec(cfg),
		ReplicationFactor: cmp.Or(cfg.ReplicationFactor, -1), AcceptDuplicatesIn: cfg.AcceptDuplicatesIn,
		Connect: func() (*client.Client, error) { return connect(cfg) }, Named: scope.Named{Topics: cfg.AllowTopics},
	}, err
}
