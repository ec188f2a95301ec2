package cutover

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/engine/topics"
	"github.com/leatlog/leat/state"
)

// At the cutover, a task needs the rebuilt store, and the previous store if it has to correct outputs. The process often
// has both on its disk already, so it moves them to where the task will look for them:
//
//	TASK/STORE                 becomes   TASK/STORE.before-ID
//	rebuilds/APP/TASK/STORE    becomes   TASK/STORE
//
// This only saves time. A task verifies each store against its changelog, and restores whatever is missing.

// Files describes a process's local stores at the cutover.
type Files struct {
	// Adopter is the app that takes over the stores of Rebuild.
	Adopter, Rebuild App
	Deployment       func() *plan.Deployment
	IDs              *topics.IDs
	// Held returns the position of one of the adopter's local stores, and reports whether the store exists.
	Held func(task, store string) (state.Position, bool)
}

// App locates the stores of an app or a rebuild.
type App struct {
	ID       string
	Plan     *plan.Physical
	StateDir string
}

// Move moves the tasks' stores, which must all be closed. After a failure, it continues with the other tasks.
func (f *Files) Move(ctx context.Context, tasks []plan.TaskID) error {
	var failed []error
	for _, id := range tasks {
		failed = append(failed, f.movePreviousStores(ctx, id), f.moveRebuiltStores(id))
	}
	return errors.Join(failed...)
}

// movePreviousStores moves a task's pre-rebuild stores aside, so that the task can compare them with the rebuilt
// stores.
func (f *Files) movePreviousStores(ctx context.Context, id plan.TaskID) error {
	for _, b := range f.Deployment().BackfillsOf(f.Adopter.Plan.Of(id)) {
		held, isHeld := f.Held(id.String(), b.Store)
		if b.Previous == nil || !isHeld {
			continue
		}
		changelog, err := f.IDs.ID(ctx, b.Previous.Topic)
		if err != nil {
			return err
		}
		if !held.Log.Matches(changelog) {
			continue // the files are from an even older version
		}
		if err := moveStore(f.Adopter.storeDirectory(id, b.Store), f.Adopter.storeDirectory(id, b.Previous.Name)); err != nil {
			return err
		}
	}
	return nil
}

func (f *Files) moveRebuiltStores(id plan.TaskID) error {
	for _, spec := range f.Adopter.Plan.Of(id).Logged() {
		changelog := plan.ChangelogTopic(f.Adopter.ID, spec)
		isAdopted := func(s state.Spec) bool { return plan.ChangelogTopic(f.Rebuild.ID, s) == changelog }
		for i, sub := range f.Rebuild.Plan.SubTopologies { // a rebuild numbers its sub-topologies differently
			if !slices.ContainsFunc(sub.Stores, isAdopted) {
				continue
			}
			from := f.Rebuild.storeDirectory(plan.TaskID{SubTopology: i, Partition: id.Partition}, spec.Name)
			if err := moveStore(from, f.Adopter.storeDirectory(id, spec.Name)); err != nil {
				return err
			}
		}
	}
	return nil
}

// storeDirectory returns the path of a store's files, following the layout that package badger documents.
func (a *App) storeDirectory(id plan.TaskID, store string) string {
	return filepath.Join(a.StateDir, id.String(), store)
}

// moveStore replaces one closed store's directory with another's. It does nothing if the source doesn't exist.
func moveStore(from, to string) error {
	if _, err := os.Stat(from); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err := errors.Join(os.RemoveAll(to), os.MkdirAll(filepath.Dir(to), 0o755)); err != nil {
		return err
	}
	return os.Rename(from, to)
}
