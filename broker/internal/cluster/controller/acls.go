package controller

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/kafka/wire"
)

// These limits are needed because every node keeps all ACLs and quotas in memory.
const (
	maxACLs          = 100_000
	maxQuotaEntities = 25_000
	maxListTextBytes = 8 << 20 // total size of the names, counted separately for ACLs and quotas
	maxRequestItems  = 10_000  // ACLs or quotas changed per request, as in Kafka
	// maxComparisons limits the work spent matching a request's filters, which delays broker heartbeats.
	maxComparisons = 20 * maxACLs
)

var errManyItems = wire.Errorf(kerr.PolicyViolation, "A request can change at most %d items totaling %d MiB. Split it.", maxRequestItems, maxRequestBytes>>20)

// listSize tracks the size of the cluster's ACL list or quota list.
type listSize struct{ items, textBytes int }

func newListSize(items, textBytes int) *listSize { return &listSize{items, textBytes} }

// add counts one more item. It returns false if the item would exceed a limit.
func (s *listSize) add(textBytes, maxItems int) bool {
	if s.items >= maxItems || s.textBytes+textBytes > maxListTextBytes {
		return false
	}
	s.items++
	s.textBytes += textBytes
	return true
}

// checkItems returns an error if the ACL or quota changes don't fit in one metadata log entry.
func (c *Controller) checkItems(changes []metadata.Change) *kerr.Error {
	if len(changes) > maxRequestItems || len(metadata.Encode(changes)) > maxRequestBytes {
		return errManyItems
	}
	return nil
}

var errManyACLs = wire.Errorf(kerr.PolicyViolation, "A cluster can have at most %d ACLs with %d MiB of names. Delete some, or use prefixed patterns.",
	maxACLs, maxListTextBytes>>20)

func (c *Controller) createACLs(request *kmsg.CreateACLsRequest, response *kmsg.CreateACLsResponse) *kerr.Error {
	if len(request.Creations) > maxRequestItems {
		return errManyItems
	}
	size := newListSize(c.image.ACLs().Size())
	added := map[metadata.ACL]bool{}
	var changes []metadata.Change
	response.Results = make([]kmsg.CreateACLsResponseResult, len(request.Creations))
	for i := range request.Creations {
		acl := metadata.CreatedACL(&request.Creations[i])
		result := &response.Results[i]
		switch err := acl.Validate(); {
		case err != nil:
			setError(&result.ErrorCode, &result.ErrorMessage, wire.Errorf(kerr.InvalidRequest, "%v", err))
		case added[acl] || c.image.ACLs().Contains(&acl):
		case !size.add(acl.TextBytes(), maxACLs):
			// Reject the whole request. Applying only some of its ACLs could grant access that the others deny.
			return errManyACLs
		default:
			added[acl] = true
			changes = append(changes, &metadata.ACLChange{ACL: acl})
		}
	}
	if err := c.checkItems(changes); err != nil {
		return err
	}
	c.propose(changes)
	return nil
}

func (c *Controller) deleteACLs(request *kmsg.DeleteACLsRequest, response *kmsg.DeleteACLsResponse) *kerr.Error {
	var changes []metadata.Change // may list an ACL twice if two filters match it, which is harmless
	comparisons := 0
	response.Results = make([]kmsg.DeleteACLsResponseResult, len(request.Filters))
	for i := range request.Filters {
		filter := (*metadata.ACLFilter)(&request.Filters[i])
		result := &response.Results[i]
		if err := filter.Validate(); err != nil {
			setError(&result.ErrorCode, &result.ErrorMessage, wire.Errorf(kerr.InvalidRequest, "%v", err))
			continue
		}
		candidates := c.image.ACLs().Candidates(filter)
		comparisons += len(candidates)
		if comparisons > maxComparisons {
			return wire.Errorf(kerr.PolicyViolation, "The request has too many filters that name neither a principal nor a resource. Split it.")
		}
		for _, a := range candidates {
			if !filter.Matches(a) {
				continue
			}
			if len(changes) == maxRequestItems {
				return errManyItems
			}
			changes = append(changes, &metadata.ACLChange{ACL: *a, Removed: true})
			result.MatchingACLs = append(result.MatchingACLs, kmsg.DeleteACLsResponseResultMatchingACL{ResourceType: a.Resource, ResourceName: a.Name,
				ResourcePatternType: a.Pattern, Principal: a.Principal, Host: a.Host, Operation: a.Operation, PermissionType: a.Permission})
		}
	}
	if err := c.checkItems(changes); err != nil {
		return err
	}
	c.propose(changes)
	return nil
}
