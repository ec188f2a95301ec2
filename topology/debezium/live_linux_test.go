package debezium_test

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/twmb/franz-go/pkg/sr"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/pgtest"
	"github.com/leatlog/leat/internal/testenv/thirdparty"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/debezium"
	"github.com/leatlog/leat/topology/serde"
	"github.com/leatlog/leat/topology/sink/postgres"
)

// variants has the settings that each connector adds to those of the guide. Its name is also the prefix of its topics, and the
// schema in PostgreSQL with its results.
func variants(apicurio string) map[string]string {
	avro := ""
	for _, part := range []string{"key", "value"} {
		avro += strings.ReplaceAll(`
			PART.converter=io.apicurio.registry.utils.converter.AvroConverter
			PART.converter.apicurio.registry.url=`+apicurio+`/apis/registry/v2
			PART.converter.apicurio.registry.auto-register=true
			PART.converter.apicurio.registry.as-confluent=true
			PART.converter.apicurio.registry.use-id=contentId
			PART.converter.apicurio.registry.headers.enabled=false`, "PART", part)
	}
	return map[string]string{
		"json": "",
		"avro": avro,
		"flat": `
			transforms=flatten
			transforms.flatten.type=io.debezium.transforms.ExtractNewRecordState
			transforms.flatten.delete.tombstone.handling.mode=rewrite
			transforms.flatten.replace.null.with.default=false`,
		"plain": `
			key.converter=org.apache.kafka.connect.json.JsonConverter
			key.converter.schemas.enable=false
			value.converter.schemas.enable=false
			decimal.handling.mode=string
			tombstones.on.delete=false`,
	}
}

// TestDebezium runs the guide with real programs, and compares its results with those of SQL. With LEAT_UPDATE_DOCS=1 it records
// the topics for the other tests.
func TestDebezium(t *testing.T) {
	jars, address := thirdparty.DebeziumJars(t), brokertest.FreeAddress(t)
	apicurio := thirdparty.StartApicurio(t, brokertest.FreeAddress(t), brokertest.FreeAddress(t))
	db := pgtest.NewPublisher(t, address)
	config := stream.Config{Bootstrap: []string{brokertest.Start(t).Addr()}, SchemaRegistry: &serde.Registry{URLs: []string{apicurio + thirdparty.Confluent}}}
	db.Query(t, file(t, "tables.sql"))
	db.Query(t, file(t, "changes.sql"))

	dir, connect := t.TempDir(), brokertest.FreeAddress(t)
	write := func(name, text string) string {
		must(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
		return filepath.Join(dir, name)
	}
	arguments := []string{"org.apache.kafka.connect.cli.ConnectStandalone", write("worker", fmt.Sprintf(`
		bootstrap.servers=%s
		listeners=http://%s
		offset.storage.file.filename=offsets
		plugin.discovery=service_load
		key.converter=org.apache.kafka.connect.json.JsonConverter
		value.converter=org.apache.kafka.connect.json.JsonConverter`, config.Bootstrap[0], connect))}
	for name, settings := range variants(apicurio) {
		db.Query(t, fmt.Sprintf(`CREATE SCHEMA %s; CREATE TABLE %[1]s.kinds (LIKE kinds INCLUDING INDEXES)`, name))
		arguments = append(arguments, write(name+".properties", file(t, "connector.properties")+fmt.Sprintf(`
			name=%s
			topic.prefix=%[1]s
			slot.name=%[1]s
			publication.name=%[1]s
			table.include.list=public.*
			topic.creation.groups=odd
			topic.creation.odd.include=.*odd
			topic.creation.odd.cleanup.policy=delete
			database.port=%s`, name, address[strings.LastIndexByte(address, ':')+1:])+settings))
	}
	thirdparty.Start(t, thirdparty.Java(jars, arguments...)...)
	for name := range variants(apicurio) {
		thirdparty.AwaitAnswer(t, "http://"+connect+"/connectors/"+name+"/tasks/0/status")
	}

	const join = `SELECT o.id, o.customer_id, o.total, o.placed_at, c.name, c.city FROM orders o JOIN customers c ON c.id = o.customer_id ORDER BY 1`
	compare := func(name string) {
		same := func(got, want string) {
			defer func() {
				if t.Failed() {
					t.Logf("%s has\n%s\nand SQL has\n%s", name, db.Query(t, got), db.Query(t, want))
				}
			}()
			await.True(t, name+" has the result of "+want, func() bool { return db.Query(t, got) == db.Query(t, want) })
		}
		await.True(t, "the table of "+name, func() bool { return db.Query(t, `SELECT to_regclass('`+name+`.sales') IS NULL`) == "[[f]]" })
		same(`SELECT order_id, customer_id, total::numeric(12,2), placed_at, name, city FROM `+name+`.sales ORDER BY 1`, join)
		row := `k::text`
		if name == "avro" { // the converter writes the default of a column for NULL
			row = `replace(k::text, ',none,', ',,')`
		}
		if name != "plain" {
			same(`SELECT `+row+` FROM `+name+`.kinds k ORDER BY id`, `SELECT k::text FROM kinds k ORDER BY id`)
		}
	}
	for name := range variants(apicurio) {
		for _, table := range []string{"customers", "orders", "kinds"} {
			await.True(t, "the topic of "+table+" for "+name, func() bool {
				for _, err := range stream.Read(t.Context(), config, topology.NewTopic(name+".public."+table, serde.Bytes, serde.Bytes), stream.UntilEnd()) {
					return err == nil
				}
				return false
			})
		}
		run(t, config, name, db.URL)
		compare(name)
	}

	db.Query(t, `
		CREATE TEMPORARY TABLE copies AS SELECT * FROM kinds; UPDATE copies SET id = id + 10; INSERT INTO kinds SELECT * FROM copies;
		INSERT INTO kinds (id, a_varchar) VALUES (23, NULL); DELETE FROM kinds WHERE id = 23;
		INSERT INTO odd SELECT 'a', 1, NULL, NULL, repeat('x', 5000), repeat('x', 5000)::bytea, jsonb_agg(n), array_agg(n), array_agg(md5(n::text)::uuid)
			FROM generate_series(1, 1000) n;
		UPDATE odd SET until = 'infinity', since = '-infinity';
		TRUNCATE odd;
		ALTER TABLE orders ADD COLUMN note text; ALTER TABLE customers DROP COLUMN email`)
	db.Query(t, file(t, "changes.sql"))
	for name := range variants(apicurio) {
		compare(name)
	}
	t.Logf("the join has %s rows", db.Query(t, `SELECT count(*) FROM json.sales`))
	if os.Getenv("LEAT_UPDATE_DOCS") != "" {
		record(t, config)
	}

	db.Query(t, `TRUNCATE orders`)
	await.True(t, "a truncation stops the connector of a compacted topic", func() bool {
		response, err := http.Get("http://" + connect + "/connectors/json/status")
		must(t, err)
		defer response.Body.Close()
		status, _ := io.ReadAll(response.Body)
		return bytes.Contains(status, []byte("InvalidRecordException"))
	})
}

func file(t *testing.T, name string) string {
	text, err := os.ReadFile(filepath.Join("testdata", name))
	must(t, err)
	return string(text)
}

// run runs the program of the guide for a variant until the test ends. It also copies the table kinds.
func run(t *testing.T, config stream.Config, name, url string) {
	defer func(c topology.Topic[int64, *Customer], o topology.Topic[int64, *Order]) { customers, orders = c, o }(customers, orders)
	customers.Name = name + ".public.customers"
	orders.Name = name + ".public.orders"
	top := topology.New()
	sales(top).ToSink("report", salesTable(url+" search_path="+name))
	type row struct {
		ID int `db:",key"`
		kinds
	}
	if name != "plain" {
		top.From(debezium.Topic[int, kinds](name+".public.kinds")).ToTable("kinds").ToSink("copy", postgres.Upsert(url, name+".kinds", func(id int, k *kinds) row { return row{id, *k} }))
	}
	built, err := top.Build()
	must(t, err)
	config.AppID = name
	config.StateDir = t.TempDir()
	config.OnError = func(err error) { t.Log(name, ": ", err) }
	if name != "avro" {
		config.SchemaRegistry = nil
	}
	app, err := stream.New(built, config)
	must(t, err)
	var running sync.WaitGroup
	running.Go(func() {
		if err := app.Run(t.Context()); err != nil {
			t.Error(err)
		}
	})
	t.Cleanup(running.Wait)
}

func record(t *testing.T, config stream.Config) {
	api, err := sr.NewClient(sr.URLs(config.SchemaRegistry.URLs...))
	must(t, err)
	r := recording{map[int]sr.Schema{}, map[string][]rawRecord{}}
	for _, topic := range []string{"json.public.kinds", "avro.public.kinds", "flat.public.kinds", "json.public.odd", "avro.public.odd", "flat.public.odd"} {
		for found, err := range stream.Read(t.Context(), config, topology.NewTopic(topic, serde.Bytes, serde.Bytes), stream.UntilEnd()) {
			must(t, err)
			if len(found.Value) < 20_000 { // not the insert of the large values
				r.Topics[topic] = append(r.Topics[topic], rawRecord{found.Key, found.Value})
			}
			for _, data := range [][]byte{found.Key, found.Value} {
				if id, _, err := new(sr.ConfluentHeader).DecodeID(data); err == nil {
					r.Schemas[id], err = api.SchemaByID(t.Context(), id)
					must(t, err)
				}
			}
		}
		slices.SortStableFunc(r.Topics[topic], func(a, b rawRecord) int { return bytes.Compare(b.Key, a.Key) })
	}
	var packed bytes.Buffer
	w := gzip.NewWriter(&packed)
	must(t, cmp.Or(json.NewEncoder(w).Encode(r), w.Close(), os.WriteFile(recordingFile, packed.Bytes(), 0o644)))
}
