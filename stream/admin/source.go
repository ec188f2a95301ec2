package admin

import (
	"context"
	"fmt"

	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/internal/member"
	"github.com/leatlog/leat/stream/internal/offline"
	"github.com/leatlog/leat/stream/internal/sources"
)

// RestartSource makes a source of a stopped app forget its position. Use it after source.ErrCannotResume.
//
// At the app's next start, a table's rows are deleted and read again. A stream keeps its records and gets everything that the
// other system still has, so it can get some records twice.
func RestartSource(ctx context.Context, cfg stream.Config, name string) error {
	if err := member.CheckAppID(cfg.AppID); err != nil {
		return err
	}
	c, err := connect(cfg)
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
