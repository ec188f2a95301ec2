// Package declared finds out what the apps in a cluster declare about topics: who owns them, and which formats their records have.
// The web console and the leat command use it to present topics to people.
//
// An app's users can edit its plan, so a plan's word about another topic counts only if it is credible. See [scope.IsCredible].
package declared

import (
	"cmp"
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/entityinfo"
	"github.com/leatlog/leat/internal/tool/decode"
	"github.com/leatlog/leat/internal/tool/inspect"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/stream/internal/lifecycle/scope"
	"github.com/leatlog/leat/stream/internal/manifest"
)

// Plans holds the stored plans of a cluster's apps.
type Plans []*manifest.Manifest

// Read reads the plans among some topics. It leaves out those that this user or this release can't read. After any other error,
// it still returns the remaining plans.
func Read(ctx context.Context, c *client.Client, topics []string) (plans Plans, err error) {
	for _, id := range plan.Apps(topics) {
		m, readErr := plantopic.ReadVisibleManifest(ctx, c, id)
		if m != nil {
			plans = append(plans, m)
		}
		err = cmp.Or(err, readErr)
	}
	return plans, err
}

// entityTopics lists the parts of an entity that are topics.
var entityTopics = append([]entityinfo.Part{entityinfo.Commands, entityinfo.Replies, entityinfo.Events, entityinfo.Catalog}, entityinfo.Memory...)

// Owners maps the topics that Leat creates for apps and entities to their owners. Inputs and outputs have no owner, and neither
// has a topic that is only named like an app's. After an error, Owners still returns what it has found.
func (p Plans) Owners(ctx context.Context, c *client.Client) (owners map[string]inspect.Owner, err error) {
	owners = map[string]inspect.Owner{}
	for _, m := range p {
		for _, topic := range m.CreatedTopics() {
			if plan.IsCreatedName(m.App, topic) { // a manifest could claim any topic
				owners[topic] = inspect.Owner{App: m.App}
			}
		}
		for _, e := range m.Entities {
			isCredible, checkErr := scope.IsCredible(ctx, c, m.App, client.OnTopics(kmsg.ACLOperationWrite, entityinfo.Events.Of(e.Name))...)
			err = cmp.Or(err, checkErr)
			if !isCredible {
				continue
			}
			for _, part := range entityTopics {
				owners[part.Of(e.Name)] = inspect.Owner{App: m.App, Entity: e.Name}
			}
		}
	}
	return owners, err
}

// Formats returns the formats of a topic's records, or zero if no credible plan declares them. An app that writes the topic takes
// precedence, because a reader may treat the records as plain bytes.
func (p Plans) Formats(ctx context.Context, c *client.Client, topic string) (decode.Formats, error) {
	for _, operation := range []kmsg.ACLOperation{kmsg.ACLOperationWrite, kmsg.ACLOperationRead} {
		for _, m := range p {
			formats := FormatsIn(m, topic)
			if formats == (decode.Formats{}) || operationOn(m, topic) != operation {
				continue
			}
			if isCredible, err := scope.IsCredible(ctx, c, m.App, client.OnTopics(operation, topic)...); err != nil {
				return decode.Formats{}, err
			} else if isCredible {
				return formats, nil
			}
		}
	}
	return decode.Formats{}, nil
}
