package cli

import (
	"strings"
	"testing"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/testenv/slow"
)

func TestTopicCommandsWarnAboutFewReplicas(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	cluster := brokertest.StartCluster(t, 3)
	l := leatAt(t, strings.Join(cluster.Addrs(), ","))
	for _, command := range []string{"topic create safe", "topic describe safe", "topic list"} {
		if out := l.Run("", strings.Fields(command)...); strings.Contains(out, "warning") {
			t.Errorf("leat %s warns:\n%s", command, out)
		}
	}
	const remedy = "leat topic alter single --replication-factor 3"
	for _, command := range []string{"topic create single --replication-factor 1", "topic describe single", "topic list"} {
		if out := l.Run("", strings.Fields(command)...); !strings.Contains(out, remedy) {
			t.Errorf("leat %s does not show the remedy:\n%s", command, out)
		}
	}
	l.Run("", strings.Fields(remedy)[1:]...)
	waitUntil(t, "the warning to end", func() bool { return !strings.Contains(l.Run("", "topic", "list"), "warning") })
}
