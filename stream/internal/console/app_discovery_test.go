package console

import (
	"testing"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
)

// If a failed lookup were cached, a stopped app would stay hidden for the rest of the session.
func TestFailedAppLookupIsNotCached(t *testing.T) {
	c, err := New(Config{})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	closed, err := client.New(client.Config{Bootstrap: []string{"127.0.0.1:1"}})
	if err != nil {
		t.Fatal(err)
	}
	closed.Close()

	name := plan.ManifestTopicName("shop")
	now := &snapshot{topics: map[string]*client.Topic{name: {Name: name}}}
	now.ends = map[client.Partition]int64{{Topic: name}: startRecords + 1}
	s := &session{console: c, ctx: t.Context(), client: closed}
	s.findApps(now)
	if len(s.isPlan) > 0 {
		t.Errorf("the session cached %v", s.isPlan)
	}
}
