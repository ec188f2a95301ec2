package cli

import (
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"

	"github.com/leatlog/leat/broker"
	"github.com/leatlog/leat/internal/testenv/clitest"
	streamcli "github.com/leatlog/leat/stream/cli"
)

func TestBrokerReady(t *testing.T) {
	t.Parallel()
	b, err := broker.Start(t.Context(), broker.Config{DataDir: t.TempDir(), Listen: "127.0.0.1:0", Admin: "127.0.0.1:0"})
	if err != nil {
		t.Fatal(err)
	}
	defer b.Close()
	clitest.RunLocally(t, brokerCommand(streamcli.Apps{}), "", "ready", "--admin", b.AdminAddr())
	clitest.RunLocally(t, brokerCommand(streamcli.Apps{}), "no broker answers", "ready", "--admin", "127.0.0.1:1")
	starting := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		http.Error(w, "it has no quorum", http.StatusServiceUnavailable)
	}))
	defer starting.Close()
	clitest.RunLocally(t, brokerCommand(streamcli.Apps{}), "not ready: it has no quorum", "ready", "--admin", starting.Listener.Addr().String())
}

func TestCreateGossipKeyIfMissing(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "key")
	var keys [2][]byte
	for i := range keys {
		clitest.RunLocally(t, gossipKeyCommand(), "", "create", "--if-missing", file)
		keys[i], _ = os.ReadFile(file)
	}
	if len(keys[0]) == 0 || string(keys[0]) != string(keys[1]) {
		t.Errorf("the file had %q, and then %q", keys[0], keys[1])
	}
}
