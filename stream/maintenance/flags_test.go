package maintenance_test

import (
	"flag"
	"fmt"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/leatlog/leat/stream/maintenance"
)

// The tests in stream/program and docs/snippets run the commands on a cluster.

func TestContradictoryFlags(t *testing.T) {
	for arguments, want := range map[string]string{
		"--save a --retire":               "<nil>",
		"--plan --reset=false":            "<nil>",
		"--retire":                        "add --save DIR",
		"--save= --reset":                 "the program ends after --save: leave out --reset",
		"--import-events a=b --rescale 4": "the program ends after --import-events: leave out --rescale",
		"--diff-examples 1 --replay ..":   "--diff-examples has no effect without --diff",
		"--replay .. --drain":             "leave out --drain",
		"--drain --reset":                 "leave out --reset",
		"--plan=json --drain":             "--plan does not start the app",
	} {
		for parser, parse := range map[string]func(*flag.FlagSet, []string) error{"flag": (*flag.FlagSet).Parse, "cobra": parseWithCobra} {
			set := flag.NewFlagSet("shop", flag.ContinueOnError)
			commands := maintenance.AddFlags(set)
			if err := parse(set, strings.Fields(arguments)); err != nil {
				t.Fatal(err)
			}
			if err := commands.Check(); !strings.Contains(fmt.Sprint(err), want) {
				t.Errorf("%s parses %s: the error is %v, want %s", parser, arguments, err, want)
			}
		}
	}
}

func TestFlagAfterAnArgumentIsRefused(t *testing.T) {
	for arguments, want := range map[string]string{
		"serve --plan=json": `--plan has no effect after the argument "serve"`,
		"--plan serve":      "<nil>",
		"serve --verbose":   "<nil>",
		"serve reset":       "<nil>",
	} {
		set := flag.NewFlagSet("shop", flag.ContinueOnError)
		set.Bool("verbose", false, "")
		commands := maintenance.AddFlags(set)
		if err := set.Parse(strings.Fields(arguments)); err != nil {
			t.Fatal(err)
		}
		if err := commands.Check(); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: the error is %v, want %s", arguments, err, want)
		}
	}
}

func parseWithCobra(set *flag.FlagSet, arguments []string) error {
	var command cobra.Command
	command.Flags().AddGoFlagSet(set)
	return command.ParseFlags(arguments)
}
