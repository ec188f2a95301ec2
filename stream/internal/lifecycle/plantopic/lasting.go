package plantopic

import (
	"context"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/stream/internal/lifecycle/deploy"
	"github.com/leatlog/leat/stream/internal/lifecycle/transition"
	"github.com/leatlog/leat/stream/internal/manifest"
)

// A reset keeps the records in an app's Permanent stores and outputs. The next program must match those records, so the
// reset commits a manifest that describes only them.

// LastingFormatsOf returns an app's [manifest.Manifest.LastingFormats], or nil if none are known. They come from the
// app's manifest, or from the last reset if the app hasn't run since.
func LastingFormatsOf(r transition.Record) (*manifest.Manifest, error) {
	m, err := decodeManifest(r)
	if m == nil {
		return nil, err
	}
	return m.LastingFormats(), nil
}

// Lasting returns the app's [LastingFormatsOf].
func (h History) Lasting() *manifest.Manifest {
	lasting, _ := LastingFormatsOf(h.Record) // can't fail: ReadHistory has decoded the same manifest
	return lasting
}

// FormatConflicts returns the refusals that even a reset wouldn't resolve, see [deploy.FormatConflicts]. A topic
// that is empty or deleted causes no conflict.
func FormatConflicts(ctx context.Context, c *client.Client, program *manifest.Manifest) ([]deploy.Difference, error) {
	if program.LastingFormats() == nil { // nothing can conflict, so skip the requests
		return nil, nil
	}
	r, err := NewLog(c, program.App).Read(ctx)
	if err != nil {
		return nil, err
	}
	stored, err := LastingFormatsOf(r)
	if err != nil {
		return nil, err
	}
	return withoutHarmless(ctx, c, program.App, deploy.FormatConflicts(program, stored))
}
