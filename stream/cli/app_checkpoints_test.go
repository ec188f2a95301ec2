package cli

import (
	"strings"
	"testing"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/testenv/clitest"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
)

func TestDescribeShowsCheckpoints(t *testing.T) {
	t.Parallel()
	l := newLeat(t)
	id := clitest.Name("shop")
	in := clitest.Name("in")
	l.Run("", "topic", "create", in, "--partitions", "3", "--replication-factor", "1")
	metadata, err := checkpoint.Checkpoint{Task: checkpoint.Task{StreamTime: 1769860800000}}.Encode()
	if err != nil {
		t.Fatal(err)
	}
	c, err := client.New(client.Config{Bootstrap: []string{l.Addr}})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	err = c.CommitOffsets(t.Context(), id, map[client.Partition]client.Offset{
		{Topic: in, Partition: 0}: {LeaderEpoch: -1, Metadata: metadata[:len(metadata)-3]},
		{Topic: in, Partition: 1}: {LeaderEpoch: -1, Metadata: metadata},
		{Topic: in, Partition: 2}: {LeaderEpoch: -1},
	})
	if err != nil {
		t.Fatal(err)
	}
	for command, texts := range map[string][]string{
		"app list":                         {id},
		"app describe " + id:               {"is damaged", "leat app reset " + id},
		"app describe --checkpoints " + id: {"is damaged", "Task.StreamTime", "2026-01-31T12:00:00Z", "another program"},
	} {
		out := l.Run("", strings.Fields(command)...)
		for _, want := range texts {
			if !strings.Contains(out, want) {
				t.Errorf("leat %s: no %q in\n%s", command, want, out)
			}
		}
	}
}
