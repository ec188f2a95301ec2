package postgres

import (
	"io/fs"
	"math/big"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/testenv/pgtest"
	"github.com/leatlog/leat/stream/program"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/sink/postgres"
	"github.com/leatlog/leat/topology/source/pgsource"
)

// joinsArgument makes the test binary run the app of BenchmarkForeignKeyJoins.
const joinsArgument = "joins"

// shopTables has 100,000 invoice lines, and the tables that they refer to.
const shopTables = `
	CREATE TABLE customers (id int PRIMARY KEY, name varchar(60), country varchar(40));
	CREATE TABLE albums (id int PRIMARY KEY, title varchar(160));
	CREATE TABLE tracks (id int PRIMARY KEY, album_id int, track varchar(200));
	CREATE TABLE invoices (id int PRIMARY KEY, customer_id int, issued timestamptz);
	CREATE TABLE lines (id int PRIMARY KEY, invoice_id int, track_id int, price numeric(10, 2), quantity int);
	ALTER TABLE customers REPLICA IDENTITY FULL; ALTER TABLE albums REPLICA IDENTITY FULL;
	ALTER TABLE tracks REPLICA IDENTITY FULL; ALTER TABLE lines REPLICA IDENTITY FULL;
	SELECT setseed(0);
	INSERT INTO customers SELECT n, left(md5('c' || n), 14), 'Country ' || n % 24 FROM generate_series(1, 59) n;
	INSERT INTO albums SELECT n, left(md5('a' || n), 22) FROM generate_series(1, 350) n;
	INSERT INTO tracks SELECT n, 1 + n % 350, left(md5('t' || n), 16) FROM generate_series(1, 3500) n;
	INSERT INTO invoices SELECT n, 1 + floor(random() * 59), timestamptz '2024-01-01' + n * interval '37 minutes' FROM generate_series(1, 20000) n;
	INSERT INTO lines SELECT n, 1 + (n - 1) / 5, 1 + floor(random() * 3500), 0.99 + n % 2, 1 + n % 3 FROM generate_series(1, 100000) n`

const selectSales = `SELECT l.id, invoice_id, track_id, price, quantity, customer_id, issued, name, country, album_id, track, title
	FROM lines l JOIN invoices i ON i.id = invoice_id JOIN customers c ON c.id = customer_id
		JOIN tracks t ON t.id = track_id JOIN albums a ON a.id = album_id`

// runJoins passes every line through four joins, with an embedded broker and default settings.
func runJoins(url string, arguments []string) {
	type (
		Line struct {
			InvoiceID, TrackID int64
			Price              *big.Rat
			Quantity           int
		}
		Invoice struct {
			CustomerID int64
			Issued     time.Time
		}
		Customer struct{ Name, Country string }
		Track    struct {
			AlbumID int64
			Track   string
		}
		Album    struct{ Title string }
		Invoiced struct {
			Line
			Invoice
		}
		Billed struct {
			Invoiced
			Customer
		}
		Named struct {
			Billed
			Track
		}
		Sale struct {
			ID int64 `db:",key"`
			Named
			Album
		}
	)
	t := topology.New()
	t.TableFromSource("lines", pgsource.Table[int64, Line](url, "lines")).
		JoinForeign("invoiced", t.TableFromSource("invoices", pgsource.Table[int64, Invoice](url, "invoices")),
			func(l Line) int64 { return l.InvoiceID }, func(l Line, i Invoice) Invoiced { return Invoiced{l, i} }).
		JoinForeign("billed", t.TableFromSource("customers", pgsource.Table[int64, Customer](url, "customers")),
			func(l Invoiced) int64 { return l.CustomerID }, func(l Invoiced, c Customer) Billed { return Billed{l, c} }).
		JoinForeign("named", t.TableFromSource("tracks", pgsource.Table[int64, Track](url, "tracks")),
			func(l Billed) int64 { return l.TrackID }, func(l Billed, t Track) Named { return Named{l, t} }).
		JoinForeign("joined", t.TableFromSource("albums", pgsource.Table[int64, Album](url, "albums")),
			func(l Named) int64 { return l.AlbumID }, func(l Named, a Album) Sale { return Sale{0, l, a} }).
		ToSink("sales", postgres.Upsert(url, "sales", func(id int64, s Sale) Sale { return Sale{id, s.Named, s.Album} }, postgres.CreateTable()))
	os.Args = append(os.Args[:1], arguments...)
	program.Main("shop", t)
}

// BenchmarkForeignKeyJoins loads five tables and joins them into a sixth. The figures include the embedded broker.
func BenchmarkForeignKeyJoins(b *testing.B) {
	r := rig{B: b, db: pgtest.NewPublisher(b, brokertest.FreeAddress(b))}
	r.db.Query(b, shopTables)
	dir := b.TempDir()
	app := r.start("leat", os.Args[0], joinsArgument, r.db.URL, "--data-dir", dir, "--listen", "127.0.0.1:0", "--http", "127.0.0.1:0")
	r.measure(app, func() {
		r.await(`SELECT to_regclass('sales') IS NOT NULL`)
		for r.db.Query(b, `SELECT pg_sleep(0.2); SELECT count(*) FROM sales`) != "[[100000]]" {
			if app.Died() {
				b.Fatal("the app has ended: ", app.LastWords())
			}
		}
	})
	app.Signal(syscall.SIGTERM)
	<-app.Ended()
	r.db.Expect(b, `SELECT count(*) FROM (`+selectSales+` EXCEPT TABLE sales) missing`, "[[0]]")

	const selectSize = `SELECT sum(pg_table_size(name::regclass)) FROM unnest('{customers, albums, tracks, invoices, lines}'::text[]) name`
	source, err := strconv.ParseFloat(strings.Trim(r.db.Query(b, selectSize), "[]"), 64)
	r.must(err)
	b.ReportMetric(r.bytesIn(dir)/source, "stored/source")
	b.ReportMetric(0, "ns/op")
}

// bytesIn returns the size of the files below a directory.
func (r rig) bytesIn(dir string) (bytes float64) {
	r.must(filepath.WalkDir(dir, func(_ string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		info, err := entry.Info()
		if err == nil {
			bytes += float64(info.Size())
		}
		return err
	}))
	return bytes
}
