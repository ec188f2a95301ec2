package slow

import (
	"os"
	"runtime/debug"
)

// CollectLessOften lets the heap grow to five times its live size, unless the environment variable GOGC is set. Tests
// that allocate a lot but keep little would otherwise spend up to a quarter of their CPU time on garbage collection.
//
// Call it before the tests start. Avoid it in packages whose tests keep large heaps or measure the process's size.
func CollectLessOften() {
	if os.Getenv("GOGC") == "" {
		debug.SetGCPercent(400)
	}
}
