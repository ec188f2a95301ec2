package parquet_test

import (
	"fmt"
	"time"

	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
	"github.com/leatlog/leat/topology/sink/archive"
	"github.com/leatlog/leat/topology/sink/archive/parquet"
	_ "github.com/leatlog/leat/topology/sink/archive/s3archive"
)

// This topology archives a topic on S3, in one folder for each day.
func Example() {
	type Order struct {
		Total   int64      `json:"total"`
		Items   []string   `json:"items"`
		Shipped *time.Time `json:"shipped"`
	}
	orders := topology.NewTopic("orders", serde.String, serde.JSON[Order]())

	t := topology.New()
	files := archive.To[string, Order]("s3://lake/orders", parquet.Format(), archive.ByDate())
	t.From(orders).ToSink("archive", files)

	_, err := t.Build()
	fmt.Println(err)
	// Output: <nil>
}
