package plantopic

import (
	"context"
	"time"

	"github.com/leatlog/leat/internal/engine/deploy"
	"github.com/leatlog/leat/internal/kafka/client"
)

// A reset deletes an app's manifest, but keeps the rows of its Permanent stores. The next program must be able to read
// those rows, so the reset saves the stores' types in the new plan topic.

func permanentKey(app string) string { return app + "/permanent" }

// WritePermanentTypes saves the result of [deploy.Manifest.PermanentTypes]. The plan topic must exist.
func WritePermanentTypes(ctx context.Context, c *client.Client, types *deploy.Manifest, now time.Time) error {
	encoded, err := types.Encode()
	if err != nil {
		return err
	}
	return Write(ctx, c, types.App, permanentKey(types.App), encoded, now)
}

// ReadPermanentTypes returns the types in an app's Permanent stores, or nil if none are known. They come from the app's
// manifest, or from the last reset if the app hasn't run since.
func ReadPermanentTypes(ctx context.Context, c *client.Client, app string) (*deploy.Manifest, error) {
	running, err := ReadManifest(ctx, c, app)
	if err != nil {
		return nil, err
	}
	if running != nil {
		return running.PermanentTypes(), nil
	}
	return readManifestAt(ctx, c, app, permanentKey(app))
}
