package longevity

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"regexp"
	"strings"

	"github.com/leatlog/leat/stream/console"
)

// ownConsole is the console that the app serves, with the permissions of the app's user.
type ownConsole struct {
	*life
	*console.Console
}

func (l *life) openConsole() ownConsole {
	visitor := func(*http.Request) string { return "visitor" }
	pages, err := console.New(l.build(l.program), l.config("console", newLine(0)), console.Options{User: visitor})
	l.must(err)
	return ownConsole{l, pages}
}

var denial = regexp.MustCompile(`(?i).{0,200}(not authori[sz]ed|authorization_failed|permission|may not (read|see|describe)).{0,200}`)

// request is like send, but the answer must be a success.
func (c ownConsole) request(path string, form url.Values) string {
	c.t.Helper()
	w := c.send(path, form)
	if w.Code != http.StatusOK {
		c.t.Fatalf("the console answers %s with status %d: %s", path, w.Code, w.Body)
	}
	return w.Body.String()
}

// shows reports whether one of the app's pages contains a text now. A page that needs a task fails while that task moves,
// as it may after a redrive, so the caller should wait for the result.
func (c ownConsole) shows(path, text string) bool {
	c.t.Helper()
	w := c.send("/apps/"+c.app+path, nil)
	c.differs = fmt.Errorf("the console answers %s with status %d: %s", path, w.Code, w.Body)
	return w.Code == http.StatusOK && strings.Contains(w.Body.String(), text)
}

// send gets one of the console's addresses, or posts a form to it. The answer must mention no denial.
func (c ownConsole) send(path string, form url.Values) *httptest.ResponseRecorder {
	c.t.Helper()
	r := httptest.NewRequestWithContext(c.t.Context(), http.MethodGet, "http://127.0.0.1"+path, strings.NewReader(form.Encode()))
	if form != nil {
		r.Method = http.MethodPost
		r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	}
	w := httptest.NewRecorder()
	c.ServeHTTP(w, r)
	if shown := denial.FindString(w.Body.String()); shown != "" {
		c.t.Fatalf("the console's page %s shows a denial: %s", path, shown)
	}
	return w
}

// page returns one of the app's pages as HTML.
func (c ownConsole) page(path string) string { return c.request("/apps/"+c.app+path, nil) }

func (c ownConsole) redrive(topic string) {
	var session struct{ Token string }
	c.must(json.Unmarshal([]byte(c.request("/api/token", nil)), &session))
	c.request("/api/apps/"+c.app+"/dead-letters", url.Values{"token": {session.Token}, "topic": {topic}})
}

// checkConsole visits the pages that every app has.
func (l *life) checkConsole() {
	c := l.openConsole()
	defer c.Close()
	for _, path := range []string{"", "/operators", "/tasks", "/topics", "/dead-letters", "/plan"} {
		c.page(path)
	}
}
