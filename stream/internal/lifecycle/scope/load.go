package scope

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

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
		acls, err := c.ACLs(ctx, metadata.ACLFilter{
			ResourceType: kmsg.ACLResourceTypeAny, ResourcePatternType: kmsg.ACLResourcePatternTypeAny,
			Operation: kmsg.ACLOperationAny, PermissionType: kmsg.ACLPermissionTypeAny,
		})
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
	for _, name := range topics {
		other, isPlan := plan.AppOfPlan(name)
		s.hasPlan[other] = s.hasPlan[other] || isPlan
		owner, _ := plan.RebuildOwner(other)
		isLonger := slices.ContainsFunc(s.apps, func(app string) bool { return plan.Owns(app, other) })
		isShorter := slices.ContainsFunc(s.apps, func(app string) bool { return plan.Owns(other, app) })
		isOurs := slices.Contains(s.apps, other) || slices.Contains(s.apps, owner)
		isNeighbour := isPlan && !isOurs && (isLonger || isShorter)
		if !isNeighbour {
			continue
		}
		m, err := plantopic.ReadManifest(ctx, c, other)
		isUnreadable := errors.Is(err, client.ErrNotAuthorized) || errors.Is(err, deploy.ErrManifest)
		if err != nil && !isUnreadable {
			return err
		}
		used := createdTopics(other, m)
		for _, topic := range topics {
			_, isRebuilt := plan.RebuildOfChangelog(other, topic)
			isPresumed := isLonger && (isUnreadable || isRebuilt)
			if plan.Owns(other, topic) && (isPresumed || slices.Contains(used, topic)) {
				s.taken[topic] = true
			}
		}
	}
	return nil
}

// TopicsOf returns all topics that a program uses. An operator who runs the program, or passes its exported plan, has named them.
func TopicsOf(program *deploy.Manifest) []string {
	topics := createdTopics(program.App, program)
	for _, r := range program.Resources() {
		if r.Type == "topic" {
			topics = append(topics, r.Name)
		}
	}
	return topics
}

// createdTopics returns the topics that Leat creates for the operators in an app's manifest, which may be nil.
func createdTopics(app string, m *deploy.Manifest) []string {
	if m == nil {
		return nil
	}
	topics := slices.Concat(m.OwnTopics(), m.RedriveTopics())
	for _, store := range slices.Concat(m.Stores, m.RetiredStores) {
		topics = append(topics, store.Changelog) // also if it is permanent
	}
	for _, t := range m.Topics {
		if t.Feed != "" {
			topics = append(topics, t.Topic, plan.PositionTopic(app, t.Feed))
		}
	}
	return topics
}
