package scope

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/lifecycle/deploy"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
)

// Enter returns a context in which all clients stay within an app's scope. The app's ID and the named topics must come from
// the operator, and never from stored data.
func Enter(ctx context.Context, c *client.Client, app string, named ...string) (context.Context, error) {
	s, err := Load(ctx, c, []string{app}, named)
	return client.WithScope(ctx, s.Check), err
}

// Load returns the common scope of some apps, as the cluster's ACLs and topics define it now. See [Enter].
func Load(ctx context.Context, c *client.Client, apps, named []string) (*Scope, error) {
	ctx = client.WithScope(ctx, nil)
	s := &Scope{apps: apps, named: named, taken: map[string]bool{}, hasPlan: map[string]bool{}}
	err := s.loadACLs(ctx, c)
	if err == nil {
		err = s.loadNeighbours(ctx, c)
	}
	if err != nil {
		return &Scope{}, fmt.Errorf("find out what the app may use: %w", err)
	}
	return s, nil
}

// loadACLs finds out what the apps' users may do. A caller that may not list the ACLs is normally one of those users, so the
// brokers enforce the limit. If it may read every topic, it is not, and the users' permissions are unknown.
func (s *Scope) loadACLs(ctx context.Context, c *client.Client) error {
	isPrivileged, err := c.ReadsEverything(ctx)
	if err != nil {
		return err
	}
	if !c.ClusterHidden(ctx) { // a denied request would leave an entry in the audit log
		acls, err := c.ACLs(ctx, metadata.AnyACL)
		if errors.Is(err, kerr.SecurityDisabled) {
			return nil
		}
		if !errors.Is(err, client.ErrNotAuthorized) {
			s.allowsEveryone = isPrivileged && allowsEveryone(ctx, c)
			s.limitTo(append([]metadata.ACL{}, acls...))
			return err
		}
	}
	if isPrivileged {
		s.limitTo(nil)
	}
	return nil
}

// allowsEveryone reports whether a broker reveals that allow.everyone.if.no.acl.found is set. After an error, it returns false,
// so the operator has to name such topics.
func allowsEveryone(ctx context.Context, c *client.Client) bool {
	brokers, err := c.Brokers(ctx)
	i := slices.IndexFunc(brokers, func(b client.BrokerInfo) bool { return !b.Fenced && !b.Absent })
	if err != nil || i < 0 {
		return false
	}
	settings, err := c.Configs(ctx, client.BrokerResource(brokers[i].ID))
	return err == nil && slices.ContainsFunc(settings, func(e client.ConfigEntry) bool {
		return e.Name == "allow.everyone.if.no.acl.found" && e.Value == "true"
	})
}

// loadNeighbours finds the topics of the apps whose prefixes overlap with ours. If a neighbour's plan is unreadable, and its
// prefix is the longer one, all topics with that prefix count as its own.
func (s *Scope) loadNeighbours(ctx context.Context, c *client.Client) error {
	topics, err := c.TopicNames(ctx)
	if err != nil {
		return err
	}
	for _, id := range plan.Apps(topics) {
		s.hasPlan[id] = true
	}
	for _, app := range s.apps {
		for _, id := range plan.Neighbours(app, topics) {
			if slices.ContainsFunc(s.apps, func(ours string) bool { return plan.IsAppOrRebuild(ours, id) }) {
				continue
			}
			other, err := plantopic.ReadOther(ctx, c, id)
			if err != nil {
				return err
			}
			created := other.CreatedTopics()
			for _, topic := range topics {
				_, isRebuilt := plan.RebuildOfChangelog(id, topic)
				isPresumed := plan.Owns(app, id) && (other.Unreadable != nil || isRebuilt)
				if plan.Owns(id, topic) && (isPresumed || slices.Contains(created, topic)) {
					s.taken[topic] = true
				}
			}
		}
	}
	return nil
}

// TopicsOf returns all topics that a program uses. An operator who runs the program, or passes its exported plan, has named them.
func TopicsOf(program *deploy.Manifest) []string {
	topics := program.CreatedTopics()
	for _, r := range program.Resources() {
		if r.Type == "topic" {
			topics = append(topics, r.Name)
		}
	}
	return topics
}
