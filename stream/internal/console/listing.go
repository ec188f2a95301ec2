package console

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
)

const rowsPerPage = 100

// listing is the position in a long table, for the template "pager".
type listing struct {
	Page, Pages    int    `json:"-"`
	Previous, Next string `json:"-"`
}

// paginate returns the rows selected by the "page" parameter. JSON responses aren't paginated.
func paginate[T any](r *request, rows []T) ([]T, listing) {
	if wantsJSON(r.Request) || len(rows) == 0 {
		return append([]T{}, rows...), listing{}
	}
	page, _ := strconv.Atoi(r.FormValue("page")) // defaults to the first page
	l := listing{Pages: (len(rows)-1)/rowsPerPage + 1}
	l.Page = min(max(page, 1), l.Pages)
	if l.Page > 1 {
		l.Previous = strconv.Itoa(l.Page - 1)
	}
	if l.Page < l.Pages {
		l.Next = strconv.Itoa(l.Page + 1)
	}
	return rows[(l.Page-1)*rowsPerPage : min(len(rows), l.Page*rowsPerPage)], l
}

// sortRows sorts rows in descending order of the column named by the "sort" parameter.
func sortRows[T any](r *request, rows []T, columns map[string]func(T) float64) {
	if value := columns[r.FormValue("sort")]; value != nil {
		slices.SortStableFunc(rows, func(a, b T) int { return cmp.Compare(value(b), value(a)) })
	}
}

// asksFor reports whether name contains the "q" parameter, ignoring case.
func (r *request) asksFor(name string) bool {
	return strings.Contains(strings.ToLower(name), strings.ToLower(strings.TrimSpace(r.FormValue("q"))))
}

// Column returns the data for a sortable column header, which the "sort" template renders.
func (v view) Column(title, sort string) map[string]any {
	return map[string]any{"Title": title, "Link": v.With("sort", sort, "page", ""), "Sorted": v.Query.Get("sort") == sort}
}
