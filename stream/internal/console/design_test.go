package console

import (
	"fmt"
	"math"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/internal/pause"
	"github.com/leatlog/leat/internal/testenv/slow"
)

// showcase is a page with typical data.
type showcase struct {
	name, path string
	// documented is the color scheme of the screenshot in docs/operations/console.md, or "" if there is none.
	documented string
}

// newShowcase starts a shop with some traffic, and returns all kinds of pages.
func newShowcase(t *testing.T) (*fixture, []showcase) {
	needBrowser(t)
	f := fixtureOn(t, brokertest.StartCluster(t, 3, brokertest.Set("broker.session.timeout.ms", "20000")).Addrs()...)
	f.console.refresh = 2 * time.Second
	f.topic("orders", 4, "retention.ms=2592000000", "min.insync.replicas=2")
	f.topic("payments", 6)
	f.topic("customers", 3, "cleanup.policy=compact")
	f.produce("orders", 48_000, sampleOrder)
	f.commit("billing", "orders", 12_000, 12_000, 9_317, 12_000)
	f.commit("shipping", "orders", 12_000, 12_000, 12_000, 12_000)
	f.commit("fraud-check", "payments", 0, 0, 0, 0, 0, 0)
	pages := []showcase{
		{"overview", "/", "light"},
		{"group", "/groups/billing", "light"},
		{"topics", "/topics", ""},
		{"records", "/topics/orders?filter=" + url.QueryEscape(`value.total > 400 and value.country == "SE"`), "dark"},
		{"live", "/topics/orders?order=live", ""},
		{"mistake", "/topics/orders?filter=total>", ""},
		{"record", "/topics/orders/records/2/9317", ""},
		{"partitions", "/topics/orders/partitions", ""},
		{"config", "/topics/orders/config", ""},
		{"produce", "/topics/orders/produce", ""},
		{"groups", "/groups", ""},
		{"reset", "/groups/billing/reset?to=-100", ""},
		{"cluster", "/cluster", ""},
		{"error", "/topics/missing", ""},
		{"search", "/search?q=r", ""},
	}
	f.trade(f.join("billing", "orders"), f.join("shipping", "orders"))
	for len(get[overviewData](f, "/").WrittenHistory) < 25 {
		time.Sleep(time.Second)
	}
	return f, pages
}

func sampleOrder(i int) (int, record.Record) {
	n := int(client.KeyHash(fmt.Append(nil, i)) >> 1)
	return i % 4, record.Record{Key: fmt.Appendf(nil, "order-%d", 100_000+i), Headers: []record.Header{{Key: "source", Value: []byte("checkout")}},
		Value: fmt.Appendf(nil, `{"total":%.2f,"country":%q,"customer":"c-%04d","items":[{"sku":"A-%d","count":%d}],"paid":true}`,
			float64(n%45_000)/100, []string{"DE", "SE", "US", "JP", "BR", "IN", "FR"}[n%7], n%9973, n%811, 1+n%3)}
}

// trade writes and reads orders until the test ends. billing is stuck in one partition.
func (f *fixture) trade(billing, shipping *kgo.Client) {
	var running sync.WaitGroup
	f.t.Cleanup(running.Wait)
	ctx := f.t.Context()
	running.Go(func() {
		for step, i := 0.0, 48_000; pause.For(ctx, 500*time.Millisecond); step++ {
			for range int(90 + 60*math.Sin(step/4)) {
				_, r := sampleOrder(i)
				shipping.Produce(ctx, &kgo.Record{Topic: "orders", Key: r.Key, Value: r.Value}, nil)
				i++
			}
		}
	})
	for _, member := range []*kgo.Client{billing, shipping} {
		running.Go(func() {
			for ctx.Err() == nil {
				member.CommitRecords(ctx, slices.DeleteFunc(member.PollFetches(ctx).Records(), func(r *kgo.Record) bool { return member == billing && r.Partition == 2 })...)
			}
		})
	}
}

// TestDesign opens every page at three widths in both color schemes, and checks that it fits. It needs
// LEAT_TEST_FULL_SIZE=1, or one of these variables:
//
//	LEAT_TEST_AXE=FILE          check accessibility with this axe.min.js of the npm package axe-core
//	LEAT_TEST_SCREENSHOTS=DIR   write all screenshots there
//	LEAT_UPDATE_DOCS=1          write the screenshots of docs/operations/console.md
func TestDesign(t *testing.T) {
	axe := os.Getenv("LEAT_TEST_AXE")
	all := os.Getenv("LEAT_TEST_SCREENSHOTS")
	docs := os.Getenv("LEAT_UPDATE_DOCS")
	if axe+all+docs == "" {
		slow.FullSizeTest(t)
	}
	t.Run("cluster", func(t *testing.T) { checkDesign(t, newShowcase, axe, all, docs) })
	t.Run("apps", func(t *testing.T) { checkDesign(t, newAppShowcase, axe, all, docs) })
	t.Run("problems", func(t *testing.T) { checkDesign(t, newProblemShowcase, axe, all, docs) })
	t.Run("entities", func(t *testing.T) { checkDesign(t, newEntityShowcase, axe, all, docs) })
	t.Run("rollups", func(t *testing.T) { checkDesign(t, newRollupShowcase, axe, all, docs) })
}

func checkDesign(t *testing.T, start func(*testing.T) (*fixture, []showcase), axe, all, docs string) {
	f, pages := start(t)
	shared := f.open("/")
	for _, page := range pages {
		t.Run(page.name, func(t *testing.T) {
			b := *shared
			b.t = t
			b.visit(page.path)
			b.Await(`!document.querySelector("[data-live=search]")`)
			switch page.name {
			case "error":
				b.TakeErrors() // the browser logs the status
			case "app-rollups":
				b.click("#metrics summary", "Cut")
				b.Call("Runtime.evaluate", params{"expression": `document.querySelector("[data-copy]").click()`, "userGesture": true}, nil)
				b.see("#metrics button", "Copied")
				b.see("#metrics details[open] button", "Copy the rule")
			case "search":
				b.press("Control+k")
				b.see("dialog", "Topics")
			}
			if docs != "" && page.documented != "" {
				b.display(1280, page.documented)
				b.screenshot("../../../docs/operations/console/"+page.name+".webp", false)
			}
			b.Eval(`document.querySelector("#pause").click()`)
			for _, v := range []struct {
				width  int
				scheme string
			}{{1440, "light"}, {1024, "dark"}, {390, "light"}} {
				b.display(v.width, v.scheme)
				if b.Eval("document.documentElement.scrollWidth > innerWidth") == true {
					t.Errorf("the page is wider than %d pixels", v.width)
				}
				if all != "" {
					b.screenshot(filepath.Join(all, fmt.Sprintf("%s-%d.png", page.name, v.width)), true)
				}
				if axe != "" {
					b.checkAccessibility(axe)
				}
			}
			b.click("#columns input", "")
			b.Await(`[...document.querySelectorAll("th.wide")].every(e => getComputedStyle(e).display !== "none") && document.documentElement.scrollWidth <= innerWidth`)
		})
	}
}

func (b *tab) display(width int, scheme string) {
	height := 800
	if b.Eval(`!!document.querySelector(".graph, .cut")`) == true {
		height = 1080
	}
	b.Resize(width, height)
	b.Call("Emulation.setEmulatedMedia", params{"features": []params{{"name": "prefers-color-scheme", "value": scheme}}}, nil)
}

// screenshot writes the whole page, or the part that fits the window.
func (b *tab) screenshot(file string, whole bool) {
	var picture struct{ Data []byte }
	b.Call("Page.captureScreenshot", params{"format": filepath.Ext(file)[1:], "quality": 92, "captureBeyondViewport": whole}, &picture)
	must(b.t, os.MkdirAll(filepath.Dir(file), 0o755))
	must(b.t, os.WriteFile(file, picture.Data, 0o644))
}

// checkAccessibility reports all violations of WCAG 2.2 AA and of the best practices of axe.
func (b *tab) checkAccessibility(axe string) {
	if b.Eval("!window.axe") == true {
		source, err := os.ReadFile(axe)
		must(b.t, err)
		b.Eval(string(source) + ";0")
	}
	for _, violation := range b.Eval(`axe.run({preload: false, resultTypes: ["violations"], rules: {"target-size": {enabled: true}}}).then(r =>
		r.violations.map(v => [innerWidth, v.impact, v.id, v.nodes[0].html, v.nodes[0].failureSummary].join(": ")))`).([]any) {
		b.t.Error(violation)
	}
}
