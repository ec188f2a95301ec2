package metadata

import (
	"cmp"
	"net/netip"
	"slices"
	"sort"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// ACLs is an immutable set of ACLs. A decision takes a few binary searches, however many resources
// and principals there are.
type ACLs struct {
	all         []*ACL // sorted by compareACLs
	byPrincipal []*ACL
	// types indexes the ACLs by resource type. Its slices point into the all slice.
	types     [kmsg.ACLResourceTypeUser + 1]struct{ literal, wildcard, prefixed []*ACL }
	textBytes int
}

// NewACLs returns the set of some ACLs.
func NewACLs(list []ACL) *ACLs {
	wanted := map[ACL]bool{}
	for _, acl := range list {
		wanted[acl] = true
	}
	return new(ACLs).with(wanted)
}

// ACLs returns the ACLs of the cluster.
func (i *Image) ACLs() *ACLs { return i.acls }

// Size returns the number of ACLs and the sum of their [ACL.TextBytes].
func (s *ACLs) Size() (count, textBytes int) { return len(s.all), s.textBytes }

// Contains reports whether the set has an ACL.
func (s *ACLs) Contains(a *ACL) bool {
	_, ok := slices.BinarySearchFunc(s.all, a, compareACLs)
	return ok
}

// Candidates returns the ACLs that a valid filter can match, sorted by resource.
func (s *ACLs) Candidates(f *ACLFilter) []*ACL {
	list := s.all
	if f.ResourceName != nil && f.ResourceType != kmsg.ACLResourceTypeAny {
		switch f.ResourcePatternType {
		case literal:
			list = withName(s.types[f.ResourceType].literal, *f.ResourceName)
		case prefixed:
			list = withName(s.types[f.ResourceType].prefixed, *f.ResourceName)
		}
	}
	if f.Principal != nil {
		if own := withPrincipal(s.byPrincipal, *f.Principal); len(own) < len(list) {
			return own
		}
	}
	return list
}

// Access is an operation that a client wants to perform.
type Access struct {
	Principal string
	Host      netip.Addr // without a zone, and not mapped to IPv6
	Operation kmsg.ACLOperation
	Resource  kmsg.ACLResourceType
	// Default is whether to allow access to a resource that has no ACLs at all.
	Default bool
}

// verdict is the result of checking an access against some ACLs. The highest one wins.
type verdict int8

const (
	noACL verdict = iota
	notAllowed
	allowed
	denied
)

// Allow reports whether the ACLs permit access to the named resource. It follows the same rules as Kafka's
// StandardAuthorizer.
func (s *ACLs) Allow(a *Access, name string) bool {
	t := &s.types[a.Resource]
	v := max(a.judge(withName(t.literal, name)), a.judge(t.wildcard))
	// Find the last pattern that sorts at or before the name. Either it is the longest matching prefix, or the part it
	// shares with the name bounds the length of any matching prefix.
	for list := t.prefixed; v != denied; {
		list = list[:sort.Search(len(list), func(i int) bool { return list[i].Name > name })]
		if len(list) == 0 {
			break
		}
		last := list[len(list)-1].Name
		common := 0
		for common < min(len(last), len(name)) && last[common] == name[common] {
			common++
		}
		name = name[:common]
		if common == len(last) {
			matching := withName(list, last)
			v = max(v, a.judge(matching))
			list = list[:len(list)-len(matching)]
		}
	}
	return v == allowed || (v == noACL && a.Default)
}

// AllowSome reports whether the ACLs allow an access to at least one possible resource (KIP-679).
func (s *ACLs) AllowSome(a *Access) bool {
	const unnamed = "\x00" // stands for a resource that no ACL mentions by name
	if s.Allow(a, unnamed) {
		return true
	}
	for _, principal := range [...]string{a.Principal, EveryUser} {
		for _, acl := range withPrincipal(s.byPrincipal, principal) {
			if acl.Resource != a.Resource || acl.Permission != kmsg.ACLPermissionTypeAllow || !acl.applies(a.Operation, a.Host) {
				continue
			}
			if s.Allow(a, acl.Name) || (acl.Pattern == prefixed && s.Allow(a, acl.Name+unnamed)) {
				return true
			}
		}
	}
	return false
}

// judge evaluates a list of ACLs that share one resource pattern.
func (a *Access) judge(list []*ACL) verdict {
	if len(list) == 0 {
		return noACL
	}
	v := notAllowed
	for _, principal := range [...]string{a.Principal, EveryUser} {
		for _, acl := range withPrincipal(list, principal) {
			switch {
			case !acl.applies(a.Operation, a.Host):
			case acl.Permission == kmsg.ACLPermissionTypeDeny:
				return denied
			default:
				v = allowed
			}
		}
	}
	return v
}

// with returns a copy of the set, adding the ACLs that wanted maps to true and removing the ones it maps to false.
func (s *ACLs) with(wanted map[ACL]bool) *ACLs {
	next := &ACLs{textBytes: s.textBytes}
	var changed []*ACL
	for acl, present := range wanted {
		switch {
		case present == s.Contains(&acl):
			continue
		case present:
			next.textBytes += acl.TextBytes()
		default:
			next.textBytes -= acl.TextBytes()
		}
		changed = append(changed, &acl)
	}
	next.all = toggle(s.all, changed, compareACLs)
	next.byPrincipal = toggle(s.byPrincipal, changed, func(a, b *ACL) int {
		if c := strings.Compare(a.Principal, b.Principal); c != 0 {
			return c
		}
		return compareACLs(a, b)
	})
	for resource := range next.types {
		list := span(next.all, func(a *ACL) int { return int(a.Resource) - resource })
		t := &next.types[resource]
		t.literal = span(list, func(a *ACL) int { return cmp.Compare(a.Pattern, literal) })
		t.wildcard = withName(t.literal, Wildcard)
		t.prefixed = list[len(t.literal):]
	}
	return next
}

// toggle returns a copy of a sorted list in which each changed ACL is removed if present, or inserted if absent.
func toggle(list, changed []*ACL, compare func(a, b *ACL) int) []*ACL {
	slices.SortFunc(changed, compare)
	next := make([]*ACL, 0, len(list)+len(changed))
	for _, acl := range changed {
		at, found := slices.BinarySearchFunc(list, acl, compare)
		next, list = append(next, list[:at]...), list[at:]
		if found {
			list = list[1:]
		} else {
			next = append(next, acl)
		}
	}
	return append(next, list...)
}

func compareACLs(a, b *ACL) int {
	if c := cmp.Or(cmp.Compare(a.Resource, b.Resource), cmp.Compare(a.Pattern, b.Pattern), strings.Compare(a.Name, b.Name)); c != 0 {
		return c
	}
	return cmp.Or(strings.Compare(a.Principal, b.Principal), strings.Compare(a.Host, b.Host),
		cmp.Compare(a.Operation, b.Operation), cmp.Compare(a.Permission, b.Permission))
}

func withName(list []*ACL, name string) []*ACL {
	return span(list, func(a *ACL) int { return strings.Compare(a.Name, name) })
}

func withPrincipal(list []*ACL, principal string) []*ACL {
	return span(list, func(a *ACL) int { return strings.Compare(a.Principal, principal) })
}

// span returns the part of a sorted list for which compare returns 0.
func span(list []*ACL, compare func(*ACL) int) []*ACL {
	list = list[sort.Search(len(list), func(i int) bool { return compare(list[i]) >= 0 }):]
	end := 0 // most spans are short, so search outward from the start
	for end < len(list) && compare(list[end]) == 0 {
		end = 2*end + 1
	}
	return list[:sort.Search(min(end, len(list)), func(i int) bool { return compare(list[i]) > 0 })]
}
