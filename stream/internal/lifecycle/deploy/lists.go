package deploy

import (
	"maps"
	"slices"
)

// This file has the few operations on lists and maps that packages slices and maps lack.

// findFunc returns the first item that matches, or nil.
func findFunc[T any](list []T, matches func(T) bool) *T {
	if i := slices.IndexFunc(list, matches); i >= 0 {
		return &list[i]
	}
	return nil
}

// lacks reports whether other contains an item that list doesn't.
func lacks[T comparable](list, other []T) bool {
	return slices.ContainsFunc(other, func(item T) bool { return !slices.Contains(list, item) })
}

// overlaps reports whether two lists have an item in common.
func overlaps[T comparable](list, other []T) bool {
	return slices.ContainsFunc(list, func(item T) bool { return slices.Contains(other, item) })
}

// merged returns a new map with the contents of both, or nil if they are empty. If a key is in both, newer wins.
func merged[K comparable, V any](older, newer map[K]V) map[K]V {
	if len(older)+len(newer) == 0 {
		return nil
	}
	all := map[K]V{}
	maps.Copy(all, older)
	maps.Copy(all, newer)
	return all
}
