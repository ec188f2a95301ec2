// Package scope keeps an app's stored data from steering a command to other teams' data.
//
// Suppose that the user of app "shop" may not touch topic "payroll". That user can write the app's plan topic, so it can list
// "payroll" there as a global table, or as an obsolete changelog. An administrator's `leat app save shop` would then copy the
// topic into shop's savepoint, and `leat app prune shop` would delete it. Checkpoints, dead letters and savepoints name topics too.
//
// So stored data acts only with the rights of those who could have written it. A command calls [Enter], and the Kafka client
// then refuses whatever isn't one of these:
//
//  1. The app's own topics, groups and transactional IDs. They are named as Leat names them, and no neighbour such as the
//     app "shop-eu" uses them. If the app has users, the ACLs must also let them write or delete such a topic. Nothing else is
//     ever deleted, even on a cluster without ACLs.
//  2. What the operator has [Named], in arguments or by running the app's program.
//  3. What the app's users may do themselves. These are the principals whose ACL for its plan topic names the app, and all of
//     them need the permission, because any of them may be the author.
//
// A scope belongs to one app. A command for several apps checks each app's claims against that app's scope.
//
// A command also passes everything that it will touch to [client.CheckScope] before its commit and in its dry run, so that a
// refusal changes nothing. The reasons for the rules are in docs/contributing/decisions/scope.md.
package scope

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/manifest"
)

// mode says how a scope finds out what the app's users may do.
type mode int

const (
	// unknownUsers means that the caller isn't one of the users, and may not list the ACLs. It gets no access on their behalf.
	unknownUsers mode = iota
	// asCaller leaves the limit to the brokers, because the caller is one of the users, or the cluster has no authorizer.
	asCaller
	// byACLs means that the scope has the cluster's ACLs.
	byACLs
)

// Scope is what a command may touch on behalf of one app.
type Scope struct {
	app   string
	named Named
	// taken has the topics of other apps whose IDs overlap with ours.
	taken map[string]bool
	mode  mode

	// The remaining fields are only set in the mode byACLs. acls is an index of listed.
	listed []metadata.ACL
	acls   *metadata.ACLs
	// users has the app's principals and their hosts.
	users []metadata.Access
	// allowsEveryone is set if the cluster lets everybody use the resources that have no ACL.
	allowsEveryone bool
}

// Name replaces [Named.Topics].
func (s *Scope) Name(topics []string) { s.named.Topics = topics }

// IsLimited reports whether the caller may have permissions that the app's users lack.
func (s *Scope) IsLimited() bool { return s.mode != asCaller }

// KnowsUsers reports whether the scope includes what the app's users may access. It doesn't if no ACL grants the app's plan topic,
// as when the app runs as a super user, or if the caller isn't a user and may not list the ACLs.
func (s *Scope) KnowsUsers() bool { return s.mode == asCaller || len(s.users) > 0 }

// SomeUserMayRead reports whether the ACLs let at least one of the app's users read a topic.
func (s *Scope) SomeUserMayRead(topic string) bool {
	return len(s.lacking(client.OnTopics(kmsg.ACLOperationRead, topic)[0])) < len(s.users)
}

// HasOnlyOwnWriters reports whether everybody who may write to a topic may also write the app's plan. Such a writer gains
// nothing by forging a record in the app's name.
func (s *Scope) HasOnlyOwnWriters(topic string) bool {
	isStranger := func(writer metadata.Access) bool { return !s.acls.Allow(&writer, plan.ManifestTopicName(s.app)) }
	return s.mode == asCaller || (s.mode == byACLs && !slices.ContainsFunc(s.writersOf(topic), isStranger))
}

// Check is a [client.Scope]. Its error lists all resources that are out of scope. If naming them would help, it wraps
// [client.ErrOutOfScope], so that a caller can leave out what the app's user wouldn't see either.
func (s *Scope) Check(accesses ...client.Access) error {
	var foreign, unnamed, reasons []string
	for _, a := range accesses {
		switch _, isCopy := plan.RebuildOfChangelog(s.app, a.Name); {
		case s.allows(a, s.isNamed(a)):
		case isCopy && s.isOwn(a) && plan.ValidName(a.Name): // 0.2 didn't always grant these, and naming one wouldn't let the app read it
			return fmt.Errorf("%w: the app needs a copy of its state, but %s: %s", client.ErrOutOfScope, s.reason(a), manifest.GrantAdvice)
		case s.allows(a, true) && plan.ValidName(a.Name):
			unnamed = append(unnamed, a.Name)
			reasons = append(reasons, s.reason(a))
		default:
			foreign = append(foreign, strconv.Quote(a.Name))
		}
	}
	if len(foreign) > 0 {
		return fmt.Errorf("the stored plan or the savepoint lists %s, which Leat has not created for app %s alone: find out who has edited it, "+
			"and see docs/guides/savepoints.md", sortedList(foreign, ", "), s.app)
	}
	if len(unnamed) == 0 {
		return nil
	}
	why := "the app's users could have edited the data that asks for this"
	if s.mode == unknownUsers {
		why = "you need permission to describe the cluster to find out what the app's users may do"
	}
	return fmt.Errorf("%w: %s, and %s: if app %s should use these topics, add --allow-topic %s (Config.AllowTopics)",
		client.ErrOutOfScope, sortedList(reasons, "; "), why, s.app, sortedList(unnamed, ","))
}

// reason says who lacks the permission for an access to a topic.
func (s *Scope) reason(a client.Access) string {
	who := cmp.Or(sortedList(s.lacking(a), " or "), "a user of the app")
	return fmt.Sprintf("no ACL shows that %s may %s %s", who, nameOf(a.Operation, "-"), a.Name)
}

// nameOf returns the words of an operation's name in lower case.
func nameOf(operation kmsg.ACLOperation, separator string) string {
	return strings.ToLower(strings.ReplaceAll(operation.String(), "_", separator))
}

func sortedList(names []string, separator string) string {
	slices.Sort(names)
	return strings.Join(slices.Compact(names), separator)
}

// isNamed reports whether the operator has asked for an access. If no ACL lets anybody edit the app's plan, as when it runs as
// a super user, its program's topics may be used in every way.
func (s *Scope) isNamed(a client.Access) bool {
	if s.mode == byACLs && len(s.users) == 0 {
		a.Operation = kmsg.ACLOperationDescribe
	}
	return slices.Contains(s.named.Topics, a.Name) || s.named.programAllows(a)
}

// allows reports whether an access is in scope, depending on whether the operator has asked for it.
func (s *Scope) allows(a client.Access, isNamed bool) bool {
	isNamed = isNamed && a.Resource == kmsg.ACLResourceTypeTopic
	if s.isOwn(a) && (isNamed || !s.isNeverGranted(a)) {
		return true
	}
	return a.Operation != kmsg.ACLOperationDelete && (isNamed || s.usersMay(a))
}

// isOwn reports whether a resource has a name that Leat gives to those of an app or of its rebuilds, and no neighbour uses it.
func (s *Scope) isOwn(a client.Access) bool {
	id := a.Name
	switch a.Resource {
	case kmsg.ACLResourceTypeTopic:
		// No command deletes a source's records or position. They may be a neighbour's, whose plan stops listing them at a reset.
		_, isFeed := plan.FeedName(s.app, strings.TrimSuffix(a.Name, plan.PositionSuffix))
		deletesFeed := isFeed && a.Operation == kmsg.ACLOperationDelete
		return plan.IsCreatedName(s.app, a.Name) && !s.taken[a.Name] && !deletesFeed
	case kmsg.ACLResourceTypeTransactionalId:
		id, _, _ = strings.Cut(a.Name, plan.TransactionalID("", ""))
	}
	return plan.IsAppOrRebuild(s.app, id)
}

// isNeverGranted reports whether the app's users may neither write nor delete a topic, which then isn't the app's, whatever its name.
//
// Version 0.2 granted each topic by itself. If shop's users have such grants, but none for "shop-payments-changelog", that topic
// may belong to another team's Kafka Streams app.
func (s *Scope) isNeverGranted(a client.Access) bool {
	if a.Resource != kmsg.ACLResourceTypeTopic || len(s.users) == 0 {
		return false
	}
	write := client.Access{Operation: kmsg.ACLOperationWrite, Resource: a.Resource, Name: a.Name}
	remove := client.Access{Operation: kmsg.ACLOperationDelete, Resource: a.Resource, Name: a.Name}
	return !s.usersMay(write) && !s.usersMay(remove)
}

// usersMay reports whether the app has users, and all of them are allowed an access.
func (s *Scope) usersMay(a client.Access) bool { return s.KnowsUsers() && len(s.lacking(a)) == 0 }

// lacking returns the principal of each of s.users that isn't allowed an access.
func (s *Scope) lacking(a client.Access) (principals []string) {
	for _, user := range s.users {
		user.Operation = a.Operation
		user.Resource = a.Resource
		if !s.acls.Allow(&user, a.Name) {
			principals = append(principals, user.Principal)
		}
	}
	return principals
}

// limitTo limits the scope to what some ACLs allow the app's users.
//
// A principal that may write the plan only through a wildcard or a shorter prefix is infrastructure, such as a mirroring tool.
// The tenant has to trust it anyway, so it counts as a user only if no ACL names the app.
func (s *Scope) limitTo(acls []metadata.ACL) {
	s.mode = byACLs
	s.listed = acls
	s.acls = metadata.NewACLs(acls)
	app := plan.ServingApp(s.app)
	planTopic := plan.ManifestTopicName(app)
	specific := metadata.NewACLs(slices.DeleteFunc(slices.Clone(acls), func(acl metadata.ACL) bool { return !plan.Owns(app, acl.Name) }))
	s.users = slices.DeleteFunc(s.writersOf(planTopic), func(writer metadata.Access) bool {
		writer.Default = false
		return !specific.Allow(&writer, planTopic)
	})
	if len(s.users) == 0 {
		s.users = s.writersOf(planTopic)
	}
}

// writersOf returns the principals that may write a topic, once for each host that their ACLs mention.
func (s *Scope) writersOf(topic string) (writers []metadata.Access) {
	anybody := metadata.ACL{Principal: metadata.EveryUser}
	for _, acl := range append(slices.Clip(s.listed), anybody) {
		user := metadata.Access{
			Principal: acl.Principal, Host: acl.SomeHost(), Operation: kmsg.ACLOperationWrite, Resource: kmsg.ACLResourceTypeTopic,
			Default: s.allowsEveryone,
		}
		if !slices.Contains(writers, user) && s.acls.Allow(&user, topic) {
			writers = append(writers, user)
		}
	}
	return writers
}
