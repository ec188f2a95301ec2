//go:build race

package slow

const detectsRaces = true
