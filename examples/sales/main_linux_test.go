package main

import (
	"context"
	_ "embed"
	"testing"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/pgtest"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream/program"
)

//go:embed tables.sql
var tables string

func TestSalesFollowTheJoin(t *testing.T) {
	slow.Test(t)
	db := pgtest.NewPublisher(t, brokertest.FreeAddress(t))
	broker := brokertest.Start(t, brokertest.InMemoryDisk())
	dir := t.TempDir()
	run := func(flags ...string) {
		t.Helper()
		ctx, cancel := context.WithTimeout(t.Context(), await.Timeout)
		defer cancel()
		p := program.New("sales", sales(db.URL))
		p.Args = append(flags, "--data-dir", dir, "--bootstrap", broker.Addr(), "--http", "127.0.0.1:0")
		p.Stdout = t.Output()
		p.Stderr = t.Output()
		if err := p.Run(ctx); err != nil || ctx.Err() != nil {
			t.Fatal(err, ctx.Err())
		}
	}
	expectJoinAfter := func(statements string) {
		t.Helper()
		db.Query(t, "SET synchronous_commit = on;"+statements)
		run("--until-end")
		want := db.Query(t, `SELECT o.id, total, name, city FROM orders o JOIN customers c ON c.id = customer_id ORDER BY 1`)
		db.Expect(t, `SELECT order_id, total::numeric(12, 2), name, city FROM sales ORDER BY 1`, want)
	}
	expectJoinAfter(tables)
	expectJoinAfter(`UPDATE customers SET city = 'Paris' WHERE id = 1; DELETE FROM orders WHERE id = 12`)

	// After a lost slot, the tables reload by themselves, and lose the rows that were deleted in the meantime.
	await.True(t, "the slot is released", func() bool { return db.Query(t, `SELECT FROM pg_replication_slots WHERE active`) == "[]" })
	db.Query(t, `SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots`)
	expectJoinAfter(`UPDATE orders SET id = 13 WHERE id = 10`)
}
