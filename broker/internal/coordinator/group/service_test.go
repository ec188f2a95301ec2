package group

import (
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Leat 0.2 allowed adding partitions to the offsets topic. A group that moved left a copy behind, which can't be deleted.
func TestGroupsLeftBehindByAResizeAreHidden(t *testing.T) {
	const stays, moves = "b", "a" // with two partitions
	s := newScript(t)
	s.lead()
	service := s.service.(*Service)
	for _, id := range []string{stays, moves} {
		service.OffsetCommit(&kmsg.OffsetCommitRequest{Version: 8, Group: id, Generation: -1, Topics: []kmsg.OffsetCommitRequestTopic{{
			Topic: "t", Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: 5}},
		}}}, func([]int16) {})
	}
	s.drain()
	service.shards.TopicSize = func() int32 { return 2 }

	var listed, measured []string
	service.ListGroups(&kmsg.ListGroupsRequest{}, func(r *kmsg.ListGroupsResponse) {
		for _, g := range r.Groups {
			listed = append(listed, g.Group)
		}
	})
	service.EachCommitted(func(c Committed) { measured = append(measured, c.GroupID) })
	if want := []string{stays}; !slices.Equal(listed, want) || !slices.Equal(measured, want) {
		t.Errorf("%q are listed and %q have offsets, want %q", listed, measured, want)
	}
}
