package console

import (
	"strings"
	"testing"

	"github.com/rs/zerolog"
)

func TestPanicInTheBackgroundBecomesAProblem(t *testing.T) {
	var log strings.Builder
	c, err := New(Config{Logger: zerolog.New(&log)})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	s := &session{console: c, ctx: t.Context()} // it has no client, so loading panics
	rows := s.apps(t.Context(), &snapshot{apps: []groupRow{{Name: "orders", App: true}}})
	if len(rows) != 1 || len(rows[0].Problems) != 1 || !strings.Contains(log.String(), "loadApp") {
		t.Errorf("got %+v and the log %q", rows, &log)
	}
}
