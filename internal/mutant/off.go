//go:build !mutant

package mutant

// Is reports whether a bug is enabled. Without the build tag, it is always false.
func Is(Name) bool { return false }

// Set panics, because bugs can only be enabled with the mutant build tag. This stub exists so that its callers still
// compile and can be vetted without the tag.
func Set(Name) { panic("mutant: this program has no mutants: build it with -tags mutant") }
