package cli

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/security/printable"
	"github.com/leatlog/leat/internal/tool/command"
	"github.com/leatlog/leat/stream/internal/lifecycle/deploy"
)

// overlaps collects the names that an app would share with others. It never reads a plan, because an app's user could claim any
// topic there.
type overlaps struct {
	*grant
	// inner lists the other apps whose IDs begin with the app's prefix.
	inner []string
	// reasons explains the overlaps, and flags holds the arguments that would accept them.
	reasons, flags []string
}

// checkOverlaps returns an error that lists the overlaps that the wanted ACLs would cause, unless the operator has accepted them
// all. An ACL that already exists causes none, so a later version of the app needs no second consent.
func (g *grant) checkOverlaps(ctx context.Context, s *command.Session, wanted []metadata.ACL) error {
	existing, aclsErr := s.ACLs(ctx, metadata.ACLFilter{
		ResourceType: kmsg.ACLResourceTypeAny, ResourcePatternType: kmsg.ACLResourcePatternTypeAny,
		Operation: kmsg.ACLOperationAny, PermissionType: kmsg.ACLPermissionTypeAllow,
	})
	if errors.Is(aclsErr, kerr.SecurityDisabled) { // the operator may be preparing to turn ACLs on
		aclsErr = nil
	}
	topics, topicsErr := s.TopicNames(ctx)
	groups, groupsErr := s.Groups(ctx)
	if err := errors.Join(aclsErr, topicsErr, groupsErr); err != nil {
		return fmt.Errorf("look for others with the app's prefix: %w", err)
	}
	added := slices.DeleteFunc(slices.Clone(wanted), func(a metadata.ACL) bool { return slices.Contains(existing, a) })
	o := &overlaps{grant: g}
	if slices.ContainsFunc(added, isPrefixed) {
		o.addTopics(topics)
		for _, group := range groups {
			if owner, _ := plan.RebuildOwner(group.Group); plan.Owns(g.program.App, group.Group) && owner != g.program.App {
				o.add(group.Group, "the app's user could use and delete group %q", group.Group)
			}
		}
	}
	for _, other := range existing {
		if other.Principal != g.principal && slices.ContainsFunc(added, func(a metadata.ACL) bool { return o.collides(a, other) }) {
			o.add(other.Name, "%s has permissions for the %s name %q", other.Principal, strings.ToLower(other.Pattern.String()), other.Name)
		}
	}
	if len(o.reasons) == 0 {
		return nil
	}
	slices.Sort(o.reasons)
	slices.Sort(o.flags)
	return fmt.Errorf("the names of app %q overlap with others:\n  %s\nchoose another app ID, or if that access is intended, add %s",
		g.program.App, strings.Join(slices.Compact(o.reasons), "\n  "), strings.Join(slices.Compact(o.flags), " "))
}

// add notes an overlap, unless the operator has accepted it. Everything that an inner app owns counts as one overlap.
func (o *overlaps) add(name, format string, args ...any) {
	name = strings.TrimRight(name, "-:")
	if i := slices.IndexFunc(o.inner, func(app string) bool { return plan.Owns(app, name) }); i >= 0 {
		name = o.inner[i]
	}
	if !slices.Contains(o.accepted, name) {
		o.reasons = append(o.reasons, printable.String(name+": "+fmt.Sprintf(format, args...)))
		o.flags = append(o.flags, "--accept-overlap="+printable.Arg(name))
	}
}

// addTopics notes the apps whose prefix begins with this app's or the other way round, and the other topics with the app's prefix.
func (o *overlaps) addTopics(topics []string) {
	app := o.program.App
	for _, other := range plan.Neighbours(app, topics) {
		if plan.Owns(app, other) {
			o.inner = append(o.inner, other)
		} else {
			o.add(other, "app %q also owns all names of this app", other)
		}
	}
	hasRun := slices.Contains(topics, plan.ManifestTopicName(app)) || slices.Contains(topics, plan.ProgressTopic(app))
	named := o.resources()
	for _, topic := range topics {
		isNamed := slices.ContainsFunc(named, func(r deploy.Resource) bool { return r.Name == topic })
		isCreated := hasRun && plan.IsCreatedName(app, topic)
		if plan.Owns(app, topic) && !isNamed && !isCreated {
			o.add(topic, "the app's user could read, change and delete topic %q", topic)
		}
	}
}

// collides reports whether another user's ACL shows that an added ACL reaches that user's data, or the other way round.
func (o *overlaps) collides(added, other metadata.ACL) bool {
	switch {
	case added.Resource != other.Resource:
		return false
	case isPrefixed(added) && !isPrefixed(other): // it is normal that others read the app's outputs and command its entities
		isWritten := func(r deploy.Resource) bool { return r.Name == other.Name && slices.Contains(r.Operations, "Write") }
		return strings.HasPrefix(other.Name, added.Name) && !slices.ContainsFunc(o.resources(), isWritten)
	case isPrefixed(added):
		return strings.HasPrefix(other.Name, added.Name) || strings.HasPrefix(added.Name, other.Name)
	case !isPrefixed(other) && slices.Contains(o.vaults, added.Name): // apps can share a vault, but then also each other's keys
		return other.Name == added.Name
	case added.Operation == kmsg.ACLOperationCreate: // the topics of entities and vaults are the app's, whatever their names
		return isPrefixed(other) && strings.HasPrefix(added.Name, other.Name) && !plan.Owns(o.program.App, added.Name)
	}
	isOwnGroup := added.Resource == kmsg.ACLResourceTypeGroup && added.Name == o.program.App
	return isOwnGroup && other.Name == added.Name && other.Operation != kmsg.ACLOperationDescribe
}

func isPrefixed(a metadata.ACL) bool { return a.Pattern == kmsg.ACLResourcePatternTypePrefixed }
