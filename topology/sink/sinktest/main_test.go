package sinktest_test

import (
	"testing"

	"github.com/leatlog/leat/internal/testenv/await"
)

func TestMain(m *testing.M) {
	await.Together()
	m.Run()
}
