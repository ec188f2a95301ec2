package controller

import (
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/kafka/wire"
)

// maxConfigBytes is the maximum size of a setting's value.
const maxConfigBytes = 64 << 10

// normalizeConfig validates a topic's complete configuration and returns it in canonical form.
func (c *Controller) normalizeConfig(topic string, config map[string]string) (map[string]string, *kerr.Error) {
	if err := checkSizes(config); err != nil {
		return nil, err
	}
	config, err := metadata.NormalizeTopicConfig(config)
	if err == nil {
		_, err = metadata.ParseTopicConfig(c.topicDefaults(), config)
	}
	if err != nil {
		return nil, invalidConfig(err)
	}
	return pinIfInternal(topic, config)
}

func checkSizes(config map[string]string) *kerr.Error {
	for _, name := range metadata.ConfigNames(config) {
		if size := len(config[name]); size > maxConfigBytes {
			return wire.Errorf(kerr.InvalidConfig, "The value of %.100s is %d bytes long, but at most %d are allowed.", name, size, maxConfigBytes)
		}
	}
	return nil
}

// invalidConfig returns the error for the client, with the same message as Kafka.
func invalidConfig(err error) *kerr.Error {
	if err == nil {
		return nil
	}
	return wire.Errorf(kerr.InvalidConfig, "%s", strings.Replace(err.Error(), metadata.ErrConfig.Error()+": ", "", 1))
}

// noteConfigsWithoutEffect issues a notice for each change that gives an ignored setting a non-default value.
func (c *Controller) noteConfigsWithoutEffect(changes []metadata.Change) {
	for _, change := range changes {
		if set, ok := change.(*metadata.ConfigChange); ok && set.Value != nil {
			if key, ok := set.Resource.LookupKey(set.Key); ok && key.Unused != "" && *set.Value != key.Default {
				c.note(ConfigWithoutEffect{Resource: set.Resource, Name: set.Name, Key: set.Key, Reason: key.Unused})
			}
		}
	}
}

// configEdit changes the configurations of the resources in a request.
type configEdit struct {
	c         *Controller
	counts    map[configResource]int
	left      *budget
	newGroups int // groups that are being configured for the first time
}

type configResource struct {
	kind kmsg.ConfigResourceType
	name string
}

// change replaces a resource's configuration with the result of next.
func (e *configEdit) change(r configResource, next func(*configTarget) (map[string]string, *kerr.Error)) *kerr.Error {
	t, err := e.c.target(r.kind, r.name, e.counts[r])
	if err != nil {
		return err
	}
	config, err := next(&t)
	if err != nil {
		return err
	}
	if config, err = e.c.normalizeTargetConfig(&t, config); err != nil {
		return err
	}
	var changes []metadata.Change
	for _, key := range metadata.ConfigNames(t.was) {
		if _, ok := config[key]; !ok {
			changes = append(changes, t.change(key, nil))
		}
	}
	for _, key := range metadata.ConfigNames(config) {
		value := config[key]
		if old, ok := t.was[key]; !ok || old != value {
			changes = append(changes, t.change(key, &value))
		}
	}
	newGroup := t.resource == metadata.GroupResource && len(t.was) == 0 && len(config) > 0
	if newGroup && e.c.image.ConfiguredGroupCount()+e.newGroups >= maxConfiguredGroups {
		return wire.Errorf(kerr.PolicyViolation, "At most %d groups can have a configuration. Remove the configurations of unused groups.", maxConfiguredGroups)
	}
	if err := e.left.take(changes); err != nil {
		return err
	}
	if newGroup {
		e.newGroups++
	}
	return nil
}

func (c *Controller) incrementalAlterConfigs(request *kmsg.IncrementalAlterConfigsRequest, response *kmsg.IncrementalAlterConfigsResponse) *kerr.Error {
	edit := configEdit{c: c, left: newBudget(), counts: countBy(request.Resources, func(r *kmsg.IncrementalAlterConfigsRequestResource) configResource {
		return configResource{r.ResourceType, r.ResourceName}
	})}
	for _, r := range request.Resources {
		result := kmsg.IncrementalAlterConfigsResponseResource{ResourceType: r.ResourceType, ResourceName: r.ResourceName}
		err := edit.change(configResource{r.ResourceType, r.ResourceName}, func(t *configTarget) (map[string]string, *kerr.Error) { return t.alter(r.Configs) })
		setError(&result.ErrorCode, &result.ErrorMessage, err)
		response.Resources = append(response.Resources, result)
	}
	if !request.ValidateOnly {
		c.proposeConfigs(edit.left.taken)
	}
	return nil
}

// alterConfigs replaces the whole configuration of each resource. A topic stays protected if the request omits that
// setting.
func (c *Controller) alterConfigs(request *kmsg.AlterConfigsRequest, response *kmsg.AlterConfigsResponse) *kerr.Error {
	edit := configEdit{c: c, left: newBudget(), counts: countBy(request.Resources, func(r *kmsg.AlterConfigsRequestResource) configResource {
		return configResource{r.ResourceType, r.ResourceName}
	})}
	for _, r := range request.Resources {
		result := kmsg.AlterConfigsResponseResource{ResourceType: r.ResourceType, ResourceName: r.ResourceName}
		err := edit.change(configResource{r.ResourceType, r.ResourceName}, func(t *configTarget) (map[string]string, *kerr.Error) {
			next := map[string]string{}
			if metadata.IsProtected(t.was) {
				next[metadata.ProtectedKey] = "true"
			}
			for _, kv := range r.Configs {
				if kv.Value == nil {
					return nil, wire.Errorf(kerr.InvalidRequest, "Null value not supported for : %.100s", kv.Name)
				}
				next[kv.Name] = *kv.Value
			}
			return next, nil
		})
		setError(&result.ErrorCode, &result.ErrorMessage, err)
		response.Resources = append(response.Resources, result)
	}
	if !request.ValidateOnly {
		c.proposeConfigs(edit.left.taken)
	}
	return nil
}

// alter returns a copy of the target's configuration with ops applied.
func (t *configTarget) alter(ops []kmsg.IncrementalAlterConfigsRequestResourceConfig) (map[string]string, *kerr.Error) {
	next := maps.Clone(t.was)
	if next == nil {
		next = map[string]string{}
	}
	seen := map[string]bool{}
	for _, op := range ops {
		if seen[op.Name] {
			return nil, wire.Errorf(kerr.InvalidRequest, "Error due to duplicate config keys: %.100s", op.Name)
		}
		seen[op.Name] = true
		if _, known := t.resource.LookupKey(op.Name); !known && op.Op == kmsg.IncrementalAlterConfigOpDelete {
			continue // not an error: Kafka's tools remove throttles even if none are set
		}
		key, err := t.key(op.Name)
		if err != nil {
			return nil, err
		}
		if op.Op == kmsg.IncrementalAlterConfigOpDelete {
			delete(next, op.Name)
			continue
		}
		if op.Value == nil {
			return nil, wire.Errorf(kerr.InvalidRequest, "Null value not supported for : %s", op.Name)
		}
		switch op.Op {
		case kmsg.IncrementalAlterConfigOpSet:
			next[op.Name] = *op.Value
		case kmsg.IncrementalAlterConfigOpAppend, kmsg.IncrementalAlterConfigOpSubtract:
			if key.Type != metadata.ListConfig {
				return nil, wire.Errorf(kerr.InvalidConfig, "Can't APPEND or SUBTRACT to key %s because its type is not LIST.", op.Name)
			}
			current, ok := next[op.Name]
			if !ok {
				current = key.Default
			}
			next[op.Name] = alterList(current, *op.Value, op.Op == kmsg.IncrementalAlterConfigOpAppend)
		default:
			return nil, wire.Errorf(kerr.InvalidRequest, "Unknown operation %d for %s", op.Op, op.Name)
		}
	}
	return next, nil
}

// alterList adds items to the value of a list, or removes them.
func alterList(current, items string, add bool) string {
	list := metadata.SplitList(current)
	for _, item := range metadata.SplitList(items) {
		n := slices.Index(list, item)
		switch {
		case add && n < 0:
			list = append(list, item)
		case !add && n >= 0:
			list = slices.Delete(list, n, n+1)
		}
	}
	return strings.Join(list, ",")
}
