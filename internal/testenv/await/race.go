//go:build race

package await

// slowdown allows for the race detector, with which code runs several times slower.
const slowdown = 5
