//go:build !unix

package broker

import "math"

func openFilesLimit() int { return math.MaxInt32 }
