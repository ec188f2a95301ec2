package rescue

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
)

// Whoever deletes `people*` deletes the vault's catalog along with the vault. So an app also keeps the ID of each
// vault's topic in its state directory and in its plan topic. Either mark may be absent: a new pod has an empty
// directory, and a reset clears the plan topic's notes.

// MarkKey returns the key of a vault's mark in an app's plan topic.
func MarkKey(app, vault string) string { return app + "/vault/" + vault }

func markFile(dir, vault string) string { return filepath.Join(dir, vault+".vault") }

// MarkedID returns the ID that a vault's topic had when the program last used it, or "". p.Plan isn't needed.
func (p Program) MarkedID(ctx context.Context, vault string) (string, error) {
	if p.StateDir != "" {
		id, err := os.ReadFile(markFile(p.StateDir, vault))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return "", err
		}
		if len(id) > 0 {
			return string(id), nil
		}
	}
	mark, err := plantopic.LastNote(ctx, p.Client, p.App, MarkKey(p.App, vault))
	if errors.Is(err, client.ErrNotAuthorized) { // a vault needs no access to the app's topics
		return "", nil
	}
	return mark.Value, err
}

// markVaults writes the marks for the vaults that aren't in marked yet, and adds those vaults.
func (g *Guard) markVaults(ctx context.Context, marked map[*Vault]bool) {
	if !g.isPinned.Load() || g.IsHalted() { // the plan topic may not exist
		return
	}
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	for _, v := range g.vaults() {
		if marked[v] || v.App != g.cfg.App {
			continue
		}
		err := plantopic.Write(ctx, g.cfg.Client, v.App, MarkKey(v.App, v.Topic), []byte(v.ID), time.Now())
		if g.cfg.StateDir != "" {
			err = errors.Join(err, os.WriteFile(markFile(g.cfg.StateDir, v.Topic), []byte(v.ID), 0o600))
		}
		if err != nil && !errors.Is(err, context.Canceled) {
			g.cfg.Monitor.Log.Warn().Err(err).Str("topic", v.Topic).Msg("recording that the app uses a vault failed; trying again")
		}
		marked[v] = err == nil
	}
}
