package controller

import (
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/kafka/wire"
)

var errManyQuotas = wire.Errorf(kerr.PolicyViolation, "A cluster can have quotas for at most %d entities with %d MiB of names. Delete some, or use defaults.",
	maxQuotaEntities, maxListTextBytes>>20)

func (c *Controller) alterQuotas(request *kmsg.AlterClientQuotasRequest, response *kmsg.AlterClientQuotasResponse) *kerr.Error {
	if len(request.Entries) > maxRequestItems {
		return errManyItems
	}
	quotas := c.image.Quotas()
	size := newListSize(quotas.Size())
	seen := map[metadata.QuotaEntity]bool{}
	var all []metadata.Change
	response.Entries = make([]kmsg.AlterClientQuotasResponseEntry, len(request.Entries))
	for i := range request.Entries {
		entry := &request.Entries[i]
		result := &response.Entries[i]
		for _, part := range entry.Entity {
			result.Entity = append(result.Entity, kmsg.AlterClientQuotasResponseEntryEntity(part))
		}
		switch entity, changes, err := quotaChanges(quotas, entry); {
		case err != nil:
			setError(&result.ErrorCode, &result.ErrorMessage, wire.Errorf(kerr.InvalidRequest, "%v", err))
		case seen[entity]:
			setError(&result.ErrorCode, &result.ErrorMessage, wire.Errorf(kerr.InvalidRequest, "The entity appears twice."))
		case len(changes) > 0 && quotas.Of(entity) == metadata.Rates{} && !size.add(entity.TextBytes(), maxQuotaEntities):
			return errManyQuotas
		default:
			seen[entity] = true
			all = append(all, changes...)
		}
	}
	if err := c.checkItems(all); err != nil {
		return err
	}
	if !request.ValidateOnly {
		c.propose(all)
	}
	return nil
}

// quotaChanges returns the metadata changes for one entry in a request.
func quotaChanges(quotas *metadata.Quotas, entry *kmsg.AlterClientQuotasRequestEntry) (entity metadata.QuotaEntity, changes []metadata.Change, err error) {
	for _, part := range entry.Entity {
		if err := entity.Add(part.Type, part.Name); err != nil {
			return entity, nil, err
		}
	}
	var kinds []metadata.QuotaKind
	for _, op := range entry.Ops {
		change := &metadata.QuotaChange{QuotaEntity: entity, Key: op.Key}
		rate := 0.0
		if !op.Remove {
			rate = op.Value
			change.Value = &rate
		}
		kind, err := change.Validate()
		switch {
		case err != nil:
			return entity, nil, err
		case slices.Contains(kinds, kind):
			return entity, nil, fmt.Errorf("the quota %s appears twice", kind)
		case quotas.Of(entity)[kind] != rate:
			changes = append(changes, change)
		}
		kinds = append(kinds, kind)
	}
	return entity, changes, nil
}
