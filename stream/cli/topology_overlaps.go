package cli

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/entityinfo"
	"github.com/leatlog/leat/internal/security/printable"
	"github.com/leatlog/leat/internal/tool/command"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/stream/internal/manifest"
)

// overlaps collects the reasons why a grant needs the operator's consent. There are two rules:
//
//  1. The grant reaches something that isn't meant for the app: anything under its prefix that the operator hasn't named, or a
//     named topic that its owner keeps private. The operator accepts that by the topic's, group's or other app's name.
//  2. The grant gives the app control of a name for which another user has permissions. The operator accepts that by principal.
//
// Neither rule believes what a stored plan lists, because an app's user could claim any topic there.
type overlaps struct {
	*grant
	topics []string
	// apps lists the other apps that the grant may affect. If one ID begins with another, the shorter one comes first.
	apps []string
	// reasons has the explanations, by the argument of --accept-overlap.
	reasons map[string][]string
}

// checkOverlaps returns an error that lists the overlaps that the wanted ACLs would cause, unless the operator has accepted them
// all. A permission that one of the app's users already has causes none, so a later version or a second user doesn't repeat them.
func (g *grant) checkOverlaps(ctx context.Context, s *command.Session, wanted []metadata.ACL) error {
	allowing := metadata.AnyACL
	allowing.PermissionType = kmsg.ACLPermissionTypeAllow
	existing, aclsErr := s.ACLs(ctx, allowing)
	if errors.Is(aclsErr, kerr.SecurityDisabled) { // the operator may be preparing to turn ACLs on
		aclsErr = nil
	}
	o := &overlaps{grant: g, reasons: map[string][]string{}}
	users := usersOf(g.program.App, existing)
	added := notHeldBy(wanted, existing, g.principal)
	novel := notHeldBy(added, existing, users...)
	if err := errors.Join(aclsErr, o.addNames(ctx, s, novel)); err != nil {
		return fmt.Errorf("look for others with the app's prefix: %w", err)
	}
	for _, other := range existing {
		takesOver := func(a metadata.ACL) bool {
			return givesControl(a) && givesAccess(other) && (covers(a, other) || covers(other, a))
		}
		switch {
		case other.Principal == g.principal:
		case slices.Contains(users, other.Principal) && slices.ContainsFunc(added, takesOver):
			o.add(other.Principal, "%s", alreadyUser)
		case slices.ContainsFunc(novel, takesOver):
			o.add(other.Principal, "it has permissions for the %s name %q", strings.ToLower(other.Pattern.String()), other.Name)
		}
	}
	return o.refusal()
}

const alreadyUser = "it is already a user of this app, as is normal while you replace one user with another"

// add notes an overlap, unless the operator has accepted it.
func (o *overlaps) add(name, format string, args ...any) {
	if !slices.Contains(o.accepted, name) {
		o.reasons[name] = append(o.reasons[name], fmt.Sprintf(format, args...))
	}
}

// refusal returns the error that lists the overlaps, or nil if there are none.
func (o *overlaps) refusal() error {
	if len(o.reasons) == 0 {
		return nil
	}
	var lines, flags []string
	remedy := "if both users should have access"
	for _, name := range slices.Sorted(maps.Keys(o.reasons)) {
		for _, reason := range slices.Compact(slices.Sorted(slices.Values(o.reasons[name]))) {
			lines = append(lines, printable.String(name+": "+reason))
			if reason != alreadyUser {
				remedy = "choose another app ID or other topics, or if that access is intended"
			}
		}
		flags = append(flags, "--accept-overlap="+printable.Arg(name))
	}
	return fmt.Errorf("the names of app %q overlap with others:\n  %s\n%s, add %s",
		o.program.App, strings.Join(lines, "\n  "), remedy, strings.Join(flags, " "))
}

// addNames applies the first rule to some ACLs.
func (o *overlaps) addNames(ctx context.Context, s *command.Session, acls []metadata.ACL) (err error) {
	app := o.program.App
	var named []string
	for _, a := range acls {
		if a.Resource == kmsg.ACLResourceTypeTopic && !isPrefixed(a) {
			named = append(named, a.Name)
		}
	}
	o.topics, err = s.TopicNames(ctx)
	if err != nil {
		return err
	}
	neighbours := plan.Neighbours(app, o.topics)
	for _, id := range plan.Apps(o.topics) {
		isInternal := func(topic string) bool { return plan.IsCreatedName(id, topic) }
		if plan.IsAppOrRebuild(app, id) || !(slices.Contains(neighbours, id) || slices.ContainsFunc(named, isInternal)) {
			continue
		}
		other, err := plantopic.ReadOther(ctx, s.Client, id)
		if err != nil {
			return err
		}
		if other.Exists() {
			o.apps = append(o.apps, id)
		}
	}
	for _, topic := range slices.Compact(slices.Sorted(slices.Values(named))) {
		if what := o.privateContents(ctx, s, topic); what != "" {
			o.add(topic, "the app's user could use topic %q, which %s", topic, what)
		}
	}
	if !slices.ContainsFunc(acls, isPrefixed) {
		return nil
	}
	groups, err := s.Groups(ctx)
	for _, group := range groups {
		if plan.Owns(app, group.Group) && !plan.IsAppOrRebuild(app, group.Group) {
			o.add(o.nameUnderPrefix(group.Group), "the app's user could use and delete group %q", group.Group)
		}
	}
	o.addTopicsUnderPrefix()
	return err
}

// privateContents says why no other program normally uses a topic, or returns "" if the topic may be meant for the app.
func (o *overlaps) privateContents(ctx context.Context, s *command.Session, topic string) string {
	app := o.program.App
	creator := slices.IndexFunc(o.apps, func(id string) bool {
		isInnerAppsOwn := plan.Owns(id, app) && plan.IsCreatedName(app, topic)
		return plan.IsCreatedName(id, topic) && !isInnerAppsOwn
	})
	entity, part := entityinfo.Split(topic)
	isWritten := slices.ContainsFunc(o.resources(), func(r manifest.Resource) bool {
		return r.Name == topic && slices.Contains(r.Operations, "Write")
	})
	isForEntityAlone := slices.Contains(entityinfo.Memory, part) || (part == entityinfo.Events && isWritten)
	switch {
	case metadata.IsInternal(topic):
		return "is internal to the brokers"
	case creator >= 0:
		return fmt.Sprintf("is internal to app %q", o.apps[creator])
	case isForEntityAlone && !part.IsOfAny(o.program.Entities, topic) && hasCatalog(ctx, s, entity):
		return fmt.Sprintf("only the entity %q should use in this way", entity)
	case !slices.Contains(o.vaults, topic) && slices.Contains(o.topics, topic) && isVault(ctx, s, topic):
		return "holds the keys of a vault that you haven't passed with --vault"
	}
	return ""
}

// addTopicsUnderPrefix notes the topics that the app's prefix would cover by accident, and the apps whose prefix covers the app's.
func (o *overlaps) addTopicsUnderPrefix() {
	app := o.program.App
	for _, other := range o.apps {
		if plan.Owns(other, app) {
			o.add(other, "app %q also owns all names of this app", other)
		}
	}
	hasRun := slices.Contains(o.topics, plan.ManifestTopicName(app)) || slices.Contains(o.topics, plan.ProgressTopic(app))
	named := o.resources()
	for _, topic := range o.topics {
		isNamed := slices.ContainsFunc(named, func(r manifest.Resource) bool { return r.Name == topic })
		isCreated := hasRun && plan.IsCreatedName(app, topic)
		if plan.Owns(app, topic) && !isNamed && !isCreated {
			o.add(o.nameUnderPrefix(topic), "the app's user could read, change and delete topic %q", topic)
		}
	}
}

// nameUnderPrefix returns the name by which the operator accepts a topic or group under the app's prefix. Everything that belongs to
// an app such as "shop-eu" counts as one overlap.
func (o *overlaps) nameUnderPrefix(name string) string {
	if i := slices.IndexFunc(o.apps, func(id string) bool { return plan.Owns(o.program.App, id) && plan.Owns(id, name) }); i >= 0 {
		return o.apps[i]
	}
	return name
}

// usersOf returns the principals that may write an app's plan and have been granted its group by name.
func usersOf(app string, acls []metadata.ACL) (users []string) {
	writePlan := []metadata.ACL{{Resource: kmsg.ACLResourceTypeTopic, Name: plan.ManifestTopicName(app), Operation: kmsg.ACLOperationWrite}}
	for _, a := range acls {
		isGroup := a.Resource == kmsg.ACLResourceTypeGroup && a.Name == app
		if isGroup && len(notHeldBy(writePlan, acls, a.Principal)) == 0 {
			users = append(users, a.Principal)
		}
	}
	return users
}

// notHeldBy returns the wanted ACLs that allow more than the existing ACLs of some principals.
func notHeldBy(wanted, existing []metadata.ACL, principals ...string) []metadata.ACL {
	return slices.DeleteFunc(slices.Clone(wanted), func(a metadata.ACL) bool {
		return slices.ContainsFunc(existing, func(held metadata.ACL) bool {
			return slices.Contains(principals, held.Principal) && held.Operation == a.Operation && covers(held, a)
		})
	})
}

// covers reports whether a applies to all names that b applies to. It takes "*" for an ordinary name, because a permission for all
// topics doesn't show that any of them is the user's.
func covers(a, b metadata.ACL) bool {
	if isPrefixed(a) {
		return a.Resource == b.Resource && strings.HasPrefix(b.Name, a.Name)
	}
	return a.Resource == b.Resource && a.Name == b.Name && !isPrefixed(b)
}

// givesControl reports whether an ACL treats names as the app's, as for its prefix, its group, its entities and its vaults. To read
// an input or to write an output is not control.
func givesControl(a metadata.ACL) bool {
	controlling := []kmsg.ACLOperation{kmsg.ACLOperationCreate, kmsg.ACLOperationDelete, kmsg.ACLOperationAlter}
	return isPrefixed(a) || slices.Contains(controlling, a.Operation)
}

// givesAccess reports whether an ACL allows more than monitoring.
func givesAccess(a metadata.ACL) bool {
	return a.Operation != kmsg.ACLOperationDescribe && a.Operation != kmsg.ACLOperationDescribeConfigs
}

func isPrefixed(a metadata.ACL) bool { return a.Pattern == kmsg.ACLResourcePatternTypePrefixed }
