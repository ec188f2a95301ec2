package cli

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/tool/command"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/stream/internal/lifecycle/scope"
	"github.com/leatlog/leat/stream/internal/lifecycle/upstream"
	"github.com/leatlog/leat/stream/internal/manifest"
	"github.com/leatlog/leat/stream/internal/process/member"
)

// The uses of an upstream app's names.
var (
	upstreamPlans  = &manifest.Use{Purpose: "find out what feeds the upstream apps' outputs", Type: "topic", Operations: []string{"Read"}}
	upstreamGroups = &manifest.Use{Purpose: "see how far the upstream apps have read", Type: "group", Operations: []string{"Describe"}}
	upstreamTopics = &manifest.Use{Purpose: "see whether the upstream apps have unread records", Type: "topic", Operations: []string{"Describe"}}
)

// upstreamPermissions returns the permissions that the app needs to wait for the apps in --upstream, and adds a note for each upstream
// app that the operator hasn't named.
func (g *grant) upstreamPermissions(ctx context.Context, s *command.Session) ([]permission, error) {
	g.noteUnnamedUpstream(ctx, s)
	if len(g.upstream) == 0 {
		return nil, nil
	}
	var plans, prefixes, inputs []string
	for _, app := range g.upstream {
		ofApp, err := credibleInputs(ctx, s.Client, app)
		if err != nil {
			return nil, fmt.Errorf("--upstream %q: %w", app, err)
		}
		plans = append(plans, plan.ManifestTopicName(app))
		prefixes = append(prefixes, plan.OwnName(app))
		inputs = append(inputs, ofApp...)
	}
	all := []permission{{upstreamPlans, "literal", plans}, {upstreamGroups, "literal", g.upstream}, {upstreamTopics, "prefixed", prefixes}}
	if len(inputs) > 0 {
		all = append(all, permission{upstreamTopics, "literal", slices.Compact(slices.Sorted(slices.Values(inputs)))})
	}
	return all, nil
}

// credibleInputs returns the inputs in an app's stored plan. That app's users could list any topic there, so it omits those that they may
// not read.
func credibleInputs(ctx context.Context, c *client.Client, app string) ([]string, error) {
	if err := member.CheckAppID(app); err != nil {
		return nil, err
	}
	m, err := plantopic.ReadManifest(ctx, c, app)
	if err != nil {
		return nil, err
	}
	if m == nil {
		return nil, fmt.Errorf("%w, or it hasn't run yet: check the ID with `leat app list`, or start that app first", plantopic.ErrNoApp)
	}
	users, err := scope.Load(ctx, c, app, scope.Named{})
	if err != nil {
		return nil, err
	}
	return slices.DeleteFunc(m.InputTopics(), func(topic string) bool {
		return users.KnowsUsers() && users.Check(client.OnTopics(kmsg.ACLOperationRead, topic)...) != nil
	}), nil
}

func (g *grant) noteUnnamedUpstream(ctx context.Context, s *command.Session) {
	found, err := upstream.NewDirectory(s.Client, &g.program.Description, g.program.InputTopics()).Find(ctx)
	if err != nil {
		g.notes = append(g.notes, "the cluster wasn't checked for upstream apps: "+err.Error())
	}
	if len(found.Unread) > 0 {
		g.notes = append(g.notes, "these apps may feed this app, but their plans couldn't be read: "+strings.Join(found.Unread, ", "))
	}
	for _, app := range found.Apps {
		if !slices.Contains(g.upstream, app.ID) {
			topics := strings.Join(slices.Sorted(maps.Keys(app.Stages)), ", ")
			g.notes = append(g.notes, fmt.Sprintf("app %q feeds this app through topic %s: to let this app wait for it, add --upstream %[1]s", app.ID, topics))
		}
	}
}
