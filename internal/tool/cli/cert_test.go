package cli

import (
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/leatlog/leat/internal/kafka/properties"
	"github.com/leatlog/leat/internal/security/certs"
	"github.com/leatlog/leat/internal/testenv/clitest"
)

func TestCertCommands(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "certs")
	cert := func(refusal, line string) {
		clitest.RunLocally(t, certCommand(), refusal, append(strings.Fields(line), "--dir", dir)...)
	}
	cert("leat cert init", "user alice")
	cert("", "init a.example 10.0.0.1 a.example")
	cert("not empty", "init")
	cert("", "user alice")
	cert("exists", "user node-1")
	cert("invalid name", "user a,OU=leat-node")
	cert("invalid name", "user ../a")
	cert("", "node four d.example 10.0.0.4")

	file := filepath.Join(dir, "four", "keystore.pem")
	before, _ := os.ReadFile(file)
	cert("", "renew")
	after, _ := os.ReadFile(file)
	if r, err := certs.RequestOf(after); string(before) == string(after) || !reflect.DeepEqual(r, certs.Request{Name: "four", Node: true, Hosts: []string{"d.example", "10.0.0.4"}}) {
		t.Errorf("renewed: %+v, %v", r, err)
	}
	c, err := properties.Load(filepath.Join(dir, "alice", "client.properties"))
	if err != nil || strings.Join(c.Bootstrap, " ") != "a.example:9092 10.0.0.1:9092 a.example:9192" || c.TLS.Certificates[0].Leaf.Subject.String() != "CN=alice" {
		t.Errorf("client.properties: %+v, %v", c, err)
	}
	if err := filepath.Walk(dir, func(name string, info fs.FileInfo, err error) error {
		if err == nil && info.Mode()&0o077 != 0 {
			t.Errorf("%s has mode %v", name, info.Mode())
		}
		return err
	}); err != nil {
		t.Fatal(err)
	}
}

func TestGossipKeyCommands(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "key")
	step := func(refusal, name string) string {
		clitest.RunLocally(t, gossipKeyCommand(), refusal, name, file)
		text, _ := os.ReadFile(file)
		return string(text)
	}
	old := step("", "create")
	step("exists", "create")
	step("in this order", "switch")
	next, kept := strings.CutPrefix(step("", "add"), old)
	if !kept || next == "" || next == old || step("", "switch") != next+old || step("", "retire") != next {
		t.Error("the steps do not replace the old key with a new one")
	}
}
