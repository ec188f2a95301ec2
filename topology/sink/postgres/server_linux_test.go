package postgres_test

import (
	"fmt"
	"os"
	"testing"

	"github.com/leatlog/leat/internal/testenv/pgtest"
)

type server = pgtest.Server

// shared is the server of all tests, because initdb is slow.
var shared server

func TestMain(m *testing.M) {
	if name := os.Getenv("LEAT_CHILD_WRITER"); name != "" {
		fmt.Println(runApp(name, os.Args[1], os.Args[2]))
		os.Exit(1)
	}
	m.Run()
	shared.Remove()
}

// database returns the server without tables, or skips the test.
func database(t *testing.T) *server {
	s := &shared
	if s.URL == "" {
		s.Create(t)
		s.Start(t)
	}
	s.Query(t, "DROP SCHEMA public CASCADE; CREATE SCHEMA public")
	return s
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
