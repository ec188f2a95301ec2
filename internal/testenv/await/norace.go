//go:build !race

package await

const slowdown = 1
