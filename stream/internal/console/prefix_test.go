package console

import (
	"html"
	"io"
	"net/http"
	"regexp"
	"strings"
	"testing"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/internal/testenv/slow"
)

// The prefix begins like two of the console's own routes, which must not be confused with it.
const testPrefix = "/api/events"

const valueWithLink = `<a href="/topics">`

func newPrefixedFixture(t *testing.T) *fixture {
	b := brokertest.Start(t, brokertest.InMemoryDisk())
	f := fixtureWith(t, []string{b.Addr()}, func(c *Console) { c.cfg.Prefix = testPrefix })
	f.topic("orders", 1)
	f.produce("orders", 1, func(int) (int, record.Record) { return 0, record.Record{Value: []byte(valueWithLink)} })
	f.commit("a/b", "orders", 0)
	return f
}

func TestInvalidPrefixes(t *testing.T) {
	for _, prefix := range []string{"/", "admin", "/admin/", "//example.com", "/a/../b", `/a"b`, "/a b", "/{tenant}", `/a\b`} {
		if checkPrefix(prefix) == nil {
			t.Errorf("the prefix %q is accepted", prefix)
		}
	}
}

func TestLinksStayUnderThePrefix(t *testing.T) {
	t.Parallel()
	f := newPrefixedFixture(t)
	origin := strings.TrimSuffix(f.url, testPrefix)
	pathInAttribute := regexp.MustCompile(`=["']?(/[^"'?#> ]*)`)
	seen := map[string]bool{}
	showsValue := false
	for queue := []string{testPrefix, testPrefix + "/api"}; len(queue) > 0; queue = queue[1:] {
		response, err := http.Get(origin + queue[0])
		must(t, err)
		page, err := io.ReadAll(response.Body)
		must(t, err)
		must(t, response.Body.Close())
		if response.StatusCode == http.StatusNotFound {
			t.Errorf("%s is not found: %s", queue[0], page)
		}
		if !strings.HasPrefix(response.Header.Get("Content-Type"), "text/html") {
			continue
		}
		showsValue = showsValue || strings.Contains(html.UnescapeString(string(page)), valueWithLink)
		for _, match := range pathInAttribute.FindAllStringSubmatch(string(page), -1) {
			if !seen[match[1]] {
				seen[match[1]] = true
				queue = append(queue, match[1])
			}
		}
	}
	if !showsValue || !seen[testPrefix+"/groups/a%2Fb"] {
		t.Errorf("the record's value is shown unchanged: %v; the links are %v", showsValue, seen)
	}
}

func TestBrowserWorksUnderAPrefix(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	needBrowser(t)
	f := newPrefixedFixture(t)
	b := f.open("")
	b.press("Control+k")
	b.Call("Input.insertText", params{"text": "ord"}, nil)
	b.see("dialog .results", "orders")
	b.leave(func() { b.press("Enter") })
	b.see(".records", valueWithLink)

	b.follow(".tabs a", "Produce")
	b.fill("value", "from the form")
	b.follow("button", "Produce")
	b.see("#value", "from the form")

	b.visit("/topics/orders?order=live")
	f.produce("orders", 1, func(int) (int, record.Record) { return 0, record.Record{Value: []byte("arrived later")} })
	b.see(".records", "arrived later")
	b.follow(".records a", "2")
	if path := b.Eval("location.pathname"); path != testPrefix+"/topics/orders/records/0/2" {
		t.Errorf("the link in a live update leads to %s", path)
	}
}
