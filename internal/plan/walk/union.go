package walk

import "slices"

// Union is a union-find structure over 0..n-1. The root of a set is its lowest member.
type Union []int

// NewUnion puts each of n members into its own set.
func NewUnion(n int) Union {
	u := make(Union, n)
	for i := range u {
		u[i] = i
	}
	return u
}

// Find returns the root of the set that i is in. It shortens the way there, so it is not safe for concurrent use.
func (u Union) Find(i int) int {
	for u[i] != i {
		u[i] = u[u[i]]
		i = u[i]
	}
	return i
}

// Join merges the sets that i and j are in.
func (u Union) Join(i, j int) {
	i, j = u.Find(i), u.Find(j)
	u[max(i, j)] = min(i, j)
}

// Groups returns the sorted sets with at least two members, by their lowest member.
func (u Union) Groups() [][]int {
	members := make([][]int, len(u))
	for i := range u {
		root := u.Find(i)
		members[root] = append(members[root], i)
	}
	return slices.DeleteFunc(members, func(m []int) bool { return len(m) < 2 })
}
