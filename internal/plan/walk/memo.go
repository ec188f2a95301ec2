package walk

// Memo returns a function that computes a fact about a node of an acyclic graph, and remembers it. compute calls of for the
// facts about other nodes.
//
// Plain recursion would follow every path, and a graph that splits and merges 30 times has a billion of them. A search from
// each node would take quadratic time. With a Memo, all questions together visit each node once.
//
// The function is not safe for concurrent use. Its answers are outdated if the graph changes at a node that it has visited.
func Memo[T comparable, Fact any](compute func(node T, of func(T) Fact) Fact) (of func(T) Fact) {
	known := map[T]Fact{}
	of = func(node T) Fact {
		fact, isKnown := known[node]
		if !isKnown {
			fact = compute(node, of)
			known[node] = fact
		}
		return fact
	}
	return of
}

// Nearest returns a function that finds the first match among the nodes that [From] would return for a node. The graph
// must be acyclic. The function remembers its answers, as a [Memo] does.
func Nearest[T comparable](next func(T) []T, matches func(T) bool) func(T) (match T, found bool) {
	type hit struct {
		node     T
		distance int
		found    bool
	}
	search := Memo(func(node T, of func(T) hit) (best hit) {
		if matches(node) {
			return hit{node, 0, true}
		}
		for _, neighbor := range next(node) {
			if h := of(neighbor); h.found && (!best.found || h.distance+1 < best.distance) {
				best = hit{h.node, h.distance + 1, true}
			}
		}
		return best
	})
	return func(node T) (T, bool) {
		h := search(node)
		return h.node, h.found
	}
}

// Reaches is like [Nearest], but its function only reports whether there is a match.
func Reaches[T comparable](next func(T) []T, matches func(T) bool) func(T) bool {
	nearest := Nearest(next, matches)
	return func(node T) bool {
		_, found := nearest(node)
		return found
	}
}
