package gokastream_test

import (
	"fmt"

	"github.com/lovoo/goka"
	"github.com/lovoo/goka/codec"

	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/gokastream"
)

// This example configures an app to run an existing goka processor alongside its own topology.
func Example() {
	count := func(ctx goka.Context, _ any) {
		clicks, _ := ctx.Value().(int64)
		ctx.SetValue(clicks + 1)
	}
	group := goka.DefineGroup("click-counts", goka.Input("clicks", new(codec.String), count), goka.Persist(new(codec.Int64)))

	config := stream.Config{AppID: "site", Guests: []stream.Guest{gokastream.NewGuest(group)}}
	fmt.Println(config.AppID, "runs", group.Group())
	// Output: site runs click-counts
}
