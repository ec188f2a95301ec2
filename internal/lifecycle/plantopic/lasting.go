package plantopic

import (
	"context"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/lifecycle/deploy"
)

// A reset deletes an app's manifest, but keeps the records in its Permanent stores and outputs. The next program must
// match those records, so the reset recreates the plan topic and saves their formats there.

func lastingKey(app string) string { return app + "/formats" }

// WriteLastingFormats saves the result of [deploy.Manifest.LastingFormats]. The plan topic must exist.
func WriteLastingFormats(ctx context.Context, c *client.Client, formats *deploy.Manifest, now time.Time) error {
	encoded, err := formats.Encode()
	if err != nil {
		return err
	}
	return Write(ctx, c, formats.App, lastingKey(formats.App), encoded, now)
}

// ReadLastingFormats returns an app's [deploy.Manifest.LastingFormats], or nil if none are known. They come from the
// app's manifest, or from the last reset if the app hasn't run since.
func ReadLastingFormats(ctx context.Context, c *client.Client, app string) (*deploy.Manifest, error) {
	running, err := ReadManifest(ctx, c, app)
	if err != nil {
		return nil, err
	}
	if running != nil {
		return running.LastingFormats(), nil
	}
	return readManifestAt(ctx, c, app, lastingKey(app))
}

// FormatConflicts returns the refusals that even a reset wouldn't resolve, see [deploy.Manifest.FormatConflicts]. A topic
// that is empty or deleted causes no conflict.
func FormatConflicts(ctx context.Context, c *client.Client, program *deploy.Manifest) ([]deploy.Difference, error) {
	if program.LastingFormats() == nil { // nothing can conflict, so skip the requests
		return nil, nil
	}
	stored, err := ReadLastingFormats(ctx, c, program.App)
	if err != nil {
		return nil, err
	}
	return withoutHarmless(ctx, c, program.App, program.FormatConflicts(stored))
}
