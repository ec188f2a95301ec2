package certs

import (
	"bytes"
	"crypto/tls"
	"errors"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/rs/zerolog"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func open(t *testing.T, a *Authority, r Request) *Store {
	return must(Open(must(a.Write(t.TempDir(), r)), zerolog.Nop()))
}

// shake performs a handshake and returns the errors of both ends.
func shake(server, client *tls.Config) error {
	l := must(tls.Listen("tcp", "127.0.0.1:0", server))
	defer l.Close()
	served := make(chan error)
	go func() {
		conn := must(l.Accept())
		defer conn.Close()
		served <- conn.(*tls.Conn).Handshake()
	}()
	conn, err := tls.DialWithDialer(&net.Dialer{}, "tcp", l.Addr().String(), client)
	if err == nil {
		defer conn.Close()
	}
	return errors.Join(err, <-served)
}

func TestOnlyNodesPassAsNodes(t *testing.T) {
	ca, other := must(NewAuthority()), must(NewAuthority())
	node := must(open(t, ca, Request{Name: "a", Node: true}).Node())
	if err := shake(node, must(open(t, ca, Request{Name: "b", Node: true}).Node())); err != nil {
		t.Fatal(err)
	}
	hosts := []string{"127.0.0.1"}
	for name, s := range map[string]*Store{
		"user":            open(t, ca, Request{Name: "a"}),
		"user with hosts": open(t, ca, Request{Name: "a", Hosts: hosts}),
		"unit in a name":  open(t, ca, Request{Name: "a,OU=" + NodeUnit, Hosts: hosts}),
		"expired":         open(t, ca, Request{Name: "a", Node: true, Valid: -time.Minute}),
		"other authority": open(t, other, Request{Name: "a", Node: true}),
		"no certificate":  {},
	} {
		if shake(node, &tls.Config{Certificates: s.certificates(), InsecureSkipVerify: true}) == nil {
			t.Errorf("%s: a node accepted this client", name)
		}
		if shake(s.Server(tls.NoClientCert), node) == nil {
			t.Errorf("%s: a node accepted this server", name)
		}
	}
}

func TestServerFollowsItsFiles(t *testing.T) {
	old := must(NewAuthority())
	next := must(NewAuthority())
	dir := t.TempDir()
	request := Request{Name: "server", Hosts: []string{"127.0.0.1"}}
	var log bytes.Buffer
	files := must(old.Write(dir, request))
	server := must(Open(files, zerolog.New(&log))).Server(tls.RequireAndVerifyClientCert)
	accepts := func(a *Authority) bool { return shake(server, open(t, a, Request{Name: "user"}).Client()) == nil }

	if err := os.WriteFile(files.KeyStore, []byte("half a file"), 0o600); err != nil {
		t.Fatal(err)
	}
	if !accepts(old) || accepts(next) || strings.Count(log.String(), "cannot reload") != 1 {
		t.Errorf("an invalid file must change nothing and be logged once: %s", &log)
	}
	must(next.Write(dir, request))
	if accepts(old) || !accepts(next) {
		t.Error("the server does not use the new files")
	}
}

func TestKeyStoreIsReadOnce(t *testing.T) {
	if names := open(t, must(NewAuthority()), Request{Name: "a"}).own.names; len(names) != 1 {
		t.Errorf("a renewal between the reads of %q would mix two key stores", names)
	}
}
