//go:build !mutant

package mutant

// Is reports whether the running program has the bug: never, without the build tag.
func Is(Name) bool { return false }

// Set panics, because only a program with the build tag can have a bug. It lets CI vet its callers without the tag.
func Set(Name) { panic("mutant: this program has no mutants: build it with -tags mutant") }
