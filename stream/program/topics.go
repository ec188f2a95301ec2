package program

import (
	"context"
	"fmt"
	"strings"

	"github.com/leatlog/leat/stream/admin"
	"github.com/leatlog/leat/topology"
)

// prepareTopics creates any missing topics that the topology reads, writes or declares. If create is false, it
// instead returns an error that lists the commands to create them.
func (r *Running) prepareTopics(ctx context.Context, built *topology.Plan, create bool) error {
	config := r.Config
	config.Logger = r.log // on a terminal, the app's logger shows only problems
	report, err := admin.CreateTopics(ctx, built, config, admin.CreateTopicsOptions{DryRun: !create})
	if err != nil {
		return err
	}
	if !create && len(report.Commands) > 0 {
		return fmt.Errorf("topics are missing: create them with:\n  %s", strings.Join(report.Commands, "\n  "))
	}
	return nil
}
