package cli

import (
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/sr"
	"github.com/twmb/franz-go/pkg/sr/srfake"

	"github.com/leatlog/leat/internal/kafka/properties"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/testenv/clitest"
	"github.com/leatlog/leat/internal/tool/command"
)

func TestProduceAndConsumeWithSchemas(t *testing.T) {
	t.Parallel()
	registry := srfake.New(srfake.WithAuth("Basic YWRhOnNlY3JldA=="))
	defer registry.Close()
	registry.SeedSchema("k", 1, 1, sr.Schema{Schema: `"string"`})
	registry.SeedSchema("v", 1, 2, sr.Schema{Type: sr.TypeProtobuf, Schema: `syntax = "proto3"; message A {} message B { int32 n = 1; }`})
	file := filepath.Join(t.TempDir(), "client.properties")
	if err := os.WriteFile(file, []byte("schema.registry.url="+registry.URL()+"\nbasic.auth.user.info=ada:secret\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	l := newLeat(t)
	topic := clitest.Name("schemas")
	config := "--command-config=" + file
	l.Run("", "topic", "create", topic, "--partitions", "1", "--replication-factor", "1")
	produce := []string{"produce", topic, "--key-separator", "|", "--key-schema", "k", "--value-schema", "v:1", "--value-type", "B", "--null-value"}
	if _, err := l.Try(t.Context(), "", produce...); err == nil || !strings.Contains(err.Error(), "set schema.registry.url") {
		t.Errorf("without a registry: %v", err)
	}
	_, err := l.Try(t.Context(), `"a"|{"n":7}`+"\n"+`"b"|`+"\n"+`"c"|{"m":7}`, append(produce, config)...)
	if err == nil || !strings.Contains(err.Error(), "line 3: the value does not fit the schema") {
		t.Errorf("with an unknown field: %v", err)
	}
	l.Run("plain", "produce", topic)
	consume := func(flags ...string) string {
		return l.Run("", append([]string{"consume", topic, "--until-end", config}, flags...)...)
	}
	if got := consume("--format", `%k|%s;`); got != `"a"|{"n":7};"b"|NULL;NULL|plain;` {
		t.Errorf("got %q", got)
	}
	raw := consume("--raw")
	if raw != "\x00\x00\x00\x00\x02\x02\x02\x08\x07\nNULL\nplain\n" {
		t.Errorf("with --raw: %q", raw)
	}
	lines := consume("--json")
	l.Run(lines, "produce", topic, "--json")
	if !strings.Contains(lines, `"decoded_key":"a","decoded_value":{"n":7}`) || consume("--raw") != raw+raw {
		t.Errorf("the output of --json is not decoded, or does not copy the bytes: %s", lines)
	}

	registry.Intercept(func(w http.ResponseWriter, _ *http.Request) bool { w.WriteHeader(http.StatusBadGateway); return true })
	d := recordDecoder{ctx: t.Context(), schemas: command.SchemaConverter(registryOf(t, file)).Decode}
	if _, _, err := d.decode(0, &plan.Record{Key: []byte(raw)}); err == nil || !strings.Contains(err.Error(), "--raw shows") {
		t.Errorf("in an outage: %v", err)
	}
}

func registryOf(t *testing.T, file string) *properties.Registry {
	c, err := properties.Load(file)
	if err != nil {
		t.Fatal(err)
	}
	return c.Registry
}
