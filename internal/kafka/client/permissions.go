package client

import (
	"context"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// TopicAccess reports whether the client may describe all the named topics, and whether it may read them all
// (KIP-430). read is false if the cluster doesn't report permissions, for example because a topic doesn't exist.
func (c *Client) TopicAccess(ctx context.Context, names []string) (describe, read bool, err error) {
	topics, err := c.topicPermissions(ctx, names)
	if err != nil {
		return false, false, err
	}
	describe, read = true, len(topics) == len(names)
	for _, t := range topics {
		describe = describe && t.ErrorCode != kerr.TopicAuthorizationFailed.Code
		read = read && describe && t.AuthorizedOperations&(1<<kmsg.ACLOperationRead) != 0
	}
	return describe, read, nil
}

// Undeletable returns the named topics that the client isn't allowed to delete (KIP-430), in sorted order. It omits
// topics whose permissions the cluster doesn't report.
func (c *Client) Undeletable(ctx context.Context, names []string) (denied []string, err error) {
	var topics []kmsg.MetadataResponseTopic
	err = c.patience().retry(ctx, func() error {
		topics, err = c.topicPermissions(ctx, names)
		return err
	})
	for _, t := range topics {
		// A cluster that does not report the operations sends a negative number. Otherwise it reports at least Describe.
		if t.ErrorCode == 0 && t.AuthorizedOperations > 0 && t.AuthorizedOperations&(1<<kmsg.ACLOperationDelete) == 0 {
			denied = append(denied, textOf(t.Topic))
		}
	}
	slices.Sort(denied)
	return denied, err
}

// topicPermissions returns the topics' metadata, including the client's authorized operations.
func (c *Client) topicPermissions(ctx context.Context, names []string) ([]kmsg.MetadataResponseTopic, error) {
	req := kmsg.NewPtrMetadataRequest()
	req.IncludeTopicAuthorizedOperations = true
	req.Topics = []kmsg.MetadataRequestTopic{}
	for _, name := range names {
		req.Topics = append(req.Topics, kmsg.MetadataRequestTopic{Topic: &name})
	}
	resp, err := req.RequestWith(ctx, c.kgo)
	if err != nil {
		return nil, fmt.Errorf("client: permissions for topics: %w", c.closedOr(err))
	}
	return resp.Topics, nil
}

// ClusterHidden reports whether the client lacks permission to describe the cluster (KIP-430). Unlike a denied
// request, this check leaves no entry in the audit log. It returns false if the cluster doesn't answer.
func (c *Client) ClusterHidden(ctx context.Context) bool {
	req := kmsg.NewPtrDescribeClusterRequest()
	req.IncludeClusterAuthorizedOperations = true
	resp, err := req.RequestWith(ctx, c.kgo)
	// A cluster that does not report the operations sends a negative number.
	return err == nil && resp.ErrorCode == 0 && resp.ClusterAuthorizedOperations >= 0 &&
		resp.ClusterAuthorizedOperations&(1<<kmsg.ACLOperationDescribe) == 0
}
