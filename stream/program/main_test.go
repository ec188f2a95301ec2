package program_test

import (
	"testing"

	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
)

// child replaces the tests in a process that a test has started.
var child func()

func TestMain(m *testing.M) {
	if child != nil {
		child()
		return
	}
	await.Together()
	slow.CollectLessOften()
	m.Run()
}
