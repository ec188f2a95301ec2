package console

import (
	"testing"
	"time"

	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
)

func TestBrowserFindsTheOperatorThatDropsRecords(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	needBrowser(t)
	a := newFixture(t).newRevenue("out")
	a.start()
	b := a.open("/apps")
	b.follow("table a", "revenue")
	b.see("#dropped", "None")
	now := time.Now()
	a.sell("SE", "EUR", now)
	a.sell("NO", "EUR", now) // confirms the partition's first time
	a.sell("SE", "EUR", now.Add(-time.Hour))
	b.follow(".graph .drops a", "") // without a reload
	b.see("h1", "totals")
	b.see("#dropped", "Increase Grace")

	const hostile = "<img src=x onerror=alert(1)>"
	b.follow(".crumbs a", "revenue")
	b.follow(".graph .edge", "from by-country.repartition to totals")
	await.True(t, "the page shows a sample", func() bool {
		a.sell(hostile, "EUR", now)
		time.Sleep(200 * time.Millisecond)
		return b.Eval(`document.querySelector("#samples td.key")?.innerText`) == hostile
	})

	b.follow(".crumbs a", "revenue")
	b.follow(".graph .store", "totals")
	b.fill("prefix", "S")
	b.fill("from", "30m")
	b.follow("#query button", "Show")
	b.see("#rows h2", "1 row")
	b.see("#rows td.content", "7")
}

func TestBrowserReprocessesADeadLetter(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	needBrowser(t)
	a := newFixture(t).newRevenue("out")
	a.topic("revenue-sales-redrive", 2) // the app would need some seconds to notice a new topic
	a.start()
	a.sell("JP", "JPY", time.Now())
	a.until("/api/apps/revenue/dead-letters", `"waiting": 1`)
	b := a.open("/apps/revenue")
	b.follow(".tabs a", "Dead letters")
	b.see(".letters", "no exchange rate for JPY")
	b.see(".letters", `"country":"JP"`)
	a.knowsYen.Store(true)
	b.follow("button", "Reprocess")
	b.see(".notice", "Sent 1 dead letter back")
	b.see(".empty", "No dead letters are waiting")
	a.until("/api/apps/revenue/stores/totals?key=JP", `"value": "7"`)
}
