// Package repocheck contains only tests. They check the repository as a whole: the direction of imports, the pure
// cores, what programs link, the exported API, the code style, the links and code samples in the documentation, and the
// test commands in scripts.
//
// The tests parse the source files instead of importing them, so they run in seconds after any change.
package repocheck
