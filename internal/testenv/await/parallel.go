package await

import (
	"flag"
	"runtime"
	"strconv"
)

// minParallel is the minimum parallelism that [Together] sets.
const minParallel = 8

// Together raises the default of -parallel, for a package whose tests wait more than they compute. Call it in TestMain,
// before the command line is parsed.
func Together() {
	if err := flag.Set("test.parallel", strconv.Itoa(max(minParallel, runtime.GOMAXPROCS(0)))); err != nil {
		panic(err) // the flag exists only in test binaries
	}
}
