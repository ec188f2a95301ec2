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
//     app "shop-eu" uses them. Nothing else is ever deleted, even on a cluster without ACLs.
//  2. The topics that the operator has named, in arguments or by running the app's program.
//  3. What the app's users may do themselves. These are the principals that may write its plan topic, and all of them need the
//     permission, because any of them may be the author.
//
// A command also passes everything that it will touch to [client.CheckScope] before its commit and in its dry run, so that a
// refusal changes nothing. The reasons for the rules are in docs/contributing/decisions/scope.md.
package scope

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/plan"
)

// Scope is what a command may touch on behalf of some apps.
type Scope struct {
	apps []string
	// named lists the topics that the operator has named.
	named []string
	// taken has the topics of other apps whose IDs overlap with ours.
	taken map[string]bool
	// hasPlan has the IDs for which there is a plan topic.
	hasPlan map[string]bool
	// acls is nil if the apps' users may do whatever the caller may. Otherwise users has each app's principals and hosts.
	acls  *metadata.ACLs
	users map[string][]metadata.Access
	// allowsEveryone is set if the cluster lets everybody use the resources that have no ACL.
	allowsEveryone bool
	// listed has the contents of acls. It is nil if the caller may not list them.
	listed []metadata.ACL
}

// IsLimited reports whether the caller may have permissions that the apps' users lack.
func (s *Scope) IsLimited() bool { return s.acls != nil }

// KnowsUsers reports whether the scope includes what an app's users may access. It doesn't if no ACL grants the app's plan topic,
// as when the app runs as a super user, or if a privileged caller may not list the ACLs.
func (s *Scope) KnowsUsers(app string) bool { return !s.IsLimited() || len(s.users[app]) > 0 }

// HasOnlyOwnWriters reports whether everybody who may write to a topic is a user of all of the apps. Such a writer gains
// nothing by forging a record in an app's name.
func (s *Scope) HasOnlyOwnWriters(topic string) bool {
	if !s.IsLimited() {
		return true
	}
	for _, writer := range s.writersOf(s.listed, topic) {
		if slices.ContainsFunc(s.apps, func(app string) bool { return !s.acls.Allow(&writer, plan.ManifestTopicName(app)) }) {
			return false
		}
	}
	return s.listed != nil
}

// IsOutsideACLs reports whether no ACL lets anybody write to a topic, or to the app's plan topic although that exists. Then no
// tenant has a part in either of them. That is the case if the app runs as a super user.
func (s *Scope) IsOutsideACLs(app, topic string) bool {
	return s.hasPlan[app] && len(s.users[app]) == 0 && s.HasOnlyOwnWriters(topic)
}

// Check is a [client.Scope]. Its error lists all resources that are out of scope. If naming them would help, it wraps
// [client.ErrNotAuthorized], so that a caller can leave out what the app's user wouldn't see either.
func (s *Scope) Check(accesses ...client.Access) error {
	var foreign, unnamed []string
	for _, a := range accesses {
		switch {
		case s.allows(a, slices.Contains(s.named, a.Name)):
		case s.allows(a, true) && plan.ValidName(a.Name):
			unnamed = append(unnamed, a.Name)
		default:
			foreign = append(foreign, strconv.Quote(a.Name))
		}
	}
	apps := strings.Join(s.apps, ", ")
	if len(foreign) > 0 {
		return fmt.Errorf("the stored plan or the savepoint lists %s, which Leat has not created for app %s alone: find out who has edited it, "+
			"and see docs/guides/savepoints.md", sortedList(foreign, ", "), apps)
	}
	if len(unnamed) > 0 {
		return fmt.Errorf("%w: no ACL shows that every user of app %s may use these topics in this way, and its users could have edited "+
			"the data that lists them: if the app should use them, run the command again with --allow-topic %s (Config.AllowTopics)",
			client.ErrNotAuthorized, apps, sortedList(unnamed, ","))
	}
	return nil
}

func sortedList(names []string, separator string) string {
	slices.Sort(names)
	return strings.Join(slices.Compact(names), separator)
}

// allows reports whether an access is in scope, depending on whether the operator has named a topic with its name.
func (s *Scope) allows(a client.Access, isNamed bool) bool {
	isNamed = isNamed && a.Resource == kmsg.ACLResourceTypeTopic
	return slices.ContainsFunc(s.apps, func(app string) bool {
		if s.isOwn(app, a) && (isNamed || !s.isWithheld(app, a)) {
			return true
		}
		return a.Operation != kmsg.ACLOperationDelete && (isNamed || s.usersMay(app, a))
	})
}

// isOwn reports whether a resource has a name that Leat gives to those of an app or of its rebuilds, and no neighbour uses it.
func (s *Scope) isOwn(app string, a client.Access) bool {
	id := a.Name
	switch a.Resource {
	case kmsg.ACLResourceTypeTopic:
		_, isFeed := plan.FeedName(app, strings.TrimSuffix(a.Name, plan.PositionSuffix))
		deletesInput := isFeed && a.Operation == kmsg.ACLOperationDelete // no command does, and a neighbour's reset forgets its sources
		return plan.IsCreatedName(app, a.Name) && !s.taken[a.Name] && !deletesInput
	case kmsg.ACLResourceTypeTransactionalId:
		id, _, _ = strings.Cut(a.Name, plan.TransactionalID("", ""))
	}
	return plan.IsAppOrRebuild(app, id)
}

// isWithheld reports whether the ACLs contradict a topic's name. If shop's users have a grant for each of their topics, but none
// for "shop-payments-changelog", that topic may belong to another team's Kafka Streams app. A reset makes copies with a
// rebuild's name, for which version 0.2 didn't always grant anything.
func (s *Scope) isWithheld(app string, a client.Access) bool {
	_, isCopy := plan.RebuildOfChangelog(app, a.Name)
	if a.Resource != kmsg.ACLResourceTypeTopic || len(s.users[app]) == 0 || isCopy {
		return false
	}
	write := client.Access{Operation: kmsg.ACLOperationWrite, Resource: a.Resource, Name: a.Name}
	remove := client.Access{Operation: kmsg.ACLOperationDelete, Resource: a.Resource, Name: a.Name}
	return !s.usersMay(app, write) && !s.usersMay(app, remove)
}

// usersMay reports whether an app has users, and all of them are allowed an access.
func (s *Scope) usersMay(app string, a client.Access) bool {
	if !s.IsLimited() {
		return true
	}
	isDenied := func(user metadata.Access) bool {
		user.Operation = a.Operation
		user.Resource = a.Resource
		return !s.acls.Allow(&user, a.Name)
	}
	return len(s.users[app]) > 0 && !slices.ContainsFunc(s.users[app], isDenied)
}

// limitTo limits the scope to what some ACLs allow the apps' users.
func (s *Scope) limitTo(acls []metadata.ACL) {
	s.acls = metadata.NewACLs(acls)
	s.listed = acls
	s.users = map[string][]metadata.Access{}
	for _, app := range s.apps {
		s.users[app] = s.writersOf(acls, plan.ManifestTopicName(app))
	}
}

// writersOf returns the principals that may write a topic, once for each host that their ACLs mention.
func (s *Scope) writersOf(acls []metadata.ACL, topic string) (writers []metadata.Access) {
	anybody := metadata.ACL{Principal: metadata.EveryUser}
	for _, acl := range append(slices.Clip(acls), anybody) {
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
