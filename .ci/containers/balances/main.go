// Command balances is the app used by the "rollout" suite. Version 1 forgets to subtract fees, and version 2 fixes that.
package main

import (
	"log"
	"strconv"

	"github.com/leatlog/leat/stream/program"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// release is the version. The linker sets it.
var release string

type payment struct {
	ID      int    `json:"id"`
	Account string `json:"account"`
	Cents   int    `json:"cents"`
	Fee     int    `json:"fee"`
}

type balance struct {
	Account  string `json:"account"`
	Payments int    `json:"payments"`
	Cents    int    `json:"cents"`
}

var (
	payments = topology.NewTopic("payments", serde.String, serde.JSON[payment]())
	receipts = topology.NewTopic("receipts", serde.String, serde.JSON[int]())
	balances = topology.NewTopic("balances", serde.String, serde.JSON[balance](), topology.Compacted())
)

func main() {
	version, err := strconv.Atoi(release)
	if err != nil {
		log.Fatal("the program has no version: build it with -ldflags=-X=main.release=1")
	}
	add := func(b balance, p payment) balance {
		if version >= 2 {
			p.Cents -= p.Fee
		}
		return balance{Account: p.Account, Payments: b.Payments + 1, Cents: b.Cents + p.Cents}
	}

	t := topology.New()
	paid := t.From(payments)
	paid.MapValues(func(p payment) int { return p.ID }).To(receipts)
	paid.GroupBy("by-account", func(p payment) string { return p.Account }).
		Aggregate("totals", add, topology.Version(version)).
		To(balances)
	program.Main("balances", t)
}
