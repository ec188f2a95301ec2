package cli

import (
	"strings"
	"testing"

	"github.com/leatlog/leat/stream/internal/manifest"
)

func TestRemedyForOwnTopic(t *testing.T) {
	m := &manifest.Manifest{Topics: []manifest.Topic{{Topic: "shop-db-source", Feed: "db"}, {Topic: "shop-other-source"}}}
	for _, test := range []struct {
		manifest    *manifest.Manifest
		topic, want string
	}{
		{m, "shop-db-source", `give source "db" a new name`},
		{m, "shop-db-source-position", `give source "db" a new name`},
		{m, "shop-plan-progress", "start the app"},
		{m, "shop-orders-redrive", "start the app"},
		{m, "shop-other-source", ""},
		{nil, "shop-mail-sink", "leat app reset shop"},
		{nil, "shop-orders", ""},
	} {
		if got := remedyForOwnTopic("shop", test.manifest, test.topic); !strings.Contains(got, test.want) || (got == "") != (test.want == "") {
			t.Errorf("%s: got %q, want %q", test.topic, got, test.want)
		}
	}
}
