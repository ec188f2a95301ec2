package savepoint

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/entityinfo"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/stream/internal/entity/catalog"
	"github.com/leatlog/leat/stream/internal/entity/rescue"
	"github.com/leatlog/leat/stream/internal/lifecycle/offline"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/stream/internal/lifecycle/scope"
	"github.com/leatlog/leat/stream/internal/manifest"
)

// This file finds the topics that one app's stored data names, and checks them against that app's scope before the savepoint gets them.

// claim is a topic, and its role according to an app. The fields are the arguments of [save.add].
type claim struct {
	name  string
	kind  kind
	whole bool
}

// claims collects the claims of one app.
type claims struct {
	*save
	app    *app
	limits *scope.Scope
	all    []claim
	// feeds names the sources that write the app's inputs.
	feeds []string
}

func (c *claims) claim(name string, k kind, whole bool) {
	if c.found[name] != nil {
		c.all = append(c.all, claim{name, k, whole})
	}
}

// collect finds the app's claims. It adds nothing to the savepoint.
func (c *claims) collect(ctx context.Context) error {
	m := c.app.plan()
	c.collectStores()
	for _, t := range slices.Concat(m.Repartitions, m.RetiredRepartitions) {
		if t.Role == manifest.Sink {
			c.claim(t.Topic, sink, false)
		} else {
			c.claim(t.Topic, queue, false)
		}
	}
	sources := c.app.sources()
	for _, o := range c.app.Offsets {
		sources = append(sources, o.Topic)
	}
	for _, name := range slices.Compact(slices.Sorted(slices.Values(sources))) {
		c.claim(name, input, c.WholeTopics)
		c.claim(plan.RedriveTopic(c.app.ID, name), queue, false)
		// Like a permanent store, a source's position is never rewound. It is found by its name, because a reset forgets the sources.
		if feed, isFeed := plan.FeedName(c.app.ID, name); isFeed && c.found[plan.PositionTopic(c.app.ID, feed)] != nil {
			c.claim(plan.PositionTopic(c.app.ID, feed), permanent, true)
			c.feeds = append(c.feeds, feed)
			c.fed[name] = c.app.ID
			c.fed[plan.PositionTopic(c.app.ID, feed)] = c.app.ID
		}
	}
	for _, t := range m.Topics {
		if t.Role == manifest.Sink && !t.HoldsDeadLetters() {
			c.claim(t.Topic, other, c.WholeTopics)
		}
	}
	for name := range c.found {
		if c.app.hasLetters(name) {
			c.claim(name, letters, c.WholeTopics)
		}
	}
	for _, name := range m.Globals {
		c.claim(name, other, true)
	}
	if c.app.Manifest == nil {
		if err := c.collectAfterReset(ctx); err != nil {
			return err
		}
	}
	return c.collectVaults(ctx)
}

func (c *claims) collectStores() {
	m := c.app.plan()
	for i, store := range slices.Concat(m.Stores, m.RetiredStores) {
		switch isInUse := i < len(m.Stores); {
		case store.Changelog == "":
			c.warn("store %q has no changelog, so it is empty after a restore", store.Name)
		case !store.Permanent:
			c.claim(store.Changelog, changelog, true)
		case isInUse && c.found[store.Changelog] == nil:
			c.noteMissing(store.Changelog)
		case store.Kind == state.Events.String():
			c.claimEvents(store.Changelog)
		default:
			c.claim(store.Changelog, permanent, true)
		}
	}
}

func (c *claims) claimEvents(name string) {
	c.claim(name, permanent, true)
	c.claim(entityinfo.CatalogOf(name), permanent, true)
	c.events[name] = c.app.ID
}

func (c *claims) noteMissing(name string) {
	c.noteLoss(c.app.ID, fmt.Errorf("topic %q of app %s is lost, or you lack permission to see it: see docs/operations/lost-topics.md", name, c.app.ID))
}

// collectAfterReset finds the permanent topics of an app that has no manifest. The reset has kept a list of its Permanent stores,
// and its offsets in its entities' commands. An entity's catalog confirms which app runs it.
func (c *claims) collectAfterReset(ctx context.Context) error {
	if !c.WholeCluster {
		c.warn("app %q has not run since its reset, so the cluster does not know its outputs, dead letters, global tables "+
			"and Permanent stores of raw bytes: name the ones to include with --topic", c.app.ID)
	}
	if c.app.Lasting != nil {
		for _, store := range c.app.Lasting.Stores {
			if store.Permanent {
				c.claim(store.Changelog, permanent, true)
			}
		}
	}
	for _, o := range c.app.Offsets {
		entity, isCommands := entityinfo.Commands.Entity(o.Topic)
		if !isCommands || o.Partition > 0 || c.found[entityinfo.Catalog.Of(entity)] == nil {
			continue
		}
		entry, err := catalog.Read(ctx, c.Client, entity)
		if err != nil {
			return err
		}
		if entry.App == c.app.ID {
			c.claimEvents(entityinfo.Events.Of(entity))
			for _, part := range entityinfo.Memory {
				c.claim(part.Of(entity), permanent, true)
			}
		}
	}
	return nil
}

// collectVaults finds the vaults that the app has marked in its plan topic. A reset clears those marks, and only a running app writes
// them. So it also looks for the app's heartbeats in the other topics that one of its users may read.
func (c *claims) collectVaults(ctx context.Context) error {
	for key := range c.app.Notes {
		if name, isMark := strings.CutPrefix(key, rescue.MarkKey(c.app.ID, "")); isMark && c.found[name] == nil {
			c.noteMissing(name)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(c.found)) {
		if c.found[name].Internal {
			continue
		}
		reading := ctx
		if c.limits.SomeUserMayRead(name) { // if another user may not, the claim is refused instead of overlooked
			reading = client.WithScope(ctx, nil)
		}
		users, err := c.vaultUsers(reading, c.found[name])
		isAskedFor := c.WholeCluster || slices.Contains(c.Scope.Topics, name)
		switch _, isMarked := c.app.Notes[rescue.MarkKey(c.app.ID, name)]; {
		case isMarked && err == nil && len(users) == 0: // another topic has taken its place
			c.noteMissing(name)
		case isMarked, slices.Contains(users, c.app.ID):
			c.claim(name, other, true) // identifyVaults decides what it is
		case errors.Is(err, client.ErrNotAuthorized):
			if !c.limits.KnowsUsers() && !isAskedFor {
				c.warn("topic %s is left out, although it looks like a vault: if the app uses it, add --allow-topic %[1]s", name)
			}
		case err != nil && !errors.Is(err, client.ErrAccess):
			return err
		case slices.Contains(users, "") && !isAskedFor:
			c.warn("vault %s is left out, because it was opened without the id of this app: if the app needs it, add --topic %[1]s", name)
		}
	}
	return nil
}

// accept adds the claimed topics to the savepoint, unless one of them is out of the app's scope.
func (c *claims) accept(ctx context.Context) error {
	var accesses []client.Access
	for _, claimed := range c.all {
		use := kmsg.ACLOperationRead
		switch {
		case claimed.kind.isOwn(): // a restore will replace it
			accesses = append(accesses, client.OnTopics(kmsg.ACLOperationDelete, claimed.name)...)
		case claimed.kind == permanent:
			accesses = append(accesses, client.OnTopics(kmsg.ACLOperationWrite, claimed.name)...)
		case claimed.kind == other && (!claimed.whole || c.WholeCluster): // the claim only causes its settings to be saved
			use = kmsg.ACLOperationDescribe
		}
		accesses = append(accesses, client.OnTopics(use, claimed.name)...)
	}
	if err := c.limits.Check(accesses...); err != nil {
		return err
	}
	for _, claimed := range c.all {
		c.add(claimed.name, claimed.kind, c.app.ID, claimed.whole)
	}
	for _, feed := range c.feeds {
		if running, err := plantopic.IsRunning(ctx, c.Client, c.app.ID); err != nil || running {
			return err
		}
		// A user who may only read has to wait until an open transaction times out. See isOutdatedBy.
		if err := offline.AbortFeed(ctx, c.Client, c.app.ID, feed); err != nil && !errors.Is(err, kerr.TransactionalIDAuthorizationFailed) {
			return err
		}
	}
	return nil
}

// checkEvents returns an error if an entity's events topic has been replaced or truncated, unless the operator has accepted losses.
func (s *save) checkEvents(ctx context.Context) error {
	for name, app := range s.events {
		err := catalog.CheckEvents(ctx, s.Client, entityinfo.EntityOf(name), app)
		if isLost := errors.Is(err, catalog.ErrLost); isLost && !s.AcceptLostRecords {
			return appError{app, fmt.Errorf("%w; to save the app without those events, add --accept-lost-records", err)}
		} else if err != nil && !isLost {
			return appError{app, err}
		}
	}
	return nil
}
