package handler

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/kafka/wire"
)

// DescribeClientQuotas (key 48), versions 0 and 1: KIP-546.
func describeClientQuotas(h *Handler, _ *wire.Request, body *kmsg.DescribeClientQuotasRequest,
	response *kmsg.DescribeClientQuotasResponse) *kerr.Error {
	matches, err := quotaFilter(body)
	if err != nil {
		return err
	}
	response.Entries = []kmsg.DescribeClientQuotasResponseEntry{} // Java clients fail on null
	for entity, rates := range h.Image().Quotas().All() {
		if !matches(entity) {
			continue
		}
		var entry kmsg.DescribeClientQuotasResponseEntry
		for kind, name := range entity.Parts {
			entry.Entity = append(entry.Entity, kmsg.DescribeClientQuotasResponseEntryEntity{Type: kind, Name: name})
		}
		for kind, rate := range rates {
			if rate > 0 {
				entry.Values = append(entry.Values, kmsg.DescribeClientQuotasResponseEntryValue{Key: metadata.QuotaKind(kind).String(), Value: rate})
			}
		}
		response.Entries = append(response.Entries, entry)
	}
	return nil
}

// quotaFilter returns a function that reports whether a request asks for an entity.
func quotaFilter(body *kmsg.DescribeClientQuotasRequest) (func(metadata.QuotaEntity) bool, *kerr.Error) {
	var wanted metadata.QuotaEntity
	for _, c := range body.Components {
		switch {
		case c.EntityType != "" && wanted.Part(c.EntityType) == nil:
			return nil, wire.Errorf(kerr.UnsupportedVersion, "Unknown entity type %.100q. Use user, client-id or ip.", c.EntityType)
		case c.MatchType < kmsg.QuotasMatchTypeExact || c.MatchType > kmsg.QuotasMatchTypeAny || (c.MatchType == kmsg.QuotasMatchTypeExact) != (c.Match != nil):
			return nil, wire.Errorf(kerr.InvalidRequest, "Invalid match type %d. An exact match needs a name, and other match types must not have one.", c.MatchType)
		}
		if err := wanted.Add(c.EntityType, c.Match); err != nil {
			return nil, wire.Errorf(kerr.InvalidRequest, "%v", err)
		}
	}
	return func(rest metadata.QuotaEntity) bool {
		for _, c := range body.Components {
			part := rest.Part(c.EntityType)
			if part.IsZero() || (c.MatchType != kmsg.QuotasMatchTypeAny && *part != *wanted.Part(c.EntityType)) {
				return false
			}
			*part = metadata.QuotaName{}
		}
		return !body.Strict || rest == metadata.QuotaEntity{}
	}, nil
}
