package deploy_test

import (
	"testing"

	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
	"github.com/leatlog/leat/stream/internal/lifecycle/deploy"
)

func TestAddingLoadFirst(t *testing.T) {
	for _, test := range []struct {
		name, topicID       string
		offset, loadedUntil int64
		want                deploy.Class
	}{
		{"after reading the topic", "first", 5, 0, deploy.Incompatible},
		{"before the first record", "first", 0, 0, deploy.Safe},
		{"in a rollback", "first", 5, 3, deploy.Safe},
		{"to a recreated topic", "second", 5, 0, deploy.Safe},
	} {
		old, next := running(), running()
		old.Topics[0].ID = "first"
		next.Topics[0].ID = test.topicID
		next.Topics[0].LoadFirst = true
		commits := deploy.Commits{}
		commits.Add("orders", 0, test.offset, checkpoint.Checkpoint{Input: checkpoint.Input{Clock: &checkpoint.Clock{LoadedUntil: test.loadedUntil}}})
		if got := deploy.NewComparison(old, next, &deploy.History{Commits: commits}); got.Class != test.want {
			t.Errorf("%s: want %s, got:\n%s", test.name, test.want, got)
		}
	}
}
