// Package cli implements the subcommands of `leat` that work with stream apps: app, entity, topology, rollup and console.
//
// It is part of the leat command, and not an API for programs, so it can change in any release. It would be internal if
// the command's main package could import it there. To manage an app from Go, use package admin.
package cli

import (
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/leatlog/leat/internal/tool/command"
	"github.com/leatlog/leat/stream"
)

// Commands returns this package's subcommands of `leat`.
func Commands() []*cobra.Command {
	app := command.Group("app", "List, describe, reset, save and restore stream apps, and redrive their dead letters",
		appList, appDescribe, appReset, appPrune, appSave, appRestore, appRedrive, appSkip)
	for _, cmd := range app.Commands() {
		explainNoApp(cmd)
	}
	return command.Escaping([]*cobra.Command{
		app, consoleCommand(), rollupCommand(),
		command.Group("topology", "Inspect a stream app's topology and the permissions it needs", topologyPlan, topologyACLs),
		command.Group("entity", "List and discard the messages that an event-sourced entity has parked or refused", entityParked, entityDiscard, entityRefused),
	})
}

// explainNoApp makes a command append a hint to [stream.ErrNoApp].
func explainNoApp(cmd *cobra.Command) {
	run := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		err := run(cmd, args)
		if errors.Is(err, stream.ErrNoApp) {
			return fmt.Errorf("%w; `leat app list` shows all apps", err)
		}
		return err
	}
}

// Apps is what the other half of the command, internal/tool/cli, needs from the stream processor. It keeps the topic,
// group and config commands from harming an app, and provides the console that `leat broker` serves.
type Apps struct{}
