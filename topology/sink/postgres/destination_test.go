package postgres_test

import (
	"testing"

	"github.com/leatlog/leat/topology/sink/postgres"
)

func TestDestination(t *testing.T) {
	type row struct{ N int }
	for table, want := range map[string]string{"totals": `table "totals"`, "public.totals": `table "totals"`, "eu.totals": `table "eu"."totals"`} {
		target := postgres.Insert("postgres://localhost/shop", table, func(_ string, n int) row { return row{n} })
		if got := target.(interface{ Destination() string }).Destination(); got != want {
			t.Errorf("%s: got %s, want %s", table, got, want)
		}
	}
}
