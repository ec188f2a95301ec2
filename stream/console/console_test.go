package console_test

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/console"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// newConsole returns a console without a reachable cluster.
func newConsole(t *testing.T, token string, options console.Options) (*console.Console, error) {
	top := topology.New()
	top.From(topology.NewTopic("orders", serde.String, serde.String)).GroupByKey().Count("counts")
	plan, err := top.Build()
	if err != nil {
		t.Fatal(err)
	}
	return console.New(plan, stream.Config{AppID: "shop", Bootstrap: []string{"127.0.0.1:1"}, Query: stream.QueryPort{Token: token}}, options)
}

func userInHeader(r *http.Request) string { return r.Header.Get("User") }

// serve starts a console on loopback, and returns its URL.
func serve(t *testing.T, token string, options console.Options) string {
	pages, err := newConsole(t, token, options)
	if err != nil {
		t.Fatal(err)
	}
	server := httptest.NewServer(pages)
	t.Cleanup(server.Close)
	t.Cleanup(pages.Close)
	return server.URL
}

// send returns the status and the body of the response.
func send(t *testing.T, method, url string, header http.Header) string {
	request, err := http.NewRequestWithContext(t.Context(), method, url, nil)
	if err != nil {
		t.Fatal(err)
	}
	request.Header = header
	request.Host = header.Get("Host")
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err != nil {
		t.Fatal(err)
	}
	return fmt.Sprintf("%d %s", response.StatusCode, body)
}

func TestInvalidOptions(t *testing.T) {
	for want, options := range map[string]console.Options{
		"Options.User is nil": {},
		"set only one":        {User: userInHeader, NoLogin: true},
		"invalid prefix":      {User: userInHeader, Prefix: "admin"},
		"invalid pattern":     {User: userInHeader, ExcludeTopics: []string{"["}},
	} {
		if _, err := newConsole(t, "", options); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("the error is %v, want %s", err, want)
		}
	}
}

func TestWhoIsAdmitted(t *testing.T) {
	withLogin := serve(t, "", console.Options{Prefix: "/admin/", User: userInHeader})
	withoutLogin := serve(t, "", console.Options{NoLogin: true})
	for _, c := range []struct {
		method, url string
		header      http.Header
		want        string
	}{
		{"GET", withLogin + "/admin/api/token", http.Header{"User": {"ada"}, "Host": {"shop.example"}}, "200"},
		{"GET", withLogin + "/admin/api/token", http.Header{}, "403 the console is only for administrators"},
		{"GET", withLogin + "/api/token", http.Header{"User": {"ada"}}, "404 the console is at /admin/"},
		{"POST", withLogin + "/admin/api/topics/orders/produce", http.Header{"User": {"ada"}, "Origin": {"https://evil.example"}}, "403 cross-origin"},
		{"GET", withoutLogin + "/api/token", http.Header{}, "200"},
		{"GET", withoutLogin + "/api/token", http.Header{"Host": {"evil.example"}}, "403 unknown host"},
	} {
		if got := send(t, c.method, c.url, c.header); !strings.HasPrefix(got, c.want) {
			t.Errorf("%s %s with %v: %s, want %s", c.method, c.url, c.header, got, c.want)
		}
	}
}

func TestUpdatesEndWithTheLogin(t *testing.T) {
	slow.Test(t)
	var loggedOut atomic.Bool
	url := serve(t, "", console.Options{User: func(*http.Request) string {
		if loggedOut.Load() {
			return ""
		}
		return "ada"
	}})
	client := http.Client{Timeout: await.Timeout}
	response, err := client.Get(url + "/events/topics")
	if err != nil || response.StatusCode != http.StatusOK {
		t.Fatal(response, err)
	}
	defer response.Body.Close()
	loggedOut.Store(true)
	if _, err := io.Copy(io.Discard, response.Body); err != nil {
		t.Errorf("the updates didn't end: %v", err)
	}
}

func TestProcessesWithOneQueryTokenAcceptEachOthersForms(t *testing.T) {
	formToken := func(queryToken, user string) string {
		return send(t, "GET", serve(t, queryToken, console.Options{User: userInHeader})+"/api/token", http.Header{"User": {user}})
	}
	const shared = "0123456789abcdef"
	first := formToken(shared, "ada")
	if second := formToken(shared, "ada"); second != first {
		t.Errorf("the tokens differ: %s, %s", first, second)
	}
	if first == formToken(shared, "bob") || first == formToken(shared+"0", "ada") {
		t.Error("another user or app has the same token")
	}
	withoutShared := formToken("", "ada")
	if withoutShared == formToken("", "ada") {
		t.Error("without a query token, the token for forms is predictable")
	}
}
