package deploy_test

import (
	"fmt"
	"testing"

	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/stream/internal/lifecycle/deploy"
	"github.com/leatlog/leat/stream/internal/manifest"
)

// If every input reported every output, a plan of this size would make other apps' deploys hold millions of names.
func TestFollowRepeatsReportsEachOutputOnce(t *testing.T) {
	const topics = 3000
	var m manifest.Manifest
	hub := manifest.Operator{Name: "hub"}
	for i := range topics {
		topic := fmt.Sprint("t", i)
		hub.Inputs = append(hub.Inputs, "from-"+topic)
		m.Operators = append(m.Operators, manifest.Operator{Name: "from-" + topic, Role: prop.Source, Topic: topic},
			manifest.Operator{Name: "to-" + topic, Role: prop.Sink, Calls: prop.NoCalls, Topic: topic, Inputs: []string{"hub"}})
	}
	m.Operators = append(m.Operators, hub)
	follow, reported := deploy.FollowRepeats(&m), 0
	for i := range topics {
		reported += len(follow(fmt.Sprint("t", i)).PassedOn)
	}
	if reported != topics {
		t.Errorf("%d outputs were reported, want %d", reported, topics)
	}
}
