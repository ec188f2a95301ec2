package admin

import (
	"context"
	"fmt"

	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/internal/connect/sources"
	"github.com/leatlog/leat/stream/internal/lifecycle/offline"
)

// RestartSource discards the saved position of one source in a stopped app. Use it to recover from
// source.ErrCannotResume.
//
// When the app next starts, a table source reloads its rows, and emits those that differ. A stream source keeps its records
// and rereads everything that the external system still holds, which can produce duplicates.
func RestartSource(ctx context.Context, cfg stream.Config, name string) error {
	c, err := connectToApp(cfg)
	if err != nil {
		return err
	}
	defer c.Close()
	err = offline.CheckStopped(ctx, c, cfg.AppID)
	if err == nil {
		err = sources.Restart(ctx, c, cfg.AppID, name)
	}
	if err != nil {
		return fmt.Errorf("stream: restart source %q of app %q: %w", name, cfg.AppID, err)
	}
	return nil
}
