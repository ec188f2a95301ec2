package console

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
)

const maxResults = 30

type searchData struct {
	Results []searchResult `json:"results"`
	// More is the number of results that are left out.
	More int `json:"more"`
}

type searchResult struct {
	Kind   string `json:"kind"`
	Name   string `json:"name"`
	Detail string `json:"detail,omitempty"`
	Link   string `json:"link"`
}

func searchPage(ctx context.Context, r *request) (any, error) {
	var all []searchResult
	for _, section := range r.console.sections() {
		all = append(all, searchResult{"page", section.Name, "", section.Path})
	}
	query := strings.ToLower(strings.TrimSpace(r.FormValue("q")))
	if query == "" {
		return searchData{Results: all}, nil
	}
	s, err := r.snapshot()
	if err != nil {
		return nil, err
	}
	all = append(all, r.appResults(ctx, s)...)
	for name, t := range s.topics {
		all = append(all, searchResult{"topic", name, count(len(t.Partitions), "partition"), link("topics", name)})
	}
	for _, g := range s.groups {
		all = append(all, searchResult{"group", g.Name, g.State, link("groups", g.Name)})
	}
	for _, b := range s.brokers {
		all = append(all, searchResult{"broker", fmt.Sprintf("Broker %d at %s", b.ID, b.Address), b.State, fmt.Sprint("/cluster#broker-", b.ID)})
	}
	all = slices.DeleteFunc(all, func(found searchResult) bool { return !r.asksFor(found.Name) })
	// An exact match comes first, then names that begin with the query.
	at := func(found searchResult) int { return strings.Index(strings.ToLower(found.Name), query) }
	slices.SortStableFunc(all, func(a, b searchResult) int {
		return cmp.Or(at(a)-at(b), len(a.Name)-len(b.Name), strings.Compare(a.Name, b.Name))
	})
	return searchData{all[:min(len(all), maxResults)], max(0, len(all)-maxResults)}, nil
}
