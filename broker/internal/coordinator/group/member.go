package group

import (
	"bytes"
	"cmp"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

type member struct {
	id                   string
	instanceID           *string
	clientID, clientHost string
	sessionTimeout       time.Duration
	rebalanceTimeout     time.Duration
	protocols            []Protocol
	assignment           []byte

	// expires is when the session ends. A member doesn't expire while it is waiting for a response, unless it is new,
	// since a new member's client may have disappeared.
	expires time.Time
	isNew   bool
	// joining and syncing respond to the member's waiting JoinGroup and SyncGroup requests. Each is nil if no such
	// request is waiting.
	joining func(*kmsg.JoinGroupResponse)
	syncing func(*kmsg.SyncGroupResponse)
	// syncPending reports that the member has not sent SyncGroup since the join phase ended.
	syncPending bool
	// order numbers the members in the order they joined. It is used to choose the next leader.
	order int64
}

func (m *member) waiting() bool { return m.joining != nil || m.syncing != nil }

// heard renews the member's session, after a request has shown that the member is alive.
func (m *member) heard(now time.Time) { m.expires = now.Add(m.sessionTimeout) }

// sameProtocols reports whether the protocols have not changed.
func (m *member) sameProtocols(other []Protocol) bool {
	return slices.EqualFunc(m.protocols, other, func(a, b Protocol) bool {
		return a.Name == b.Name && bytes.Equal(a.Metadata, b.Metadata)
	})
}

// metadata returns the subscription of the member for a protocol.
func (m *member) metadata(protocol string) []byte {
	for _, p := range m.protocols {
		if p.Name == protocol {
			return p.Metadata
		}
	}
	return []byte{}
}

func (m *member) answerSync(r *kmsg.SyncGroupResponse) {
	if answer := m.syncing; answer != nil {
		m.syncing = nil
		answer(r)
	}
}

// instances maps the instance IDs of a group's static members to their member IDs.
type instances map[string]string

// check returns an error if a request names an instance that doesn't belong to the member.
func (s instances) check(memberID string, instanceID *string) *kerr.Error {
	if instanceID == nil {
		return nil
	}
	switch holder, ok := s[*instanceID]; {
	case !ok:
		return kerr.UnknownMemberID
	case holder != memberID:
		return kerr.FencedInstanceID
	}
	return nil
}

// placeOf returns the member ID under which the group knows a client. Static members are looked up by instance ID,
// because they have no member ID after a restart.
func (s instances) placeOf(memberID string, instanceID *string) string {
	if instanceID == nil {
		return memberID
	}
	return cmp.Or(s[*instanceID], memberID)
}
