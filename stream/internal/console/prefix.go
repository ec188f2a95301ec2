package console

import (
	"fmt"
	"net/http"
	"path"
	"slices"
	"strings"
)

// Pages and templates are written as if the console were at the root. [Config.Prefix] is removed from each request, and is
// added to the links and redirects in each response. static/console.js derives the prefix from its own address.

// checkPrefix accepts only prefixes that need no escaping in a URL or in HTML.
func checkPrefix(prefix string) error {
	const allowed = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_./"
	isClean := prefix != "/" && path.IsAbs(prefix) && path.Clean(prefix) == prefix
	if prefix == "" || (isClean && strings.Trim(prefix, allowed) == "") {
		return nil
	}
	return fmt.Errorf("invalid prefix %q: use a path such as /admin/leat, made of letters, digits, '.', '_' and '-'", prefix)
}

// servePrefixed removes the prefix from a request, and routes it.
func (c *Console) servePrefixed(w http.ResponseWriter, r *http.Request) {
	rest, hasPrefix := strings.CutPrefix(r.URL.Path, c.cfg.Prefix)
	switch {
	case hasPrefix && slices.Contains([]string{"", "/api", "/events"}, rest): // the mux would also add a slash, but would drop the prefix
		http.Redirect(w, r, c.cfg.Prefix+rest+"/", http.StatusFound)
	case hasPrefix && strings.HasPrefix(rest, "/"):
		http.StripPrefix(c.cfg.Prefix, http.HandlerFunc(c.route)).ServeHTTP(w, r)
	default:
		http.Error(w, fmt.Sprintf("the console is at %s/, but the request has another path: mount it there, without http.StripPrefix", c.cfg.Prefix),
			http.StatusNotFound)
	}
}

// prefixLinks adds the prefix to the absolute paths in a rendered page. It can't change a record's text or a name, because
// their quotation marks have been escaped.
func (c *Console) prefixLinks(html string) string {
	if c.cfg.Prefix == "" {
		return html
	}
	for _, attribute := range []string{`href="`, `src="`, `action="`} {
		html = strings.ReplaceAll(html, attribute+"/", attribute+c.cfg.Prefix+"/")
	}
	return html
}
