package cli

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/personal"
)

func TestTopologyACLsCoverAVault(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	l := leatAt(t, "")
	settings, audit := l.startSecured()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	config, err := stream.LoadProperties(settings("app"))
	must(err)
	config.AppID = "shop"
	grant := []string{"topology", "acls", "--app", "shop", "--principal", "User:app", "--apply", "--command-config", settings("admin")}
	l.Run("", grant...)
	if _, err := personal.OpenVault(t.Context(), config, "people"); !strings.Contains(fmt.Sprint(err), "add --vault people") {
		t.Fatalf("open a vault without permissions: got %v", err)
	}
	l.Run("", append(grant, "--vault", "people")...)
	before, err := os.ReadFile(audit)
	must(err)

	vault, err := personal.OpenVault(t.Context(), config, "people")
	must(err)
	defer vault.Close()
	ada, err := vault.Seal(t.Context(), "ada", "Ada")
	must(err)
	var exported strings.Builder
	_, err = personal.Export(t.Context(), config, "people", &exported)
	must(err)
	must(vault.Erase(t.Context(), "ada"))
	_, err = personal.Import(t.Context(), config, "people", strings.NewReader(exported.String()))
	must(err)
	if _, err := vault.Open(t.Context(), ada); !errors.Is(err, personal.ErrErased) {
		t.Errorf("after the import of an older export: got %v", err)
	}
	after, err := os.ReadFile(audit)
	must(err)
	if added := string(after[len(before):]); strings.Contains(added, `"denied"`) {
		t.Errorf("the vault was denied something:\n%s", added)
	}
	l.Refused("Ask an administrator", "topic", "alter", "people", "--config", "leat.protected=false", "--command-config", settings("app"))
	l.Refused("leat.protected=false", "topic", "delete", "people", "--command-config", settings("app"))
}
