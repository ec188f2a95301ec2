// Command leat runs a Leat broker, and manages topics, groups and stream apps on any Kafka-compatible cluster. Run
// "leat --help" for a list of commands.
package main

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"runtime/debug"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	_ "github.com/leatlog/leat/broker/s3backup"
	"github.com/leatlog/leat/internal/security/printable"
	"github.com/leatlog/leat/internal/tool/cli"
	_ "github.com/leatlog/leat/stream/awslogin" // supports client.properties files for Amazon MSK
	streamcli "github.com/leatlog/leat/stream/cli"
)

func main() {
	if err := rootCommand().Execute(); err != nil {
		fmt.Fprintln(&printable.Writer{To: os.Stderr}, "leat:", err)
		var status interface{ ExitCode() int }
		if errors.As(err, &status) {
			os.Exit(status.ExitCode())
		}
		os.Exit(1)
	}
}

// rootCommand returns `leat` with all of its commands.
func rootCommand() *cobra.Command {
	root := &cobra.Command{
		Use:           "leat",
		Short:         "Run a Kafka-compatible broker, and manage clusters and stream apps",
		SilenceUsage:  true,
		SilenceErrors: true,
	}
	if info, ok := debug.ReadBuildInfo(); ok {
		root.Version = version(info)
		root.SetVersionTemplate("leat {{.Version}}\n")
	}
	root.AddCommand(cli.Commands(streamcli.Apps{})...)
	root.AddCommand(streamcli.Commands()...)
	root.AddCommand(&cobra.Command{Use: "version", Short: "Print the version of this program", Args: cobra.NoArgs,
		Run: func(c *cobra.Command, _ []string) { fmt.Fprintln(c.OutOrStdout(), "leat", root.Version) }})
	root.InitDefaultHelpCmd() // so that checkArguments also covers cobra's commands
	root.InitDefaultCompletionCmd()
	groupCommands(root)
	root.SetFlagErrorFunc(func(c *cobra.Command, err error) error {
		return fmt.Errorf("%w: `%s --help` shows the flags", err, c.CommandPath())
	})
	// checkArguments makes parent commands runnable. Keep that out of their usage lines.
	root.SetUsageTemplate(strings.Replace(root.UsageTemplate(), "{{if .Runnable}}", "{{if and .Runnable (not .Annotations.parent)}}", 1))
	checkArguments(root)
	return root
}

// commandGroups are the sections of `leat --help`, with the common tasks first.
var commandGroups = []struct {
	title    string
	commands []string
}{
	{"Run Leat:", []string{"broker", "console", "rollup"}},
	{"Work with topics and records:", []string{"consume", "group", "produce", "topic"}},
	{"Operate stream apps:", []string{"app", "entity", "topology"}},
	{"Operate and repair a cluster:", []string{"backup", "cluster", "config", "log", "partition", "txn"}},
	{"Control access:", []string{"acl", "cert", "quota", "user"}},
	{"Get help:", []string{"completion", "help", "version"}},
}

func groupCommands(root *cobra.Command) {
	for _, group := range commandGroups {
		root.AddGroup(&cobra.Group{ID: group.title, Title: group.title})
		for _, c := range root.Commands() {
			if slices.Contains(group.commands, c.Name()) {
				c.GroupID = group.title
			}
		}
	}
}

// checkArguments makes a command and its subcommands reject unexpected arguments.
//
// Cobra validates arguments only for runnable commands, so a misspelled subcommand would print the parent's help and
// exit successfully. To prevent that, checkArguments turns each parent into a runnable command that prints its help
// and accepts no arguments.
func checkArguments(c *cobra.Command) {
	for _, sub := range c.Commands() {
		checkArguments(sub)
	}
	switch takes := c.Args; {
	case c.Name() == "help":
		c.Args = func(_ *cobra.Command, args []string) error {
			if about, rest, err := c.Root().Find(args); err != nil || len(rest) > 0 {
				return unknownCommand(about, rest)
			}
			return nil
		}
	case !c.Runnable():
		c.Args = unknownCommand
		c.Annotations = map[string]string{"parent": "true"}
		c.RunE = func(c *cobra.Command, _ []string) error { return c.Help() }
	case c.HasSubCommands():
		c.Args = unknownCommand
	case takes != nil:
		c.Args = func(c *cobra.Command, args []string) error {
			if takes(c, args) != nil { // cobra's own message can misleadingly say "unknown command"
				return fmt.Errorf("wrong number of arguments (%d): use `%s`", len(args), c.UseLine())
			}
			return nil
		}
	}
}

// unknownCommand returns an error saying that args[0] isn't a subcommand of c. It returns nil if args is empty.
func unknownCommand(c *cobra.Command, args []string) error {
	if len(args) == 0 {
		return nil
	}
	c.SuggestionsMinimumDistance = 2
	hint := ""
	if like := c.SuggestionsFor(args[0]); len(like) > 0 {
		hint = fmt.Sprintf("did you mean `%s`? ", strings.Join(like, "` or `"))
	}
	return fmt.Errorf("unknown command %q for %q: %s`%s --help` lists the commands", args[0], c.CommandPath(), hint, c.CommandPath())
}

// version describes a build: the module version, the commit if known, and the Go version.
func version(info *debug.BuildInfo) string {
	text := cmp.Or(info.Main.Version, "(devel)")
	for _, s := range info.Settings {
		if s.Key == "vcs.revision" {
			text += ", commit " + s.Value
		}
	}
	return text + ", " + info.GoVersion
}
