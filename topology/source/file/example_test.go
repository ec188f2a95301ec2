package file_test

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/leatlog/leat/stream/program"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
	"github.com/leatlog/leat/topology/source/file"
)

func ExampleCSV() {
	type Sale struct {
		Shop string    `csv:"shop"`
		At   time.Time `csv:"sold at"`
	}
	counts := topology.NewTopic("counts", serde.String, serde.Int64, topology.Compacted())
	sales := file.CSV[Sale](file.Stdin).KeyBy(func(s Sale) string { return s.Shop })
	t := topology.New()
	t.FromSource("sales", sales, topology.EventTime(func(s Sale) time.Time { return s.At })).GroupByKey().Count("counts").To(counts)

	p := program.New("sales", t, program.Print(counts))
	p.Args = nil
	p.Stdin = strings.NewReader("shop,sold at\nOslo,2026-01-31 14:05\nRome,2026-01-31 14:06\nOslo,2026-01-31 14:09\n")
	if err := p.Run(context.Background()); err != nil {
		fmt.Println(err)
	}
	// Output:
	// Oslo 2
	// Rome 1
}
