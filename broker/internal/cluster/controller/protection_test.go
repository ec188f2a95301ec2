package controller

import (
	"maps"
	"strings"
	"testing"

	"github.com/cockroachdb/datadriven"

	"github.com/leatlog/leat/internal/kafka/metadata"
)

// commitLine runs a script command that is written as "command flags: input", commits it, and returns the output.
func (w *world) commitLine(line string) string {
	head, input, _ := strings.Cut(line, ": ")
	words := strings.Fields(head)
	d := &datadriven.TestData{Cmd: words[0], Input: input}
	for _, flag := range words[1:] {
		d.CmdArgs = append(d.CmdArgs, datadriven.CmdArg{Key: flag})
	}
	w.out.Reset()
	w.command(d)
	if len(w.queue) > 0 {
		w.commit(len(w.queue))
	}
	return w.out.String()
}

func oneBrokerAfter(t *testing.T, lines ...string) *world {
	w := newWorld(t)
	for _, line := range append([]string{"lead", "register", "heartbeat"}, lines...) {
		if out := w.commitLine(line); strings.Contains(out, "key:leat.protected") && !strings.Contains(out, "resource:group") {
			t.Errorf("the protection is stored in another form than in earlier releases: %s", out)
		}
	}
	return w
}

func TestProtection(t *testing.T) {
	const (
		events  = "retention.ms=-1"
		vault   = "cleanup.policy=compact"
		limited = "retention.ms=1000 cleanup.policy=compact,delete"
		refused = "POLICY_VIOLATION (Topic 't' is protected"
		allowed = "t ok"
	)
	for _, c := range []struct{ settings, request, want string }{
		{events, "delete: t", refused},
		{events, "delete: id-of t", refused},
		{events, "alter: t retention.ms=0", refused},
		{events, "alter validate: t retention.ms=1", refused},
		{events, "alter: t retention.bytes=1", refused},
		{events, "alter: t -retention.ms", refused},
		{events, "alter: t cleanup.policy=compact", refused},
		{events, "alter: t cleanup.policy+=compact", refused},
		{events, "alter: t unclean.leader.election.enable=TRUE", refused},
		{events, "alter: t -leat.protected", refused},
		{events, "alter: t leat.protected=false retention.ms=1", refused},
		{events, "replace: t segment.ms=1", refused},
		{events, "replace: t segment.ms=1 retention.ms=-1", allowed},
		{events, "alter validate: t leat.protected=false", allowed},
		{events, "alter: t max.message.bytes=100 retention.bytes=-2", allowed},
		{vault, "alter: t cleanup.policy+=delete", refused},
		{vault, "alter: t -cleanup.policy", refused},
		{vault, "alter: t max.compaction.lag.ms=1 delete.retention.ms=1 retention.ms=1", allowed},
		{limited, "alter: t retention.ms=999", refused},
		{limited, "alter: t retention.ms=1001", allowed},
		{limited, "alter: t cleanup.policy-=delete", allowed},
	} {
		t.Run(c.request, func(t *testing.T) {
			w := oneBrokerAfter(t, "create: t leat.protected=TRUE "+c.settings)
			before := w.committed.TopicConfig("t")
			if out := w.commitLine(c.request); !strings.Contains(out, c.want) {
				t.Fatalf("got %s, want %s", out, c.want)
			}
			after := w.committed.TopicConfig("t")
			if !metadata.IsProtected(after) || (c.want == refused && !maps.Equal(before, after)) {
				t.Errorf("the settings have changed from %v to %v", before, after)
			}
			w.commitLine("alter: t leat.protected=false")
			if out := w.commitLine(c.request); !strings.Contains(out, allowed) {
				t.Errorf("without the protection: %s", out)
			}
		})
	}
}

func TestProtectedTopicInheritsNoLossyDefault(t *testing.T) {
	defaults := map[string]string{cleanupPolicy: "compact", retentionMs: "1", retentionBytes: "1", uncleanEnable: "true"}
	for _, lines := range [][]string{
		{"create: t leat.protected=true"},
		{"create: t", "alter: t leat.protected=true"},
		{"create: t leat.protected=true", "replace: t retention.ms=-1"},
	} {
		config, err := metadata.ParseTopicConfig(defaults, oneBrokerAfter(t, lines...).committed.TopicConfig("t"))
		if err != nil || config.Compact || config.RetentionMs >= 0 || config.RetentionBytes >= 0 || config.UncleanLeaderElection {
			t.Errorf("after %q: %+v, %v", lines, config, err)
		}
	}
}
