package program

import (
	"flag"
	"strings"
	"testing"
	"time"
)

func TestHelpGroupsEveryFlag(t *testing.T) {
	flags := flag.NewFlagSet("clicks", flag.ContinueOnError)
	new(options).register(flags, "")
	flags.Duration("window", time.Minute, "size of the windows")
	var help strings.Builder
	printHelp(&help, flags)
	own, _, _ := strings.Cut(help.String(), flagGroups[0].title)
	if strings.Count(own, "\n  --") != 1 || !strings.Contains(own, "size of the windows (default: 1m0s)") {
		t.Errorf("only --window belongs to the program; add any other flag to flagGroups:\n%s", own)
	}
}
