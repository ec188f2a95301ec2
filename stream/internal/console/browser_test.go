package console

import (
	"fmt"
	"strings"
	"testing"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/internal/testenv/slow"
)

func TestBrowserFindsARecordAmongAMillion(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	needBrowser(t)
	f := fixtureWith(t, []string{brokertest.Start(t).Addr()}, func(c *Console) {
		c.pageScan = 0 // the search runs behind the page even on a fast machine
	})
	f.topic("orders", 4)
	f.topic("orders-archive", 1)
	f.produce("orders", 1_000_000, func(i int) (int, record.Record) {
		return i % 4, record.Record{Key: fmt.Appendf(nil, "order-%d", i), Value: fmt.Appendf(nil, `{"n":%d}`, i)}
	})
	b := f.open("/")
	b.press("Control+k")
	b.Call("Input.insertText", params{"text": "ord"}, nil)
	b.see("dialog", "orders-archive")
	b.leave(func() { b.press("Enter") })
	b.see("#records", "order-999996")
	b.fill("key", "order-4711")
	b.follow("#query button", "Show")
	b.see("#records", "1 record · 1,000,000 of 1,000,000 searched")
	b.follow(".records a", "1177")
	b.see("#value", `"n": 4711`)
	if path := b.Eval("location.pathname"); path != "/topics/orders/records/3/1177" {
		t.Errorf("the record has the address %s", path)
	}
}

func TestBrowserExplainsLagAndSkipsARecord(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	needBrowser(t)
	f := newFixture(t)
	f.topic("orders", 3)
	f.produce("orders", 6000, func(i int) (int, record.Record) {
		if i == 2017 {
			return 1, record.Record{Value: []byte("poison")}
		}
		return i / 2000, record.Record{Value: []byte("{}")}
	})
	f.commit("billing", "orders", 2000, 17)
	f.commit("shipping", "orders", 2000, 2000, 1990)
	member := f.join("billing", "orders")
	b := f.open("/")
	b.see(".problems", "Group billing is 1,983 records behind")
	b.follow(".problems a", "Find out why")
	b.see(".problems", "Partition orders-1")
	b.see(".problems", "billing-1 on 127.0.0.1")
	b.see("#offsets", "up to 2,000")
	b.Await(`document.querySelector(".chart polyline")`)
	b.follow(".problems a", "Show the next record")
	b.see(".records tbody tr:first-child", "poison")

	member.LeaveGroup()
	b.visit("/groups/billing/reset?partition=1&to=%2B1")
	b.see("table", "Skips 1 record")
	b.follow("button", "Reset 1 offset")
	b.see(".stats", "1,982")
}

func TestBrowserShowsHostileRecordsAsText(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	needBrowser(t)
	f := newFixture(t)
	f.topic("hostile", 1, "max.message.bytes=20000000")
	const script = `</pre></td><img src=x onerror=console.log(1)><script>console.log(1)</script>`
	cases := []struct{ value, shown string }{
		{script, script},
		{`{"` + script + `":"` + script + `"}`, script},
		{"\x1b[2J\a\u202eevil\r\n\nevent: done\n\n", `\x1b[2J\a\u202eevil\r`},
		{"\xff\xfe\x00<b>", "ff fe 00 3c 62 3e"},
		{strings.Repeat("<b>10 MB..", 1_000_000), "<b>10 MB..<b>"},
	}
	b := f.open("/topics/hostile?order=live")
	f.produce("hostile", len(cases), func(i int) (int, record.Record) {
		value := []byte(cases[i].value)
		short := value[:min(len(value), 200)]
		return 0, record.Record{Key: short, Value: value, Headers: []record.Header{{Key: strings.ToValidUTF8(string(short), "?"), Value: short}}}
	})
	intact := func() {
		t.Helper()
		b.Await(`!document.querySelector("main :is(img, script, b)") && document.documentElement.scrollWidth <= innerWidth && document.body.innerHTML.length < 2e5`)
	}
	for _, c := range cases {
		b.see(".records .content", c.shown)
	}
	intact()
	for i, c := range cases {
		b.visit(fmt.Sprint("/topics/hostile/records/0/", i))
		for _, part := range []string{"#key", "#value", "#headers"} {
			b.see(part, c.shown)
		}
		intact()
	}
	b.see(".notice", "only the beginning")

	b.visit("/topics/hostile/produce")
	b.fill("value", script)
	b.fill("value_format", "hex")
	b.click("button", "Produce")
	b.see("[role=alert]", `invalid value: "</pre></td><img`)
	intact()
	if logged := b.TakeErrors(); len(logged) != 1 || !strings.Contains(logged[0], "status of 400") {
		t.Errorf("the console of the browser shows %q, want only the refused form", logged)
	}
	b.fill("value_format", "string")
	b.follow("button", "Produce")
	b.see("#value", script)
}
