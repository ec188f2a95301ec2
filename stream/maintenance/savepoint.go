package maintenance

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/leatlog/leat/stream/admin"
	"github.com/leatlog/leat/stream/internal/lifecycle/scope"
	"github.com/leatlog/leat/stream/internal/manifest"
)

// manifest describes the program. The operator has chosen it, and so has named its topics.
func (j *job) manifest() *manifest.Manifest { return manifest.New(j.plan, j.config.AppID, nil) }

// save writes a savepoint to dir.
func (j *job) save(ctx context.Context, dir string, retire bool) error {
	// A savepoint is the only way to move an embedded broker's topics to another cluster, so include them all.
	report, err := admin.Save(scope.WithProgram(ctx, j.manifest()), *j.config, dir, admin.SaveOptions{Retire: retire, WholeCluster: j.flags.OwnsCluster})
	if err != nil {
		return err
	}
	j.warn(report.Warnings)
	_, err = fmt.Fprintf(j.stdout, "saved %s to %s\n", strings.Join(report.Apps, ", "), dir)
	return err
}

// restore logs the consequences of restoring a savepoint, asks for confirmation on a terminal, and then restores it.
func (j *job) restore(ctx context.Context, dir string) error {
	ctx = scope.WithProgram(ctx, j.manifest())
	planned, err := admin.Restore(ctx, *j.config, dir, admin.RestoreOptions{DryRun: true})
	if err != nil {
		return err
	}
	if !j.confirm(ctx, planned.Warnings, "Restore the app?") {
		return errors.New("nothing was changed: use --yes to restore without this question")
	}
	report, err := admin.Restore(ctx, *j.config, dir, admin.RestoreOptions{})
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
