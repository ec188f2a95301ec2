package snippets

import (
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/testenv/thirdparty"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/program"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

type ProductRevenue struct {
	Sales int64 `json:"sales"`
	Cents int64 `json:"cents"`
}

var productSales = topology.NewTopic("product-sales", serde.String, serde.Int64)

var productRevenue = topology.NewTopic("product-revenue", serde.String, serde.JSON[ProductRevenue](), topology.Compacted())

func sumRevenue() *topology.Topology {
	t := topology.New()
	t.From(productSales).GroupByKey().
		Aggregate("revenue", func(r ProductRevenue, cents int64) ProductRevenue {
			return ProductRevenue{Sales: r.Sales + 1, Cents: r.Cents + cents}
		}).
		To(productRevenue)

	return t
}

// clickHouseScript runs the guide's statements, and repeats the query until it returns the expected rows.
const clickHouseScript = `
import sys, time
from chdb import session
directory, setup, query, want = sys.argv[1:]
db = session.Session(directory)
db.query(setup)
deadline = time.monotonic() + 120
while (got := str(db.query(query, "CSV"))) != want and time.monotonic() < deadline:
    time.sleep(0.2)
db.close()
assert got == want, got
`

func TestClickHouseGuide(t *testing.T) {
	python := thirdparty.ClickHousePython(t)
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	address := brokertest.Start(t, brokertest.InMemoryDisk()).Addr()
	process := func() {
		p := program.New("shop", sumRevenue())
		p.Args = []string{"--bootstrap", address, "--data-dir", t.TempDir(), "--http=", "--until-end"}
		p.Stderr = t.Output()
		check(p.Run(t.Context()))
	}
	process() // creates the topics
	w, err := stream.NewWriter(stream.Config{Bootstrap: []string{address}}, productSales)
	check(err)
	defer w.Close()
	check(w.Write(t.Context(), "tea", 300))
	check(w.Write(t.Context(), "cake", 450))
	process()

	// ClickHouse must get past an aborted record and a tombstone to reach the last update of "tea".
	producer, err := kgo.NewClient(kgo.SeedBrokers(address), kgo.TransactionalID("other"), kgo.DefaultProduceTopic(productRevenue.Name),
		kgo.RecordPartitioner(kgo.StickyKeyPartitioner(func(_ []byte, partitions int) int {
			return kgo.StickyKeyPartitioner(nil).ForTopic("").Partition(kgo.KeyStringRecord("tea", ""), partitions)
		})))
	check(err)
	defer producer.Close()
	for end, record := range map[kgo.TransactionEndTry]*kgo.Record{
		kgo.TryAbort:  kgo.KeyStringRecord("aborted", `{"sales":1,"cents":1}`),
		kgo.TryCommit: {Key: []byte("deleted")},
	} {
		check(producer.BeginTransaction())
		check(producer.ProduceSync(t.Context(), record).FirstErr())
		check(producer.EndTransaction(t.Context(), end))
	}
	check(w.Write(t.Context(), "tea", 250))
	process()

	guide, err := os.ReadFile("../guides/clickhouse.md")
	check(err)
	blocks := regexp.MustCompile("(?s)```sql\n(.*?)```").FindAllStringSubmatch(strings.ReplaceAll(string(guide), "127.0.0.1:9092", address), -1)
	const want = "\"cake\",1,450\n\"tea\",2,550\n"
	out, err := exec.CommandContext(t.Context(), python, "-c", clickHouseScript, t.TempDir(), blocks[0][1], blocks[1][1], want).CombinedOutput()
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
}
