package walk

// Components finds the strongly connected components of a graph with the nodes 0..n-1, using Tarjan's algorithm. Two nodes
// have the same number in the result if each can be reached from the other, which means that they lie on a common cycle.
func Components(n int, next func(int) []int) []int {
	// Visits are numbered from 1. A component gets the number of its first visit, so 0 means "not yet".
	visits := 0
	visitOf := make([]int, n)
	component := make([]int, n)
	var open []int

	var visit func(node int) (earliest int)
	visit = func(node int) (earliest int) {
		visits++
		visitOf[node] = visits
		earliest = visits
		start := len(open)
		open = append(open, node)
		for _, neighbor := range next(node) {
			if visitOf[neighbor] == 0 {
				earliest = min(earliest, visit(neighbor))
			} else if component[neighbor] == 0 {
				earliest = min(earliest, visitOf[neighbor])
			}
		}
		if earliest == visitOf[node] { // nothing leads back to an earlier node that is still open
			for _, member := range open[start:] {
				component[member] = earliest
			}
			open = open[:start]
		}
		return earliest
	}
	for node := range n {
		if visitOf[node] == 0 {
			visit(node)
		}
	}
	return component
}
