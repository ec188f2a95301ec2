package program_test

import (
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/stream/program"
)

// The console of a program knows the formats of its changelogs.
func TestConsole(t *testing.T) {
	t.Parallel()
	address := brokertest.FreeAddress(t)
	input, w := io.Pipe()
	p := program.New("words", countStdin())
	p.Args = []string{"--console", address}
	p.Stdin = io.MultiReader(strings.NewReader("be be\n"), input)
	p.Stdout = io.Discard
	p.Stderr = io.Discard
	done := make(chan error)
	go func() { done <- p.Run(t.Context()) }()
	defer func() {
		w.Close()
		if err := <-done; err != nil {
			t.Error(err)
		}
	}()
	await.True(t, "the console shows the count", func() bool {
		response, err := http.Get("http://" + address + "/api/topics/words-counts-changelog?key=be&filter=value==2")
		if err != nil {
			return false
		}
		defer response.Body.Close()
		page, _ := io.ReadAll(response.Body)
		return strings.Contains(string(page), `"note": "as of `)
	})
}
