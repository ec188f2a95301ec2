package handler

import (
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/broker/internal/access/limit"
	"github.com/leatlog/leat/internal/kafka/wire"
)

const (
	// recountPause is the shortest time between two recounts, and sweepPause the longest while groups grow.
	recountPause = 5 * time.Second
	sweepPause   = 10 * time.Minute
)

var errGroupMemory = wire.Errorf(kerr.PolicyViolation,
	"the groups of this client use its whole share of max.group.bytes: delete unused groups, or raise the setting")

// groupMemory divides max.group.bytes between the clients. A group counts for the client that has enlarged it last.
//
// Unlike an idle producer id, a committed offset cannot be dropped to make room: its consumer would skip or repeat records.
// So a client that has used its share cannot add more, and its existing groups continue.
//
// The coordinators do not report when a group shrinks or moves to another broker. Instead groupMemory asks them before it
// refuses a client. It is safe for concurrent use.
type groupMemory struct {
	mu      sync.Mutex
	shares  limit.Shares[wire.Client]
	groups  map[string]groupCharge
	counted time.Time
}

type groupCharge struct {
	client wire.Client
	bytes  int
}

// grow reports whether a client may add bytes to a group, and counts them if so. size returns the present size of a group.
func (m *groupMemory) grow(client wire.Client, group string, bytes, total int, now time.Time, size func(group string) int) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if since := now.Sub(m.counted).Abs(); since >= sweepPause || since >= recountPause && !m.shares.Allows(client, bytes, total) {
		m.counted = now
		for id, c := range m.groups {
			m.set(id, groupCharge{c.client, size(id)})
		}
	}
	if !m.shares.Allows(client, bytes, total) {
		return false
	}
	m.set(group, groupCharge{client, m.groups[group].bytes + bytes})
	return true
}

func (m *groupMemory) set(group string, c groupCharge) {
	if m.groups == nil {
		m.groups = map[string]groupCharge{}
	}
	old := m.groups[group]
	m.shares.Add(old.client, -old.bytes)
	m.shares.Add(c.client, c.bytes)
	if m.groups[group] = c; c.bytes == 0 {
		delete(m.groups, group)
	}
}

// chargeGroup charges the client for the memory that body adds to a group.
func (h *Handler) chargeGroup(request *wire.Request, group string, body kmsg.Request) *kerr.Error {
	limits := &h.Config.Limits
	if limits.GroupBytes == nil {
		return nil
	}
	bytes := h.Groups.Growth(group, request.ClientID, body)
	if bytes <= 0 || h.groupMemory.grow(request.Conn.Client(), group, bytes, limits.GroupBytes(), h.Now(), h.Groups.Size) {
		return nil
	}
	limits.Reached("max.group.bytes", request.Conn.Client())
	return errGroupMemory
}

// admitOffsets reports whether the client may commit offsets. Otherwise it calls refuse with the error
// codes of the partitions.
func (h *Handler) admitOffsets(request *wire.Request, group string, topics []kmsg.OffsetCommitRequestTopic, refuse func(codes []int16)) bool {
	err := h.chargeGroup(request, group, &kmsg.OffsetCommitRequest{Topics: topics})
	if err != nil {
		partitions := 0
		for _, t := range topics {
			partitions += len(t.Partitions)
		}
		refuse(slices.Repeat([]int16{err.Code}, partitions))
	}
	return err == nil
}
