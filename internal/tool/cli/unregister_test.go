package cli

import (
	"fmt"
	"regexp"
	"testing"

	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
)

func TestUnregisterSaysHowToShrinkAClusterOfThree(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	c := startMovingCluster(t, 3)
	c.do("topic create orders --partitions 3")
	c.awaitReplicas(3)
	c.produce(100)
	leaving := c.Node(2).Running().NodeID()
	unregister := func() error {
		_, err := runCluster("unregister", fmt.Sprint(leaving), "--bootstrap", c.Addr, "--timeout", "3s")
		return err
	}
	refusal := unregister()
	if !errorSays(refusal, "still has replicas") {
		t.Fatalf("unregister returned %v", refusal)
	}
	for _, remedy := range regexp.MustCompile("`leat (.*?)`").FindAllStringSubmatch(refusal.Error(), -1) {
		c.do(remedy[1])
	}
	c.awaitReplicas(2, leaving)
	c.Node(2).Kill()
	await.True(t, "the drained broker to be unregistered", func() bool { return unregister() == nil })
	c.produce(100)
	c.checkRecords()
}
