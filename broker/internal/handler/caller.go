package handler

import (
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/broker/internal/access/audit"
	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/kafka/wire"
)

// Authorization configures how ACLs apply.
type Authorization struct {
	Enable        bool     // authorizer.class.name
	SuperUsers    []string // super.users
	AllowEveryone bool     // allow.everyone.if.no.acl.found
}

// Short names for the rules.
const (
	opRead            = kmsg.ACLOperationRead
	opWrite           = kmsg.ACLOperationWrite
	opCreate          = kmsg.ACLOperationCreate
	opDelete          = kmsg.ACLOperationDelete
	opAlter           = kmsg.ACLOperationAlter
	opDescribe        = kmsg.ACLOperationDescribe
	opClusterAction   = kmsg.ACLOperationClusterAction
	opDescribeConfigs = kmsg.ACLOperationDescribeConfigs
	opAlterConfigs    = kmsg.ACLOperationAlterConfigs
	opIdempotentWrite = kmsg.ACLOperationIdempotentWrite

	onTopic       = kmsg.ACLResourceTypeTopic
	onGroup       = kmsg.ACLResourceTypeGroup
	onCluster     = kmsg.ACLResourceTypeCluster
	onTransaction = kmsg.ACLResourceTypeTransactionalId

	theCluster = metadata.ClusterResource
)

// resources has for each type of resource the error of a denial, and the operations that exist as
// bits (KIP-430).
var resources = [...]struct {
	denial     *kerr.Error
	operations int32
}{
	onTopic: {kerr.TopicAuthorizationFailed,
		1<<opRead | 1<<opWrite | 1<<opCreate | 1<<opDelete | 1<<opAlter | 1<<opDescribe | 1<<opDescribeConfigs | 1<<opAlterConfigs},
	onGroup: {kerr.GroupAuthorizationFailed, 1<<opRead | 1<<opDelete | 1<<opDescribe | 1<<opDescribeConfigs | 1<<opAlterConfigs},
	onCluster: {kerr.ClusterAuthorizationFailed,
		1<<opCreate | 1<<opAlter | 1<<opDescribe | 1<<opClusterAction | 1<<opDescribeConfigs | 1<<opAlterConfigs | 1<<opIdempotentWrite},
	onTransaction: {kerr.TransactionalIDAuthorizationFailed, 1<<opWrite | 1<<opDescribe},
}

// caller decides what the sender of a request may do.
type caller struct {
	h       *Handler
	request *wire.Request
	acls    *metadata.ACLs // nil if the caller may do everything
}

// caller returns the sender of a request with the current ACLs.
func (h *Handler) caller(request *wire.Request) caller {
	c := caller{h: h, request: request}
	if a := &h.Config.Authorization; a.Enable && !slices.Contains(a.SuperUsers, request.Conn.Principal) {
		c.acls = h.Image().ACLs()
	}
	return c
}

func (c caller) access(operation kmsg.ACLOperation, resource kmsg.ACLResourceType) metadata.Access {
	return metadata.Access{Principal: c.request.Conn.Principal, Host: c.request.Conn.IP(), Operation: operation, Resource: resource,
		Default: c.h.Config.Authorization.AllowEveryone}
}

// required returns the permission that an operation needs. The metadata log contains all names, ACLs
// and credentials, so a permission for all topics must not include it.
func required(operation kmsg.ACLOperation, resource kmsg.ACLResourceType, name string) (kmsg.ACLOperation, kmsg.ACLResourceType, string) {
	if resource == onTopic && name == metadata.ClusterTopic {
		return opClusterAction, onCluster, theCluster
	}
	return operation, resource, name
}

// may reports whether an operation is allowed. It is for filters and alternatives, which are not
// audited.
func (c caller) may(operation kmsg.ACLOperation, resource kmsg.ACLResourceType, name string) bool {
	if c.acls == nil {
		return true
	}
	operation, resource, name = required(operation, resource, name)
	access := c.access(operation, resource)
	return c.acls.Allow(&access, name)
}

// denialPenalty slows down clients that repeat denied requests without a pause.
const denialPenalty = 100 * time.Microsecond

// needs returns nil if an operation is allowed. Otherwise it audits the denial and returns its error.
func (c caller) needs(operation kmsg.ACLOperation, resource kmsg.ACLResourceType, name string) *kerr.Error {
	if c.acls == nil || c.may(operation, resource, name) {
		return nil
	}
	c.request.Conn.Penalize(denialPenalty)
	err := resources[resource].denial
	operation, resource, name = required(operation, resource, name)
	c.h.Audit.Denied(auditClient(c.request), wire.Name(c.request.Key), operation.String(), resource.String(), name)
	return err
}

// topic is resolveTopic for a caller that needs a permission. The error for a name does not reveal
// whether the topic exists.
func (c caller) topic(operation kmsg.ACLOperation, image *metadata.Image, byID bool, name string, id [16]byte) (metadata.UUID, string, *kerr.Error) {
	found, known, err := resolveTopic(image, byID, name, id)
	if c.acls == nil || byID && err != nil {
		return found, known, err
	}
	if byID {
		name = known
	}
	if denial := c.needs(operation, onTopic, name); denial != nil {
		return metadata.UUID{}, "", denial
	}
	return found, known, err
}

// needsToCreate is needs for the creation of a topic.
func (c caller) needsToCreate(topic string) *kerr.Error {
	if c.may(opCreate, onCluster, theCluster) {
		return nil
	}
	return c.needs(opCreate, onTopic, topic)
}

// operations returns the allowed operations on a resource as bits (KIP-430).
func (c caller) operations(resource kmsg.ACLResourceType, name string) int32 {
	if resource == onCluster && !c.may(opDescribe, resource, name) {
		return 0
	}
	bits := resources[resource].operations
	for operation := opRead; operation <= opIdempotentWrite; operation++ {
		if bits&(1<<operation) != 0 && !c.may(operation, resource, name) {
			bits &^= 1 << operation
		}
	}
	return bits
}

// describable returns a function that reports whether the caller may describe a topic according to a
// later image. It is nil without authorization.
func (c caller) describable() func(*metadata.Image, string) bool {
	if !c.h.Config.Authorization.Enable {
		return nil
	}
	super, access := c.acls == nil, c.access(opDescribe, onTopic)
	return func(image *metadata.Image, topic string) bool { return super || image.ACLs().Allow(&access, topic) }
}

func auditClient(request *wire.Request) audit.Client {
	c := audit.Client{Principal: request.Conn.Principal, ClientID: request.ClientID}
	if ip := request.Conn.IP(); ip.IsValid() {
		c.Host = ip.String()
	}
	return c
}
