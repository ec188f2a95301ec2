package follow

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/pause"
	"github.com/leatlog/leat/stream/internal/entity/catalog"
	"github.com/leatlog/leat/stream/internal/entity/rescue"
	"github.com/leatlog/leat/stream/internal/entity/vaulttopic"
	"github.com/leatlog/leat/stream/internal/lifecycle/offline"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
)

const (
	// checkInterval is how often the topic is checked for a loss, and checkTimeout limits each check.
	checkInterval = 2 * time.Second
	checkTimeout  = 5 * time.Second
)

// checkCatalog returns an error if the topic has existed before and is lost. hasAccess is false if the client may not
// read the catalog, which Leat 0.1 didn't need.
func (t *Topic) checkCatalog(ctx context.Context) (hasAccess bool, err error) {
	last, id, err := t.original.Recorded(ctx, t.Client)
	switch {
	case errors.Is(err, client.ErrNotAuthorized):
		t.warnOfCatalog(err)
		return false, t.checkMarks(ctx)
	case err == nil && last.Importing:
		err = fmt.Errorf("an import into topic %s is running or was interrupted: wait for it to finish, or run it again", t.cfg.Name)
	case err == nil && id != "":
		err = t.original.Probe(ctx, t.Client, id)
	case err == nil:
		err = t.checkMarks(ctx)
	}
	return true, err
}

// checkMarks returns a [catalog.Loss] if the app has used the vault before, and no vault is there now. Another ID alone
// isn't a loss, because a savepoint or a mirror may have moved the vault here.
func (t *Topic) checkMarks(ctx context.Context) error {
	program := rescue.Program{App: t.cfg.Cluster.AppID, StateDir: t.cfg.Cluster.StateDir, Client: t.Client}
	id, err := program.MarkedID(ctx, t.cfg.Name)
	if err != nil || id == "" {
		return err
	}
	_, err = t.original.Find(ctx, t.Client, id)
	loss, isLost := errors.AsType[*catalog.Loss](err)
	if !isLost || loss.Damage != catalog.Replaced {
		return err
	}
	settings, err := t.Client.TopicConfigs(ctx, t.cfg.Name)
	if err != nil {
		return err
	}
	end, err := t.Client.ListOffset(ctx, t.partition, client.LatestOffset)
	if err != nil {
		return err
	}
	if end == 0 || !vaulttopic.Resembles(settings[t.cfg.Name]) { // every vault has at least a heartbeat
		return loss
	}
	return nil
}

// recordID stores the topic's ID in its catalog, so that no later process mistakes a lost topic for a new one.
func (t *Topic) recordID(ctx context.Context) error {
	entries := catalog.Topic(t.original.Owner, cmp.Or(t.cfg.Cluster.ReplicationFactor, -1))
	found, err := t.Client.Topics(ctx, entries.Name)
	if err == nil && found[entries.Name] == nil {
		_, err = offline.CreateTopic(ctx, t.Client, entries)
	}
	if err == nil {
		plantopic.Protect(ctx, t.Client, t.log, entries.Name)
		err = t.original.Record(ctx, t.Client, t.ID)
	}
	if errors.Is(err, client.ErrNotAuthorized) {
		t.warnOfCatalog(err)
		return nil
	}
	return err
}

func (t *Topic) warnOfCatalog(err error) {
	t.log.Warn().Err(err).Msg("if the topic is deleted, a new process will mistake it for a new one: " + t.grantAdvice())
}

func (t *Topic) watch(ctx context.Context) {
	for pause.For(ctx, checkInterval) {
		t.Check(ctx)
	}
}

// Check asks the cluster whether the topic is lost, and returns the loss or nil. If the cluster doesn't answer or the
// topic is closed, the previous result stands.
func (t *Topic) Check(ctx context.Context) *catalog.Loss {
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	err := t.original.Probe(ctx, t.Client, t.ID)
	if err == nil {
		err = t.checkEnd(ctx)
	}
	loss, isLost := errors.AsType[*catalog.Loss](err)

	t.mu.Lock()
	defer t.mu.Unlock()
	wasLost := t.loss.Load() != nil
	if isLost {
		if !wasLost && loss.Damage != catalog.Restored {
			t.log.Error().Err(loss).Msg("a topic that can't be recomputed is lost: don't restart this process")
		}
		t.loss.Store(loss)
		t.endIntact()
	} else if err == nil && wasLost {
		t.log.Info().Msg("the original topic is back")
		t.loss.Store(nil)
		t.intact, t.endIntact = context.WithCancel(context.Background())
	}
	return t.loss.Load()
}

// Loss returns the result of the last check.
func (t *Topic) Loss() *catalog.Loss { return t.loss.Load() }

// unlessLost calls request, but returns the loss instead if the topic is lost before or during the call.
func (t *Topic) unlessLost(ctx context.Context, request func(context.Context) error) error {
	if loss := t.Loss(); loss != nil {
		return loss
	}
	t.mu.Lock()
	intact := t.intact
	t.mu.Unlock()
	limited, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(intact, cancel)()
	err := request(limited)
	if err == nil {
		return nil
	}
	if loss := t.Check(ctx); loss != nil {
		return loss
	}
	return t.explain(err)
}
