package client

import (
	"context"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/metadata"
)

// TopicAccess reports whether the client may describe all the named topics, and lists those that it may not read (KIP-430). For
// the topics in outputs, permission to write counts as well. A topic also counts as unreadable if the cluster doesn't report its
// permissions, for example because it doesn't exist.
func (c *Client) TopicAccess(ctx context.Context, names, outputs []string) (describe bool, unreadable []string, err error) {
	if len(names) == 0 {
		return true, nil, nil
	}
	topics, err := c.topicPermissions(ctx, names)
	describe = err == nil
	readable := map[string]bool{}
	for _, t := range topics {
		describe = describe && t.ErrorCode != kerr.TopicAuthorizationFailed.Code
		writesOutput := slices.Contains(outputs, textOf(t.Topic)) && t.AuthorizedOperations&(1<<kmsg.ACLOperationWrite) != 0
		readable[textOf(t.Topic)] = writesOutput || t.AuthorizedOperations&(1<<kmsg.ACLOperationRead) != 0
	}
	return describe, slices.DeleteFunc(slices.Clone(names), func(name string) bool { return readable[name] }), err
}

// Denied returns the named topics on which the client isn't allowed an operation (KIP-430), in sorted order. The topics
// needn't exist. It omits those whose permissions the cluster doesn't report.
func (c *Client) Denied(ctx context.Context, operation kmsg.ACLOperation, names ...string) (denied []string, err error) {
	if len(names) == 0 {
		return nil, nil
	}
	topics, err := c.patience().get(ctx, func() ([]kmsg.MetadataResponseTopic, error) { return c.topicPermissions(ctx, names) })
	for _, t := range topics {
		// A cluster that does not report the operations sends a negative number. Otherwise it reports at least Describe.
		lacksOperation := t.AuthorizedOperations > 0 && t.AuthorizedOperations&(1<<operation) == 0
		if lacksOperation || t.ErrorCode == kerr.TopicAuthorizationFailed.Code {
			denied = append(denied, textOf(t.Topic))
		}
	}
	slices.Sort(denied)
	return denied, err
}

// ReadsEverything reports whether the client may read the cluster's offsets topic, which only a wildcard allows in
// practice. Asking for all topics leaves no entry in the audit log.
func (c *Client) ReadsEverything(ctx context.Context) (bool, error) {
	topics, err := c.topicPermissions(ctx, nil)
	return slices.ContainsFunc(topics, func(t kmsg.MetadataResponseTopic) bool {
		return textOf(t.Topic) == metadata.OffsetsTopic && t.AuthorizedOperations&(1<<kmsg.ACLOperationRead) != 0
	}), err
}

// ACLs returns the ACLs that match a filter. The error wraps [kerr.SecurityDisabled] if the cluster has no authorizer.
func (c *Client) ACLs(ctx context.Context, f metadata.ACLFilter) (acls []metadata.ACL, err error) {
	req := kmsg.DescribeACLsRequest{
		ResourceType: f.ResourceType, ResourceName: f.ResourceName, ResourcePatternType: f.ResourcePatternType,
		Principal: f.Principal, Host: f.Host, Operation: f.Operation, PermissionType: f.PermissionType,
	}
	resp, err := c.call(ctx, c.kgo, &req)
	if err != nil {
		return nil, fmt.Errorf("client: list ACLs: %w", err)
	}
	for _, r := range resp.Resources {
		for _, a := range r.ACLs {
			acls = append(acls, metadata.ACL{
				Resource: r.ResourceType, Pattern: r.ResourcePatternType, Name: r.ResourceName,
				Principal: a.Principal, Host: a.Host, Operation: a.Operation, Permission: a.PermissionType,
			})
		}
	}
	return acls, nil
}

// topicPermissions returns the topics' metadata, including the client's authorized operations. Without names, it returns
// all topics that the client may describe.
func (c *Client) topicPermissions(ctx context.Context, names []string) ([]kmsg.MetadataResponseTopic, error) {
	req := topicsRequest(names)
	req.IncludeTopicAuthorizedOperations = true
	resp, err := req.RequestWith(ctx, c.kgo)
	if err != nil {
		return nil, fmt.Errorf("client: permissions for topics: %w", c.closedOr(err))
	}
	return resp.Topics, nil
}

// ClusterDenies reports whether the client isn't allowed an operation on the cluster (KIP-430). Unlike a denied
// request, this check leaves no entry in the audit log. It returns false if the cluster doesn't answer.
func (c *Client) ClusterDenies(ctx context.Context, operation kmsg.ACLOperation) bool {
	req := kmsg.NewPtrDescribeClusterRequest()
	req.IncludeClusterAuthorizedOperations = true
	resp, err := c.call(ctx, c.kgo, req)
	// A cluster that does not report the operations sends a negative number.
	return err == nil && resp.ClusterAuthorizedOperations >= 0 && resp.ClusterAuthorizedOperations&(1<<operation) == 0
}

// ClusterHidden reports whether the client lacks permission to describe the cluster. See [Client.ClusterDenies].
func (c *Client) ClusterHidden(ctx context.Context) bool {
	return c.ClusterDenies(ctx, kmsg.ACLOperationDescribe)
}
