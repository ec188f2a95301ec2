package kafkasource_test

import (
	"fmt"
	"os"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
	"github.com/leatlog/leat/topology/source/kafkasource"
)

func ExampleTopic() {
	type Order struct{ Item string }
	login := scram.Auth{User: "analytics", Pass: os.Getenv("KAFKA_PASSWORD")}
	company := kafkasource.Topic("kafka.example:9093", "orders", serde.String, serde.JSON[Order](),
		kgo.DialTLS(), kgo.SASL(login.AsSha512Mechanism()))
	t := topology.New()
	t.FromSource("orders", company).GroupByKey().Count("orders-per-customer")

	_, err := t.Build() // the source connects when the app starts
	fmt.Println(err)
	// Output: <nil>
}

func ExampleSource_Since() {
	clicks := kafkasource.Topic("kafka.example:9092", "clicks", serde.String, serde.String)
	t := topology.New()
	t.FromSource("clicks", clicks.Since(time.Now().Add(-time.Hour))).GroupByKey().Count("clicks-per-user")

	_, err := t.Build()
	fmt.Println(err)
	// Output: <nil>
}
