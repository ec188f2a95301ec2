package cut

import (
	"fmt"
	"testing"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
	"github.com/leatlog/leat/stream/internal/lifecycle/deploy"
	"github.com/leatlog/leat/topology/serde"
)

// times has a partition's event times before and after the serving program's commit.
type times struct{ processed, unread []int64 }

func choose(topics map[string][]times, groups []plan.MergedInputs) (plan.Offsets, error) {
	newCodec := func(*serde.Registry) *plan.Codec {
		return &plan.Codec{Time: func(r *plan.Record) (int64, bool, error) { return r.Timestamp, true, nil }}
	}
	var sub plan.SubTopology
	in := Input{Served: deploy.Commits{}, Ends: plan.Offsets{}}
	for topic, partitions := range topics {
		sub.Sources = append(sub.Sources, plan.Source{Topic: plan.Topic{Name: topic, NewCodec: newCodec}, Ordered: true, Guards: plan.Guards{JumpMS: 100}})
		for i, p := range partitions {
			in.Served.Add(topic, int32(i), int64(len(p.processed)), checkpoint.Initial())
			in.Ends.Set(topic, int32(i), int64(len(p.processed)+len(p.unread)))
		}
	}
	in.Read = func(scans []Scan) (err error) {
		for _, s := range scans {
			p := topics[s.Topic][s.Partition]
			all := append(p.processed, p.unread...)
			for offset, more := s.From, true; offset < s.Until && more && err == nil; offset++ {
				more, err = s.Visit(&plan.Record{Offset: offset, Timestamp: all[offset]})
			}
		}
		return err
	}
	c := &Chooser{pending: &deploy.Rebuild{}, plan: &plan.Physical{SubTopologies: []plan.SubTopology{sub}}, groups: groups}
	return c.Choose(in)
}

func TestChoose(t *testing.T) {
	at := func(processed int64, unread ...int64) times { return times{[]int64{processed}, unread} }
	repartitioned := []plan.MergedInputs{{Topics: []string{"a"}, Repartitioned: true}}
	chained := []plan.MergedInputs{{Topics: []string{"a", "b"}}, {Topics: []string{"b", "c"}}}
	for name, test := range map[string]struct {
		topics map[string][]times
		groups []plan.MergedInputs
		want   string
	}{
		"in step":            {map[string][]times{"a": {at(5, 3, 7), at(4, 6)}}, repartitioned, "map[]"},
		"ties":               {map[string][]times{"a": {at(5, 5, 7), at(1, 2, 5, 6, 3)}}, repartitioned, "map[a:[2 3]]"},
		"wrong clock":        {map[string][]times{"a": {at(5), at(1, 900, 2, 6)}}, repartitioned, "map[a:[0 3]]"},
		"real jump":          {map[string][]times{"a": {at(5), at(1, 2, 900, 901)}}, repartitioned, "map[a:[0 2]]"},
		"separate tasks":     {map[string][]times{"a": {at(5), at(2)}, "b": {at(1, 3), at(1, 3)}}, chained[:1], "map[b:[2]]"},
		"overlapping groups": {map[string][]times{"a": {at(9)}, "b": {at(1, 5)}, "c": {at(1, 4, 6)}}, chained, "map[b:[2] c:[2]]"},
	} {
		if got, err := choose(test.topics, test.groups); err != nil || fmt.Sprint(got) != test.want {
			t.Errorf("%s: the targets are %v (%v), want %s", name, got, err, test.want)
		}
	}
}
