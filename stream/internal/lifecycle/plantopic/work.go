package plantopic

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/lifecycle/deploy"
	"github.com/leatlog/leat/stream/internal/lifecycle/transition"
	"github.com/leatlog/leat/stream/report"
)

// Work is the format of [transition.Operation.Work]. Only Detail depends on the kind of operation, so any command can
// report another's unfinished work, or clean up after it.
type Work struct {
	// Command finishes the operation, or undoes a move. It is a phrase that can follow "run".
	Command string `json:"command"`
	// Unfenced is set if the app has to do without transactions.
	Unfenced bool `json:"unfenced,omitempty"`
	// Obsolete lists the internal topics to delete.
	Obsolete []string `json:"obsolete,omitempty"`
	// Filled lists the topics that the operation writes, and that a reset wouldn't delete.
	Filled []string        `json:"filled,omitempty"`
	Detail json.RawMessage `json:"detail,omitempty"`
}

// Unfinished is a committed operation that has work left. The zero value means that there is none.
type Unfinished struct {
	Kind transition.Kind
	Work
}

// UnfinishedOf returns a record's unfinished operation.
func UnfinishedOf(r transition.Record) (u Unfinished, err error) {
	if r.Operation.Phase != transition.Finish {
		return u, nil
	}
	u.Kind = r.Operation.Kind
	if err := json.Unmarshal(r.Operation.Work, &u.Work); err != nil {
		return u, fmt.Errorf("%w: the work of its unfinished operation is invalid: %w", deploy.ErrManifest, err)
	}
	return u, nil
}

// DecodeDetail decodes u.Detail.
func (u Unfinished) DecodeDetail(into any) error {
	if err := json.Unmarshal(u.Detail, into); err != nil {
		return fmt.Errorf("the stored progress of the app's %s is invalid: %w", u.Kind, err)
	}
	return nil
}

// HoldsApp reports whether the operation keeps the app from running.
func (u Unfinished) HoldsApp() bool { return u.Kind != "" && u.Kind != transition.Prune }

// Refusal returns the error for whatever has to wait for the operation. There must be one.
func (u Unfinished) Refusal() *report.HistoryError {
	if u.Kind == transition.Move {
		return &report.HistoryError{
			What: "the app has moved to another cluster, and would write its results a second time here",
			Do:   "run it on that cluster, or stop it there and undo the move with " + u.Command + "; if the save was interrupted, repeat it first",
		}
	}
	do := fmt.Sprintf("unless it is still running, run %s again", u.Command)
	if u.Kind == transition.Restore {
		do += "; if the savepoint is gone, restore another one or start over with `leat app reset`"
	}
	return &report.HistoryError{What: fmt.Sprintf("a %s of the app is not complete", u.Kind), Do: do}
}

// RestoreCommand returns the [Work.Command] that restores the savepoint in dir.
func RestoreCommand(dir string) string { return "`leat app restore " + dir + "`" }

// HeartbeatKey returns the key under which an operation's owner writes tombstones, to show that it is still working.
func HeartbeatKey(app string) string { return lifecyclePrefix(app) + "heartbeat" }

// ClearNotes calls write with the records that leave only the [Log] in an app's plan topic. Afterwards, a topic that a
// mirror has filled no longer counts as [History.Copied].
func ClearNotes(ctx context.Context, c *client.Client, app string, write func(key string, value []byte) error) error {
	keys := map[string]bool{}
	_, err := c.ReadToEnd(ctx, client.Partition{Topic: plan.ManifestTopicName(app)}, 0, func(r *plan.Record) error {
		// Existing tombstones don't count, because they may belong to an aborted transaction.
		if key := string(r.Key); r.Value != nil && !IsLifecycleKey(app, key) {
			keys[key] = true
		}
		return nil
	})
	if err != nil {
		return err
	}
	for key := range keys {
		if err := write(key, nil); err != nil {
			return err
		}
	}
	return nil
}
