package handler

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/broker/internal/access/audit"
	"github.com/leatlog/leat/broker/internal/access/authorize"
	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/kafka/wire"
)

// decideFor sends request to the controller and audits the resulting changes, even if they are committed after the
// client has given up. cause is the client request that the changes are attributed to.
func (h *Handler) decideFor(cause *wire.Request, request kmsg.Request, done func(kmsg.Response)) {
	if h.Audit == nil {
		h.Controller.Decide(request, done)
		return
	}
	client := authorize.AuditClient(cause)
	api := wire.Name(cause.Key)
	h.Controller.Decide(request, func(response kmsg.Response) {
		eachChange(request, response, func(code int16, name, format string, args ...any) {
			if code == 0 || uncertain(code) {
				h.Audit.Changed(client, audit.Change{API: api, Name: name, Detail: fmt.Sprintf(format, args...), Uncertain: code != 0})
			}
		})
		done(response)
	})
}

// auditLocal audits a change that does not involve the controller.
func (h *Handler) auditLocal(cause *wire.Request, name, detail string) {
	h.Audit.Changed(authorize.AuditClient(cause), audit.Change{API: wire.Name(cause.Key), Name: name, Detail: detail})
}

// uncertain reports whether a change may have been made in spite of an error.
func uncertain(code int16) bool {
	return code == kerr.NotController.Code || code == kerr.RequestTimedOut.Code
}

// changeFunc receives a requested change with its error code.
type changeFunc func(code int16, name, format string, args ...any)

// eachChange calls note for each change in a request to the controller.
func eachChange(request kmsg.Request, response kmsg.Response, note changeFunc) {
	eachTopicChange(request, response, note)
	eachConfigChange(request, response, note)
	eachAccessChange(request, response, note)
	code := wire.Code(wire.ErrorOf(response))
	switch r := request.(type) {
	case *kmsg.UpdateFeaturesRequest:
		for _, u := range unless(r.ValidateOnly, r.FeatureUpdates) {
			note(code, u.Feature, "set the feature to level %d", u.MaxVersionLevel)
		}
	case *kmsg.UnregisterBrokerRequest:
		note(code, fmt.Sprint(r.BrokerID), "unregister the broker")
	case *kmsg.AddRaftVoterRequest:
		note(code, fmt.Sprint(r.VoterID), "add the voter")
	case *kmsg.RemoveRaftVoterRequest:
		note(code, fmt.Sprint(r.VoterID), "remove the voter")
	}
}

func unless[T any](validateOnly bool, items []T) []T {
	if validateOnly {
		return nil
	}
	return items
}

func eachTopicChange(request kmsg.Request, response kmsg.Response, note changeFunc) {
	switch r := request.(type) {
	case *kmsg.CreateTopicsRequest:
		for _, t := range unless(r.ValidateOnly, response.(*kmsg.CreateTopicsResponse).Topics) {
			var configs strings.Builder
			for _, c := range t.Configs {
				if kmsg.ConfigSource(c.Source) == kmsg.ConfigSourceDynamicTopicConfig {
					configs.WriteString(" " + configText(c.Name, c.Value))
				}
			}
			note(t.ErrorCode, t.Topic, "create the topic with partitions=%d replicas=%d%s", t.NumPartitions, t.ReplicationFactor, &configs)
		}
	case *kmsg.DeleteTopicsRequest:
		for _, t := range response.(*kmsg.DeleteTopicsResponse).Topics {
			note(t.ErrorCode, *cmp.Or(t.Topic, new(metadata.UUID(t.TopicID).String())), "delete the topic")
		}
	case *kmsg.CreatePartitionsRequest:
		counts := map[string]int32{}
		for _, t := range r.Topics {
			counts[t.Topic] = t.Count
		}
		for _, t := range unless(r.ValidateOnly, response.(*kmsg.CreatePartitionsResponse).Topics) {
			note(t.ErrorCode, t.Topic, "grow the topic to %d partitions", counts[t.Topic])
		}
	case *kmsg.AlterPartitionAssignmentsRequest:
		for _, t := range response.(*kmsg.AlterPartitionAssignmentsResponse).Topics {
			for _, p := range t.Partitions {
				note(p.ErrorCode, t.Topic, "reassign partition %d", p.Partition)
			}
		}
	case *kmsg.ElectLeadersRequest:
		for _, t := range response.(*kmsg.ElectLeadersResponse).Topics {
			for _, p := range t.Partitions {
				note(p.ErrorCode, t.Topic, "elect a leader of partition %d with unclean=%t", p.Partition, r.ElectionType != 0)
			}
		}
	}
}

func eachConfigChange(request kmsg.Request, response kmsg.Response, note changeFunc) {
	type resource struct {
		kind kmsg.ConfigResourceType
		name string
	}
	codes := map[resource]int16{}
	noteKey := func(x resource, op kmsg.IncrementalAlterConfigOp, key string, value *string) {
		// Don't log unknown keys. They change nothing, may contain secrets, and are unlimited in number.
		_, ofTopics := metadata.LookupTopicKey(key)
		if _, ofBrokers := metadata.LookupDynamicKey(key); ofTopics || ofBrokers {
			note(codes[x], x.name, "%s configuration: %s %s", x.kind, op, configText(key, value))
		}
	}
	switch r := request.(type) {
	case *kmsg.AlterConfigsRequest:
		for _, x := range response.(*kmsg.AlterConfigsResponse).Resources {
			codes[resource{x.ResourceType, x.ResourceName}] = x.ErrorCode
		}
		for _, x := range unless(r.ValidateOnly, r.Resources) {
			code := codes[resource{x.ResourceType, x.ResourceName}]
			note(code, x.ResourceName, "%s configuration: replace all", x.ResourceType)
			for _, c := range x.Configs {
				noteKey(resource{x.ResourceType, x.ResourceName}, kmsg.IncrementalAlterConfigOpSet, c.Name, c.Value)
			}
		}
	case *kmsg.IncrementalAlterConfigsRequest:
		for _, x := range response.(*kmsg.IncrementalAlterConfigsResponse).Resources {
			codes[resource{x.ResourceType, x.ResourceName}] = x.ErrorCode
		}
		for _, x := range unless(r.ValidateOnly, r.Resources) {
			for _, c := range x.Configs {
				noteKey(resource{x.ResourceType, x.ResourceName}, c.Op, c.Name, c.Value)
			}
		}
	}
}

func configText(name string, value *string) string {
	if value == nil {
		return name
	}
	return name + "=" + *value
}

// eachAccessChange calls note for each change to ACLs, quotas or users in a request.
func eachAccessChange(request kmsg.Request, response kmsg.Response, note changeFunc) {
	noteACL := func(code int16, verb string, a metadata.ACL) {
		note(code, a.Name, "%s the ACL %s %s on %s %s from %s for %s", verb, a.Permission, a.Operation, a.Pattern, a.Resource, a.Host, a.Principal)
	}
	switch r := request.(type) {
	case *kmsg.CreateACLsRequest:
		for i, result := range response.(*kmsg.CreateACLsResponse).Results {
			noteACL(result.ErrorCode, "add", metadata.CreatedACL(&r.Creations[i]))
		}
	case *kmsg.DeleteACLsRequest:
		for i, result := range response.(*kmsg.DeleteACLsResponse).Results {
			for j := range result.MatchingACLs {
				noteACL(0, "remove", metadata.DeletedACL(&result.MatchingACLs[j]))
			}
			f := &r.Filters[i]
			all := new("ANY")
			if len(result.MatchingACLs) == 0 { // audit the filter itself, since an earlier attempt may have removed its matches
				noteACL(result.ErrorCode, "remove what matches", metadata.ACL{Resource: f.ResourceType, Pattern: f.ResourcePatternType, Operation: f.Operation,
					Permission: f.PermissionType, Name: *cmp.Or(f.ResourceName, all), Principal: *cmp.Or(f.Principal, all), Host: *cmp.Or(f.Host, all)})
			}
		}
	case *kmsg.AlterClientQuotasRequest:
		for i, result := range unless(r.ValidateOnly, response.(*kmsg.AlterClientQuotasResponse).Entries) {
			var entity metadata.QuotaEntity
			for _, part := range result.Entity {
				_ = entity.Add(part.Type, part.Name) // ignore the error: the controller has already rejected an invalid entity
			}
			for _, op := range r.Entries[i].Ops {
				if op.Remove {
					note(result.ErrorCode, entity.String(), "remove the quota %s", op.Key)
				} else {
					note(result.ErrorCode, entity.String(), "set the quota %s=%s", op.Key, strconv.FormatFloat(op.Value, 'f', -1, 64))
				}
			}
		}
	case *kmsg.AlterUserSCRAMCredentialsRequest:
		codes := map[string]int16{}
		for _, result := range response.(*kmsg.AlterUserSCRAMCredentialsResponse).Results {
			codes[result.User] = result.ErrorCode
		}
		for _, u := range r.Upsertions {
			note(codes[u.Name], u.Name, "set the password of the user for SCRAM-SHA-%d", 256*int(u.Mechanism))
		}
		for _, d := range r.Deletions {
			note(codes[d.Name], d.Name, "delete the password of the user for SCRAM-SHA-%d", 256*int(d.Mechanism))
		}
	}
}
