// Package slow keeps "go test ./..." and CI quick. The environment variable LEAT_TEST_SLOW chooses how much is tested:
//
//	unset     the quick tests, with one end-to-end test for each feature
//	1         all tests, as in .ci/run
//	nightly   all tests, and all rounds of the expensive ones, as in .ci/proof
//
// Some tests need minutes or an idle machine. They run only with LEAT_TEST_FULL_SIZE=1, and scripts select them by name.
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

// Nightly reports whether LEAT_TEST_SLOW is "nightly". Use it to repeat a check, and never to skip one entirely.
func Nightly() bool { return os.Getenv("LEAT_TEST_SLOW") == "nightly" }

// Test skips a test unless slow tests are enabled. Use it if the test must wait or compute for seconds.
func Test(t testing.TB) {
	t.Helper()
	if !Enabled() {
		t.Skip("this test is slow: set LEAT_TEST_SLOW=1 to run it")
	}
}

// Extra skips a test in the quick suite only. Use it for a further end-to-end test of a feature that already has a quick one,
// or for another test that costs a large part of a second.
//
// Unlike with [Test], the test still runs if -run selects it, and in every run with the race detector.
func Extra(t testing.TB) {
	t.Helper()
	if !Thorough() {
		t.Skip("the quick suite has another test of this feature: set LEAT_TEST_SLOW=1 to run this one too")
	}
}

// Thorough reports whether [Extra] tests run. Use it to add cases or rounds to a quick test.
func Thorough() bool {
	return Enabled() || detectsRaces || flag.Lookup("test.run").Value.String() != ""
}

// Sample returns all cases if [Thorough] is true, and otherwise at most n cases that are spread evenly, starting with the first.
func Sample[T any](n int, cases []T) []T {
	if Thorough() || len(cases) <= n {
		return cases
	}
	sample := make([]T, n)
	for i := range sample {
		sample[i] = cases[i*len(cases)/n]
	}
	return sample
}

// FullSize reports whether LEAT_TEST_FULL_SIZE is set. Use it in a test that has both an ordinary size and a size that
// needs minutes or an idle machine.
func FullSize() bool { return os.Getenv("LEAT_TEST_FULL_SIZE") != "" }

// FullSizeTest skips a test unless [FullSize] is true. Add the test to a step of .ci/proof, or it will never run.
func FullSizeTest(t testing.TB) {
	t.Helper()
	if !FullSize() {
		t.Skip("this test needs minutes or an idle machine: set LEAT_TEST_FULL_SIZE=1 to run it")
	}
}

// Size returns full if slow tests are enabled, and otherwise quick. Use it for numbers of rounds, seeds or records.
func Size[T any](quick, full T) T {
	if Enabled() {
		return full
	}
	return quick
}

// Rounds is like [Size], for a random test whose rounds add up to many seconds. It returns full only in a [Nightly] run.
// Other runs of the slow tests get a quarter of that, but no fewer than quick.
func Rounds[T int | uint64](quick, full T) T {
	if Nightly() {
		return full
	}
	return Size(quick, max(quick, full/4))
}

// Checks sets how many cases rapid.Check tries, see [Rounds]. An explicit -rapid.checks flag takes precedence. The
// setting is global to the package, so call Checks before t.Parallel.
func Checks(t testing.TB, quick, full int) {
	t.Helper()
	checks := flag.Lookup("rapid.checks")
	if checks.Value.String() != checks.DefValue {
		return
	}
	if err := checks.Value.Set(strconv.Itoa(Rounds(quick, full))); err != nil {
		t.Fatal(err)
	}
}
