package metadata

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Names with a special meaning in an [ACL].
const (
	Wildcard        = "*" // matches any host or, as a literal name, any resource
	EveryUser       = "User:*"
	ClusterResource = "kafka-cluster" // the only valid name for the cluster resource
)

const (
	literal  = kmsg.ACLResourcePatternTypeLiteral
	prefixed = kmsg.ACLResourcePatternTypePrefixed
)

// ACL allows or denies an operation on the resources that match a pattern (KIP-11, KIP-290).
type ACL struct {
	Resource   kmsg.ACLResourceType        `json:"resource"`
	Pattern    kmsg.ACLResourcePatternType `json:"pattern"`
	Operation  kmsg.ACLOperation           `json:"operation"`
	Permission kmsg.ACLPermissionType      `json:"permission"`
	Name       string                      `json:"name"`
	Principal  string                      `json:"principal"`
	Host       string                      `json:"host"` // an IP address, a range in CIDR notation, or Wildcard
}

// CreatedACL returns the ACL in a CreateAcls request.
func CreatedACL(c *kmsg.CreateACLsRequestCreation) ACL {
	return ACL{c.ResourceType, c.ResourcePatternType, c.Operation, c.PermissionType, c.ResourceName, c.Principal, c.Host}
}

// DeletedACL returns the ACL in a DeleteAcls response.
func DeletedACL(d *kmsg.DeleteACLsResponseResultMatchingACL) ACL {
	return ACL{d.ResourceType, d.ResourcePatternType, d.Operation, d.PermissionType, d.ResourceName, d.Principal, d.Host}
}

// Validate returns an error if the ACL cannot be stored.
func (a *ACL) Validate() error {
	switch {
	case a.Resource < kmsg.ACLResourceTypeTopic || a.Resource > kmsg.ACLResourceTypeUser:
		return fmt.Errorf("invalid resource type %d", a.Resource)
	case a.Pattern != literal && a.Pattern != prefixed:
		return fmt.Errorf("invalid pattern type %d: use literal or prefixed", a.Pattern)
	case a.Operation < kmsg.ACLOperationAll || a.Operation > kmsg.ACLOperationDescribeTokens:
		return fmt.Errorf("invalid operation %d", a.Operation)
	case a.Permission != kmsg.ACLPermissionTypeAllow && a.Permission != kmsg.ACLPermissionTypeDeny:
		return fmt.Errorf("invalid permission type %d: use allow or deny", a.Permission)
	case a.Resource == kmsg.ACLResourceTypeCluster && a.Name != ClusterResource:
		return fmt.Errorf("invalid cluster name %.100q: use %s", a.Name, ClusterResource)
	case !strings.Contains(a.Principal, ":"):
		return fmt.Errorf("invalid principal %.100q: use TYPE:NAME, such as User:alice", a.Principal)
	}
	if strings.Contains(a.Host, "/") {
		if p, err := netip.ParsePrefix(a.Host); err != nil || p.Addr().Is4In6() {
			return fmt.Errorf("invalid range of hosts %.100q: use a range such as 10.0.0.0/8", a.Host)
		}
	}
	return cmp.Or(validateText("resource name", a.Name), validateText("principal", a.Principal), validateText("host", a.Host))
}

// maxText bounds the names in ACLs and quotas, in bytes.
const maxText = 1024

// validateText checks a name in an ACL or a quota. Invalid UTF-8 is rejected because JSON encoding would alter it, so
// the controller would store a different name than it had checked.
func validateText(what, text string) error {
	if text == "" || len(text) > maxText || !utf8.ValidString(text) || strings.ContainsFunc(text, unicode.IsControl) {
		return fmt.Errorf("invalid %s %.100q: use 1 to %d bytes of UTF-8 without control characters", what, text, maxText)
	}
	return nil
}

// TextBytes returns the length of all names in the ACL.
func (a *ACL) TextBytes() int { return len(a.Name) + len(a.Principal) + len(a.Host) }

// SomeHost returns an address to which the ACL applies. For [Wildcard], it is the zero address, which no other ACL mentions.
func (a *ACL) SomeHost() netip.Addr {
	text, _, _ := strings.Cut(a.Host, "/")
	address, _ := netip.ParseAddr(text)
	return address.Unmap().WithZone("")
}

// applies reports whether the ACL covers an operation from the given host. An allow ACL also covers implied
// operations (Read implies Describe, for example), but a deny ACL doesn't.
func (a *ACL) applies(operation kmsg.ACLOperation, host netip.Addr) bool {
	implied := kmsg.ACLOperationUnknown
	switch a.Operation {
	case kmsg.ACLOperationRead, kmsg.ACLOperationWrite, kmsg.ACLOperationDelete, kmsg.ACLOperationAlter:
		implied = kmsg.ACLOperationDescribe
	case kmsg.ACLOperationAlterConfigs:
		implied = kmsg.ACLOperationDescribeConfigs
	}
	coversOperation := a.Operation == operation || a.Operation == kmsg.ACLOperationAll ||
		(implied == operation && a.Permission != kmsg.ACLPermissionTypeDeny)
	switch {
	case !coversOperation:
		return false
	case a.Host == Wildcard:
		return true
	case strings.Contains(a.Host, "/"):
		hosts, err := netip.ParsePrefix(a.Host)
		return err == nil && hosts.Contains(host)
	}
	address, err := netip.ParseAddr(a.Host)
	return err == nil && address.Unmap().WithZone("") == host
}

// ACLFilter selects ACLs (KIP-140). A nil name, principal or host matches any.
type ACLFilter kmsg.DeleteACLsRequestFilter

// Validate returns an error if the filter has values that are not defined.
func (f *ACLFilter) Validate() error {
	if f.ResourceType < kmsg.ACLResourceTypeAny || f.ResourceType > kmsg.ACLResourceTypeUser ||
		f.ResourcePatternType < kmsg.ACLResourcePatternTypeAny || f.ResourcePatternType > prefixed ||
		f.Operation < kmsg.ACLOperationAny || f.Operation > kmsg.ACLOperationDescribeTokens ||
		f.PermissionType < kmsg.ACLPermissionTypeAny || f.PermissionType > kmsg.ACLPermissionTypeAllow {
		return errors.New("the filter has an unknown resource type, pattern type, operation or permission type")
	}
	return nil
}

// Matches reports whether the filter selects an ACL.
func (f *ACLFilter) Matches(a *ACL) bool {
	switch {
	case f.ResourceType != kmsg.ACLResourceTypeAny && f.ResourceType != a.Resource,
		f.ResourcePatternType >= literal && f.ResourcePatternType != a.Pattern,
		f.Operation != kmsg.ACLOperationAny && f.Operation != a.Operation,
		f.PermissionType != kmsg.ACLPermissionTypeAny && f.PermissionType != a.Permission,
		f.Principal != nil && *f.Principal != a.Principal,
		f.Host != nil && *f.Host != a.Host:
		return false
	case f.ResourceName == nil || *f.ResourceName == a.Name:
		return true
	case f.ResourcePatternType != kmsg.ACLResourcePatternTypeMatch:
		return false
	case a.Pattern == prefixed:
		return strings.HasPrefix(*f.ResourceName, a.Name)
	}
	return a.Name == Wildcard
}

// ACLChange adds or removes an ACL.
type ACLChange struct {
	typed
	ACL
	Removed bool `json:"removed,omitempty"`
}

func (*ACLChange) kind() string { return "acl" }

func (c *ACLChange) apply(a *applier) error {
	if err := c.Validate(); err != nil {
		return fmt.Errorf("%w: %w", ErrInconsistent, err)
	}
	if a.acls == nil {
		a.acls = map[ACL]bool{}
	}
	a.acls[c.ACL] = !c.Removed
	return nil
}

// AnyACL is the filter that matches all ACLs.
var AnyACL = ACLFilter{
	ResourceType: kmsg.ACLResourceTypeAny, ResourcePatternType: kmsg.ACLResourcePatternTypeAny,
	Operation: kmsg.ACLOperationAny, PermissionType: kmsg.ACLPermissionTypeAny,
}
