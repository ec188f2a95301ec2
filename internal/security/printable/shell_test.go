package printable_test

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/leatlog/leat/internal/security/printable"
)

func TestAShellReadsAQuotedArgumentAsItWas(t *testing.T) {
	if _, err := exec.LookPath("bash"); err != nil {
		t.Skip("needs bash")
	}
	for _, s := range []string{
		"", "orders", "*", "a b", "it's", `a\'b`, `"`, "x;touch${IFS}injected;", "$(id)", "`id`", "a\nid #", "'\nid\n'", "\x1b[2J", "\xff", "\u202e",
		"~", "#a", "!!", "{a,b}", "=ls", "größe", "User:CN=a,OU=b",
	} {
		quoted := printable.Arg(s)
		if printable.String(quoted) != quoted || strings.Contains(quoted, "`") {
			t.Errorf("Arg(%q) = %q, which can end a line or a code span", s, quoted)
		}
		shell := exec.Command("bash", "-c", "printf '[%s]' "+quoted)
		shell.Dir = t.TempDir()
		if out, err := shell.CombinedOutput(); err != nil || string(out) != "["+s+"]" {
			t.Errorf("Arg(%q) = %s, which the shell reads as %q: %v", s, quoted, out, err)
		}
	}
}

func TestOrdinaryArgumentsGetNoQuotes(t *testing.T) {
	for _, s := range []string{"shop-eu.orders_2", "/var/lib/leat", "User:CN=a,OU=b", "s3://bucket/a", "retention.ms=-1"} {
		if got := printable.Arg(s); got != s {
			t.Errorf("Arg(%q) = %s", s, got)
		}
	}
}
