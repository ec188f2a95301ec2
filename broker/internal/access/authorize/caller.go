package authorize

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/broker/internal/access/audit"
	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/kafka/wire"
)

// Short names for operations and for types of resources.
const (
	Read            = kmsg.ACLOperationRead
	Write           = kmsg.ACLOperationWrite
	Create          = kmsg.ACLOperationCreate
	Delete          = kmsg.ACLOperationDelete
	Alter           = kmsg.ACLOperationAlter
	Describe        = kmsg.ACLOperationDescribe
	ClusterAction   = kmsg.ACLOperationClusterAction
	DescribeConfigs = kmsg.ACLOperationDescribeConfigs
	AlterConfigs    = kmsg.ACLOperationAlterConfigs
	IdempotentWrite = kmsg.ACLOperationIdempotentWrite

	OnTopic       = kmsg.ACLResourceTypeTopic
	OnGroup       = kmsg.ACLResourceTypeGroup
	OnCluster     = kmsg.ACLResourceTypeCluster
	OnTransaction = kmsg.ACLResourceTypeTransactionalId

	TheCluster = metadata.ClusterResource
)

// resources maps each resource type to the error returned on denial, and to a bit set of the operations that apply to
// the type (KIP-430).
var resources = [...]struct {
	denial     *kerr.Error
	operations int32
}{
	OnTopic: {kerr.TopicAuthorizationFailed,
		1<<Read | 1<<Write | 1<<Create | 1<<Delete | 1<<Alter | 1<<Describe | 1<<DescribeConfigs | 1<<AlterConfigs},
	OnGroup: {kerr.GroupAuthorizationFailed, 1<<Read | 1<<Delete | 1<<Describe | 1<<DescribeConfigs | 1<<AlterConfigs},
	OnCluster: {kerr.ClusterAuthorizationFailed,
		1<<Create | 1<<Alter | 1<<Describe | 1<<ClusterAction | 1<<DescribeConfigs | 1<<AlterConfigs | 1<<IdempotentWrite},
	OnTransaction: {kerr.TransactionalIDAuthorizationFailed, 1<<Write | 1<<Describe},
}

// Caller checks the permissions of a request's sender. It only allocates when access is denied.
type Caller struct {
	authorizer *Authorizer
	request    *wire.Request
	acls       *metadata.ACLs // nil if the caller may do everything
}

// Caller returns a Caller that checks the request's sender against the current ACLs.
func (a *Authorizer) Caller(request *wire.Request) Caller {
	c := Caller{authorizer: a, request: request}
	if a.Enable && !slices.Contains(a.SuperUsers, request.Conn.Principal) {
		c.acls = a.Image().ACLs()
	}
	return c
}

// Request returns the request that the caller has sent.
func (c Caller) Request() *wire.Request { return c.request }

// Unrestricted reports whether the caller may do everything.
func (c Caller) Unrestricted() bool { return c.acls == nil }

func (c Caller) access(operation kmsg.ACLOperation, resource kmsg.ACLResourceType) metadata.Access {
	return metadata.Access{Principal: c.request.Conn.Principal, Host: c.request.Conn.IP(), Operation: operation, Resource: resource,
		Default: c.authorizer.AllowEveryone}
}

// required returns the permission that an operation needs. The metadata log is a special case: it contains every
// name, ACL and credential, so a wildcard topic ACL must not grant access to it.
func required(operation kmsg.ACLOperation, resource kmsg.ACLResourceType, name string) (kmsg.ACLOperation, kmsg.ACLResourceType, string) {
	if resource == OnTopic && name == metadata.ClusterTopic {
		return ClusterAction, OnCluster, TheCluster
	}
	return operation, resource, name
}

// May reports whether an operation is allowed, without auditing a denial. Use it to filter responses, or when another
// permission could still allow the request.
func (c Caller) May(operation kmsg.ACLOperation, resource kmsg.ACLResourceType, name string) bool {
	if c.acls == nil {
		return true
	}
	operation, resource, name = required(operation, resource, name)
	access := c.access(operation, resource)
	return c.acls.Allow(&access, name)
}

// Needs returns nil if an operation is allowed. Otherwise it audits the denial and returns its error.
func (c Caller) Needs(operation kmsg.ACLOperation, resource kmsg.ACLResourceType, name string) *kerr.Error {
	if c.acls == nil || c.May(operation, resource, name) {
		return nil
	}
	err := resources[resource].denial
	operation, resource, name = required(operation, resource, name)
	c.authorizer.Audit.Denied(AuditClient(c.request), wire.Name(c.request.Key), operation.String(), resource.String(), name)
	return err
}

// NeedsToCreate returns nil if the caller has Create permission on either the cluster or the topic. Otherwise it
// audits the denial and returns an error.
func (c Caller) NeedsToCreate(topic string) *kerr.Error {
	if c.May(Create, OnCluster, TheCluster) {
		return nil
	}
	return c.Needs(Create, OnTopic, topic)
}

// Operations returns the allowed operations on a resource as bits (KIP-430).
func (c Caller) Operations(resource kmsg.ACLResourceType, name string) int32 {
	if resource == OnCluster && !c.May(Describe, resource, name) {
		return 0
	}
	bits := resources[resource].operations
	for operation := Read; operation <= IdempotentWrite; operation++ {
		if bits&(1<<operation) != 0 && !c.May(operation, resource, name) {
			bits &^= 1 << operation
		}
	}
	return bits
}

// Describable returns a function that reports whether the ACLs in a metadata image let the caller describe a topic.
// The function may outlive the request. Describable returns nil if authorization is disabled.
func (c Caller) Describable() func(*metadata.Image, string) bool {
	if !c.authorizer.Enable {
		return nil
	}
	super := c.acls == nil
	access := c.access(Describe, OnTopic)
	return func(image *metadata.Image, topic string) bool { return super || image.ACLs().Allow(&access, topic) }
}

// AuditClient identifies a request's sender for the audit log.
func AuditClient(request *wire.Request) audit.Client {
	c := audit.Client{Principal: request.Conn.Principal, ClientID: request.ClientID}
	if ip := request.Conn.IP(); ip.IsValid() {
		c.Host = ip.String()
	}
	return c
}
