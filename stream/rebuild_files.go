package stream

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/state/badger"
)

// At the cutover, a task needs the rebuilt store, and the previous store if it has to correct outputs. The process often
// has both on its disk already, so it moves them to where the task will look for them:
//
//	TASK/STORE                 becomes   TASK/STORE.before-ID
//	rebuilds/APP/TASK/STORE    becomes   TASK/STORE
//
// This only saves time. A task verifies each store against its changelog, and restores whatever is missing.

// awaitHandover waits until the process's rebuild, if it has one, has released its memory and its files.
func (p *process) awaitHandover(ctx context.Context) error {
	if p.rebuild == nil {
		return nil
	}
	select {
	case <-p.rebuild.handedOver:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// handOver moves a stopped rebuild's store files into place, and then lets the app open its stores.
func (a *App) handOver(ctx context.Context, p *process) {
	if p.rebuild == nil {
		return
	}
	defer close(p.rebuild.handedOver)
	disk, isOnDisk := p.disk.(*badger.Backend)
	if !isOnDisk || a.cfg.Stores != nil {
		return
	}
	var failed []error
	for _, id := range p.topics.Layout().Tasks {
		failed = append(failed, movePreviousStores(ctx, a, p, disk, id), a.moveRebuiltStores(p, id))
	}
	if err := errors.Join(failed...); err != nil && ctx.Err() == nil {
		p.rebuild.log.Warn().Err(err).Msg("could not reuse local files; the tasks will restore those stores from their changelogs")
	}
}

// movePreviousStores moves a task's pre-rebuild stores aside, so that the task can compare them with the rebuilt
// stores. It isn't a method, because every user of App would then have to compile Badger's generic types.
func movePreviousStores(ctx context.Context, a *App, p *process, disk *badger.Backend, id plan.TaskID) error {
	for _, b := range p.startup.Deployment().BackfillsOf(p.topics.Plan().Of(id)) {
		held, isHeld := disk.Held(id.String(), b.Store)
		if b.Previous == nil || !isHeld {
			continue
		}
		changelog, err := p.topicIDs.ID(ctx, b.Previous.Topic)
		if err != nil {
			return err
		}
		if !held.Log.Matches(changelog) {
			continue // the files are from an even older version
		}
		if err := moveStore(a.storeDirectory(id, b.Store), a.storeDirectory(id, b.Previous.Name)); err != nil {
			return err
		}
	}
	return nil
}

func (a *App) moveRebuiltStores(p *process, id plan.TaskID) error {
	scratch := p.rebuild.app
	for _, spec := range p.topics.Plan().Of(id).Logged() {
		changelog := plan.ChangelogTopic(a.cfg.AppID, spec)
		isAdopted := func(s state.Spec) bool { return plan.ChangelogTopic(scratch.cfg.AppID, s) == changelog }
		for i, sub := range scratch.plan.SubTopologies { // a rebuild numbers its sub-topologies differently
			if !slices.ContainsFunc(sub.Stores, isAdopted) {
				continue
			}
			from := scratch.storeDirectory(plan.TaskID{SubTopology: i, Partition: id.Partition}, spec.Name)
			if err := moveStore(from, a.storeDirectory(id, spec.Name)); err != nil {
				return err
			}
		}
	}
	return nil
}

// storeDirectory returns the path of a store's files, following the layout that package badger documents.
func (a *App) storeDirectory(id plan.TaskID, store string) string {
	return filepath.Join(a.cfg.StateDir, id.String(), store)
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
