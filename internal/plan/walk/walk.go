// Package walk searches graphs, such as a program's operators or the topics that connect apps.
package walk

import "slices"

// From returns the given nodes and all nodes that can be reached from them, in breadth-first order and without repeats. The
// graph may have cycles.
//
// next returns a node's neighbors, or nil to stop at that node. From calls it once for each node, in the order of the
// result, so next may also collect what it finds.
func From[T comparable](first []T, next func(T) []T) (reached []T) {
	seen := map[T]bool{}
	for queue := slices.Clone(first); len(queue) > 0; queue = queue[1:] {
		if node := queue[0]; !seen[node] {
			seen[node] = true
			reached = append(reached, node)
			queue = append(queue, next(node)...)
		}
	}
	return reached
}
