package walk

import (
	"slices"
	"testing"
)

func TestFromVisitsEachNodeOnceNearestFirst(t *testing.T) {
	edges := map[string][]string{"a": {"b", "c"}, "b": {"d", "a"}, "c": {"d"}, "unreachable": {"a"}}
	var visited []string
	reached := From([]string{"a", "a"}, func(node string) []string {
		visited = append(visited, node)
		return edges[node]
	})
	if want := []string{"a", "b", "c", "d"}; !slices.Equal(reached, want) || !slices.Equal(visited, want) {
		t.Errorf("reached %v and visited %v, want %v", reached, visited, want)
	}
}
