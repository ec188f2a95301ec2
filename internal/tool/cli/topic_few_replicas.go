package cli

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/leatlog/leat/internal/security/printable"
	"github.com/leatlog/leat/internal/tool/command"
	"github.com/leatlog/leat/internal/tool/inspect"
)

// replicationFactors returns the lowest number of replicas among the partitions of each topic.
func replicationFactors(topics ...topicJSON) map[string]int {
	factors := map[string]int{}
	for _, t := range topics {
		for n, p := range t.Partitions {
			if n == 0 || len(p.Replicas) < factors[t.Name] {
				factors[t.Name] = len(p.Replicas)
			}
		}
	}
	return factors
}

// warnAboutFewReplicas warns about each topic whose replication factor is below the cluster's default.
// It writes to the standard error, so that scripts can still parse the output.
func warnAboutFewReplicas(ctx context.Context, s *command.Session, factors map[string]int) {
	if len(factors) == 0 {
		return
	}
	standard, known := inspect.DefaultReplicationFactor(ctx, s.Client)
	if !known {
		return
	}
	for _, name := range slices.Sorted(maps.Keys(factors)) {
		if factors[name] >= standard {
			continue
		}
		fmt.Fprintf(s.Cmd.ErrOrStderr(), "warning: topic %[1]s has fewer replicas (%[2]d) than the cluster's default (%[3]d). "+
			"Add replicas with `leat topic alter %[1]s --replication-factor %[3]d`\n", printable.String(name), factors[name], standard)
	}
}
