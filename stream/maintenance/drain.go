package maintenance

import (
	"context"

	"github.com/leatlog/leat/stream"
)

// drain runs the app until it has finished its records in flight. The rest of the service must not run meanwhile, because it
// could add more input.
func (j *job) drain(ctx context.Context) error {
	config := *j.config
	config.Drain = true
	app, err := stream.New(j.built, config)
	if err != nil {
		return err
	}
	if err := app.Run(ctx); err != nil {
		return err
	}
	return ctx.Err() // Run also returns nil if it is stopped before the drain is complete
}
