package plan

import (
	"slices"
	"testing"

	"github.com/leatlog/leat/state"
)

func TestNeighbours(t *testing.T) {
	topics := []string{"shop-plan", "shop-eu-plan", "shop-eu-rebuild-0123abcd-plan", "shop-eu-north-plan", "shop-us-plan", "shop-eu-orders"}
	if got := Neighbours("shop-eu", topics); !slices.Equal(got, []string{"shop", "shop-eu-north"}) {
		t.Errorf("the neighbours of shop-eu are %v", got)
	}
}

func TestCreatedNames(t *testing.T) {
	rebuild := RebuildApp("shop", "0123abcd")
	for _, app := range []string{"shop", rebuild} {
		for _, topic := range []string{
			RepartitionTopic(app, "a"), SinkTopic(app, "a"), ChangelogTopic(app, state.Spec{Name: "a"}), RedriveTopic(app, "orders"),
			FeedTopic(app, "a"), PositionTopic(app, "a"), ManifestTopicName(app), ProgressTopic(app),
		} {
			if !Owns("shop", topic) || !IsCreatedName("shop", topic) {
				t.Errorf("%s doesn't count as a topic of app shop", topic)
			}
		}
	}
	for _, topic := range []string{"shop", "shop-payments", "shop-eu-plan", "shop-eu-plan-progress", "shopping-a-changelog", "payroll"} {
		if IsCreatedName("shop", topic) {
			t.Errorf("%s counts as a topic that Leat has created for app shop", topic)
		}
	}
}
