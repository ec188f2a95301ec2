package replies

import (
	"testing"

	"github.com/leatlog/leat/stream/internal/engine/worker"
	"github.com/leatlog/leat/stream/internal/health/status"
)

func TestRepliesTakeNoWeakerPathThanTheCluster(t *testing.T) {
	token := status.Credentials{Token: "secret"}
	for _, c := range []struct {
		name     string
		cfg      Config
		port     worker.Port
		connects bool
	}{
		{"nothing is secured", Config{}, worker.Port{Address: "app:1"}, true},
		{"only the port is secured", Config{}, worker.Port{Address: "app:1", Secured: true}, false},
		{"a login without credentials", Config{NeedsLogin: true}, worker.Port{Address: "app:1"}, false},
		{"a login and a token", Config{NeedsLogin: true, Credentials: token}, worker.Port{Address: "app:1", Secured: true}, true},
		{"only the cluster has TLS", Config{NeedsTLS: true, Credentials: token}, worker.Port{Address: "app:1", Secured: true}, false},
		{"both have TLS", Config{NeedsTLS: true, Credentials: token}, worker.Port{Address: "https://app:1", Secured: true}, true},
	} {
		client := &Client{cfg: c.cfg}
		if err := client.check(worker.Owner{Port: c.port, Partitions: 1}); (err == nil) != c.connects {
			t.Errorf("%s: the error is %v", c.name, err)
		}
	}
}
