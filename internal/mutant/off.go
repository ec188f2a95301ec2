//go:build !mutant

package mutant

// Is reports whether a bug is enabled. Without the build tag, it is always false.
func Is(Name) bool { return false }

// Set panics, because only a program with the build tag can have a bug. It lets CI vet its callers without the tag.
func Set(Name) { panic("mutant: this program has no mutants: build it with -tags mutant") }
