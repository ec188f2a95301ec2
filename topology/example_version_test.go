package topology_test

import (
	"fmt"
	"log"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/stream/streamtest"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// The first version counted "/home" and "/HOME" separately. The second one also corrects the past.
func ExampleVersion() {
	visits := topology.NewTopic("visits", serde.String, serde.String)
	pages := topology.NewTopic("pages", serde.String, serde.Int64)

	first := topology.New()
	first.From(visits).GroupBy("by-page", strings.TrimSpace).Count("page-visits").To(pages)
	second := topology.New()
	second.From(visits).GroupBy("by-page", strings.ToLower).Count("page-visits", topology.Version(2)).To(pages)

	d := streamtest.New(new(testing.T), first) // in a test, pass its t
	for _, page := range []string{"/home", "/HOME", "/shop"} {
		d.Input(visits).Send("ann", page, time.Unix(0, 0))
	}
	out := d.Output(pages)
	out.Read()

	if err := d.Deploy(second); err != nil {
		log.Fatal(err)
	}
	for _, r := range out.Read() {
		if r.Null {
			fmt.Println(r.Key, "is deleted")
		} else {
			fmt.Println(r.Key, r.Value)
		}
	}
	// Unordered output:
	// /HOME is deleted
	// /home 2
}

// A deploy adds an output, which also receives the results of earlier records.
func ExampleWithHistory() {
	visits := topology.NewTopic("visits", serde.String, serde.String)
	cleaned := topology.NewTopic("cleaned", serde.String, serde.String)
	cleanedV2 := topology.NewTopic("cleaned-v2", serde.String, serde.String)

	first := topology.New()
	first.From(visits).MapValues(strings.TrimSpace).To(cleaned)
	second := topology.New()
	second.From(visits).MapValues(strings.ToLower).To(cleanedV2, topology.WithHistory())

	d := streamtest.New(new(testing.T), first) // in a test, pass its t
	d.Input(visits).Send("ann", "/HOME", time.Unix(0, 0))
	if err := d.Deploy(second); err != nil {
		log.Fatal(err)
	}
	d.Input(visits).Send("ben", "/Shop", time.Unix(1, 0))
	for _, r := range d.Output(cleanedV2).Read() {
		fmt.Println(r.Key, r.Value)
	}
	// Output:
	// ann /home
	// ben /shop
}
