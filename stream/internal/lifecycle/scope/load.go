package scope

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/stream/internal/manifest"
)

// Named is what the operator has named. None of it may come from stored data.
type Named struct {
	// Topics may be used in every way, except that they are never deleted.
	Topics []string
	// Program is the plan of the program that the operator runs or has exported, or nil. Its topics may be used as the program
	// uses them, and as Purpose says.
	Program *manifest.Manifest
	Purpose Purpose
}

// A Purpose lists what a command does to a program's topics, beyond what the program itself does.
type Purpose []kmsg.ACLOperation

// The purposes.
var (
	ReadOutputs = Purpose{kmsg.ACLOperationRead}
	GrowInputs  = Purpose{kmsg.ACLOperationAlter}
	Move        = Purpose{kmsg.ACLOperationCreate, kmsg.ACLOperationAlterConfigs, kmsg.ACLOperationRead, kmsg.ACLOperationWrite}
)

// programAllows reports whether the named program, or the command's purpose, needs an access to a topic.
func (n Named) programAllows(a client.Access) bool {
	isRequested := func(operation string) bool { return strings.EqualFold(operation, nameOf(a.Operation, "")) }
	isAlwaysAllowed := a.Operation == kmsg.ACLOperationDescribe || slices.Contains(n.Purpose, a.Operation)
	allows := func(r manifest.Resource) bool {
		return r.Type == "topic" && r.Name == a.Name && (isAlwaysAllowed || slices.ContainsFunc(r.Operations, isRequested))
	}
	return n.Program != nil && (slices.Contains(n.Program.CreatedTopics(), a.Name) || slices.ContainsFunc(n.Program.Resources(), allows))
}

type programKey struct{ app string }

// WithProgram passes [Named.Program] through a function of package admin that has no parameter for it. See [ProgramOf].
func WithProgram(ctx context.Context, program *manifest.Manifest) context.Context {
	return context.WithValue(ctx, programKey{program.App}, program)
}

// ProgramOf returns the program that [WithProgram] has put into ctx for an app, or nil.
func ProgramOf(ctx context.Context, app string) *manifest.Manifest {
	program, _ := ctx.Value(programKey{app}).(*manifest.Manifest)
	return program
}

// Enter returns a context in which all clients stay within an app's scope. The app's ID must come from the operator.
func Enter(ctx context.Context, c *client.Client, app string, named Named) (context.Context, error) {
	s, err := Load(ctx, c, app, named)
	return client.WithScope(ctx, s.Check), err
}

// Load returns an app's scope, as the cluster's ACLs and topics define it now. See [Enter].
func Load(ctx context.Context, c *client.Client, app string, named Named) (*Scope, error) {
	ctx = client.WithScope(ctx, nil)
	s := &Scope{app: app, named: named, taken: map[string]bool{}}
	err := s.loadACLs(ctx, c)
	if err == nil {
		err = s.loadNeighbours(ctx, c)
	}
	if err != nil {
		return &Scope{}, fmt.Errorf("find out what app %s may use: %w", app, err)
	}
	return s, nil
}

// loadACLs sets s.mode, and finds the app's users if the caller may list the ACLs.
func (s *Scope) loadACLs(ctx context.Context, c *client.Client) error {
	isPrivileged, err := c.ReadsEverything(ctx)
	if err != nil {
		return err
	}
	if !c.ClusterHidden(ctx) { // a denied request would leave an entry in the audit log
		acls, err := c.ACLs(ctx, metadata.AnyACL)
		if errors.Is(err, kerr.SecurityDisabled) {
			s.mode = asCaller
			return nil
		}
		if !errors.Is(err, client.ErrNotAuthorized) {
			s.allowsEveryone = isPrivileged && allowsEveryone(ctx, c)
			s.limitTo(acls)
			return err
		}
	}
	denied, err := c.Denied(ctx, kmsg.ACLOperationWrite, plan.ManifestTopicName(s.app))
	if len(denied) == 0 && !isPrivileged {
		s.mode = asCaller
	}
	return err
}

// allowsEveryone reports whether a broker reveals that allow.everyone.if.no.acl.found is set. After an error, it returns false,
// so the operator has to name such topics.
func allowsEveryone(ctx context.Context, c *client.Client) bool {
	brokers, err := c.Brokers(ctx)
	i := slices.IndexFunc(brokers, func(b client.BrokerInfo) bool { return !b.Fenced && !b.Absent })
	if err != nil || i < 0 || c.ClusterDenies(ctx, kmsg.ACLOperationDescribeConfigs) {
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
	for _, id := range plan.Neighbours(s.app, topics) {
		other, err := plantopic.ReadOther(ctx, c, id)
		if err != nil {
			return err
		}
		created := other.CreatedTopics()
		for _, topic := range topics {
			_, isRebuilt := plan.RebuildOfChangelog(id, topic)
			isPresumed := plan.Owns(s.app, id) && (other.Unreadable != nil || isRebuilt)
			if plan.Owns(id, topic) && (isPresumed || slices.Contains(created, topic)) {
				s.taken[topic] = true
			}
		}
	}
	return nil
}
