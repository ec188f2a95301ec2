package main

import (
	"encoding/json"
	"fmt"

	"github.com/lovoo/goka"
	"github.com/lovoo/goka/codec"

	"github.com/leatlog/leat/stream/gokastream"
)

// totals is an ordinary goka program, like one you might have written before adopting Leat. Its table counts each
// visitor's views.
func totals() *goka.GroupGraph {
	return goka.DefineGroup("views-per-visitor",
		goka.Input(goka.Stream(activities.Name), new(codec.Bytes), func(ctx goka.Context, message any) {
			var a Activity
			if err := json.Unmarshal(message.([]byte), &a); err != nil {
				ctx.Fail(err)
			}
			if a.Kind == "view" {
				total, _ := ctx.Value().(int64) // nil before a visitor's first view
				ctx.SetValue(total + 1)
			}
		}),
		goka.Persist(new(codec.Int64)),
	)
}

// describeTotal looks a visitor up in goka's table. It returns "" while goka is starting or moving the visitor's partition.
func describeTotal(guest *gokastream.Guest, visitor string) string {
	table := guest.Processor()
	if table == nil || !table.Recovered() {
		return ""
	}
	total, err := table.Get(visitor)
	if err != nil || total == nil {
		return ""
	}
	return fmt.Sprintf(" (%d views in all visits)", total)
}
