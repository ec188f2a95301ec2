// Package slow keeps "go test ./..." quick. Slow tests and most rounds of random tests run only if the environment
// variable LEAT_TEST_SLOW is set. CI runs the tests with and without it.
package slow

import (
	"flag"
	"os"
	"strconv"
	"testing"
)

// Enabled reports whether LEAT_TEST_SLOW is set.
//
// Call it in a test, not in the initializer of a variable. Otherwise "go test" does not notice that the result of the
// test depends on the variable, and reuses the result of a quick run.
func Enabled() bool { return os.Getenv("LEAT_TEST_SLOW") != "" }

// Test skips a test unless slow tests are enabled. Use it if the test must wait or compute for seconds.
func Test(t testing.TB) {
	t.Helper()
	if !Enabled() {
		t.Skip("this test is slow: set LEAT_TEST_SLOW=1 to run it")
	}
}

// Size returns full if slow tests are enabled, and otherwise quick. Use it for numbers of rounds, seeds or records.
func Size[T any](quick, full T) T {
	if Enabled() {
		return full
	}
	return quick
}

// Checks sets how many cases rapid.Check tries: full if slow tests are enabled, and otherwise quick. An explicit
// -rapid.checks flag takes precedence. The setting is global to the package, so call Checks before t.Parallel.
func Checks(t testing.TB, quick, full int) {
	t.Helper()
	checks := flag.Lookup("rapid.checks")
	if checks.Value.String() != checks.DefValue {
		return
	}
	if err := checks.Value.Set(strconv.Itoa(Size(quick, full))); err != nil {
		t.Fatal(err)
	}
}
