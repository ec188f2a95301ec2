package program_test

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/sr/srfake"

	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/maintenance"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
	"github.com/leatlog/leat/topology/serde/schema"
)

type purchase struct {
	Item string `avro:"item"`
	At   int64  `avro:"at"`
}

type receipt struct {
	Price string `avro:"price"`
}

type notedReceipt struct {
	Price string `avro:"price"`
	Note  string `avro:"note,default=none"`
}

var (
	avroSales  = topology.NewTopic("sales", serde.String, schema.Avro[purchase](schema.Register()))
	avroPrices = topology.NewTopic("prices", schema.Avro[string](schema.Register()), serde.String)
)

func receipts[R any](write func(price string) R) *topology.Topology {
	t := topology.New()
	t.From(avroSales, topology.EventTime(func(s purchase) time.Time { return time.Unix(s.At, 0) })).
		JoinGlobal(t.Global(avroPrices), func(s purchase) string { return s.Item }, func(_ purchase, price string) R { return write(price) }).
		To(topology.NewTopic("receipts", serde.String, schema.Avro[R](schema.Register(), schema.Name("shop.Receipt"))))
	return t
}

func writeOne[K, V any](c *recorded, registry string, topic topology.Topic[K, V], key K, value V) {
	c.write(topic.Name, true) // creates the topic
	w, err := stream.NewWriter(stream.Config{Bootstrap: []string{c.addr}, SchemaRegistry: &serde.Registry{URLs: []string{registry}}}, topic)
	c.must(err)
	defer w.Close()
	c.must(w.Write(c.t.Context(), key, value))
}

func TestReplayOfTopicsWithSchemas(t *testing.T) {
	c := newRecorded(t)
	registry := srfake.New()
	defer registry.Close()
	writeOne(c, registry.URL(), avroPrices, "tea", "3")
	writeOne(c, registry.URL(), avroSales, "ann", purchase{"tea", 999_997_210})
	writeOne(c, registry.URL(), avroSales, "ann", purchase{"tea", 999_997_220})
	settings := filepath.Join(t.TempDir(), "client.properties")
	c.must(os.WriteFile(settings, []byte("schema.registry.url="+registry.URL()+"\n"), 0o600))
	deployed := func() *topology.Topology { return receipts(func(price string) receipt { return receipt{price} }) }
	_, _, err := c.run(t.Context(), deployed(), "--until-end", "--command-config", settings)
	c.must(err)

	options := " --command-config " + settings
	noting := func(note string) *topology.Topology {
		return receipts(func(price string) notedReceipt { return notedReceipt{price, note} })
	}
	c.diff(deployed(), ".."+options, nil, "receipts stream 2 0 0 0 0")
	c.diff(deployed(), second(15)+".."+options, nil, "receipts stream 1 0 0 0 0")
	c.diff(noting("none"), ".."+options, nil, "receipts stream 2 0 0 0 0")
	c.diff(noting("thanks"), ".."+options, maintenance.ErrDifferent, "receipts stream 0 2 0 0 0", "thanks")
	if _, registered := registry.GetSchema("receipts-value", 2); registered {
		t.Error("the replay has registered a schema")
	}
}
