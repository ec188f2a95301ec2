package maintenance

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/admin"
	"github.com/leatlog/leat/stream/internal/lifecycle/deploy"
	"github.com/leatlog/leat/stream/internal/lifecycle/scope"
)

// configWithTopology returns the app's configuration, and allows the topology's topics. The operator has chosen this program.
func (j *job) configWithTopology() stream.Config {
	cfg := *j.config
	cfg.AllowTopics = slices.Concat(cfg.AllowTopics, scope.TopicsOf(deploy.NewManifest(j.plan, cfg.AppID, nil)))
	return cfg
}

// save writes a savepoint to dir.
func (j *job) save(ctx context.Context, dir string, retire bool) error {
	// A savepoint is the only way to move an embedded broker's topics to another cluster, so include them all.
	report, err := admin.Save(ctx, j.configWithTopology(), dir, admin.SaveOptions{Retire: retire, WholeCluster: j.ownsCluster})
	if err != nil {
		return err
	}
	j.warn(report.Warnings)
	_, err = fmt.Fprintf(j.stdout, "saved %s to %s\n", strings.Join(report.Apps, ", "), dir)
	return err
}

// restore logs the consequences of restoring a savepoint, asks for confirmation on a terminal, and then restores it.
func (j *job) restore(ctx context.Context, dir string) error {
	planned, err := admin.Restore(ctx, j.configWithTopology(), dir, admin.RestoreOptions{DryRun: true})
	if err != nil {
		return err
	}
	if !j.confirm(ctx, planned.Warnings, "Restore the app?") {
		return errors.New("nothing was changed: use --yes to restore without this question")
	}
	report, err := admin.Restore(ctx, j.configWithTopology(), dir, admin.RestoreOptions{})
	if err != nil {
		return err
	}
	j.warn(slices.DeleteFunc(report.Warnings, func(warning string) bool { return slices.Contains(planned.Warnings, warning) }))
	if report.Repeated {
		_, err = fmt.Fprintln(j.stdout, "nothing was changed: this savepoint has been restored here before")
	} else {
		_, err = fmt.Fprintf(j.stdout, "restored %s: start the program without --restore\n", strings.Join(report.Apps, ", "))
	}
	return err
}
