package client

import (
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// TopicAccess reports whether the client may describe all of these topics, and whether it may read all of them (KIP-430). read is
// false if the cluster does not tell, as for a topic that does not exist.
func (c *Client) TopicAccess(ctx context.Context, names []string) (describe, read bool, err error) {
	req := kmsg.NewPtrMetadataRequest()
	req.IncludeTopicAuthorizedOperations, req.Topics = true, []kmsg.MetadataRequestTopic{}
	for _, name := range names {
		req.Topics = append(req.Topics, kmsg.MetadataRequestTopic{Topic: &name})
	}
	resp, err := req.RequestWith(ctx, c.kgo)
	if err != nil {
		return false, false, fmt.Errorf("client: permissions for topics: %w", c.closedOr(err))
	}
	describe, read = true, len(resp.Topics) == len(names)
	for _, t := range resp.Topics {
		describe = describe && t.ErrorCode != kerr.TopicAuthorizationFailed.Code
		read = read && describe && t.AuthorizedOperations&(1<<kmsg.ACLOperationRead) != 0
	}
	return describe, read, nil
}

// ClusterHidden reports whether the cluster says that the client may not describe it (KIP-430). Unlike a denied request, this
// question leaves no line in the audit log. The result is false if the cluster does not answer.
func (c *Client) ClusterHidden(ctx context.Context) bool {
	req := kmsg.NewPtrDescribeClusterRequest()
	req.IncludeClusterAuthorizedOperations = true
	resp, err := req.RequestWith(ctx, c.kgo)
	// A cluster that does not report the operations sends a negative number.
	return err == nil && resp.ErrorCode == 0 && resp.ClusterAuthorizedOperations >= 0 &&
		resp.ClusterAuthorizedOperations&(1<<kmsg.ACLOperationDescribe) == 0
}
