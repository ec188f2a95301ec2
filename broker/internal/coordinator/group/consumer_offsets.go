package group

import "github.com/twmb/franz-go/pkg/kerr"

// validateMember checks the epoch of a member.
func (c *consumerGroup) validateMember(id string, epoch int32) *kerr.Error {
	m := c.members[id]
	switch {
	case m == nil:
		return kerr.UnknownMemberID
	case epoch == m.epoch:
		return nil
	case m.classic != nil:
		return kerr.IllegalGeneration
	}
	return kerr.StaleMemberEpoch
}

// validateCommit checks whether a request may commit offsets. If the group has no members, any
// client may.
func (c *consumerGroup) validateCommit(r *CommitRequest) *kerr.Error {
	if r.Generation < 0 && len(c.members) == 0 {
		return nil
	}
	if m := c.members[r.MemberID]; m != nil && m.classic == nil && r.Old && r.Transaction == nil {
		return kerr.UnsupportedVersion
	}
	return c.validateMember(r.MemberID, r.Generation)
}

// orEmpty returns *s, or "" if s is nil.
func orEmpty(s *string) string {
	if s == nil {
		return ""
	}
	return *s
}
