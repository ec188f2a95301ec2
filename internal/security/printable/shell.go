package printable

import (
	"fmt"
	"regexp"
	"strings"
)

var plainArgument = regexp.MustCompile(`^[\w@%+:,./-][\w@%+=:,./-]*$`)

// Arg quotes s for use as one argument in a shell command that Leat prints. Legal names of topics and apps need no quotes.
//
// The result is one line without control characters or backticks, so it can't end a comment, or the code span that
// surrounds the command in a message. Text that has such characters is spelled out in the form $'\x0a'.
//
// Quotes don't keep a program from reading an argument such as --yes as an option. If a name may begin with a hyphen,
// print it as --option=NAME.
func Arg(s string) string {
	if plainArgument.MatchString(s) {
		return s
	}
	if String(s) == s && !strings.Contains(s, "`") {
		return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'"
	}
	var escaped strings.Builder
	for _, b := range []byte(s) {
		fmt.Fprintf(&escaped, `\x%02x`, b)
	}
	return "$'" + escaped.String() + "'"
}
