//go:build mutant

package mutant

import "os"

// active is the enabled bug. Package tests select it with LEAT_MUTANT.
var active = Name(os.Getenv("LEAT_MUTANT"))

// Is reports whether a bug is enabled.
func Is(n Name) bool { return n == active }

// Set enables a bug, or none if n is "". It must not be called while other code is running.
func Set(n Name) { active = n }
