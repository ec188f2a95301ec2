// Command carts keeps shopping carts by event sourcing. See README.md.
package main

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/program"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
	"github.com/leatlog/leat/topology/sketch"
)

var (
	commands = topology.NewTopic("cart-commands", serde.String, serde.String)
	// events are the carts. The key is the customer.
	events     = topology.NewTopic("cart-events", serde.String, serde.JSON[Event](), topology.Retention(topology.Unlimited))
	rejections = topology.NewTopic("cart-rejections", serde.String, serde.JSON[topology.Rejection[Command]]())
)

// decide returns the events that a command causes, or rejects it.
func decide(c Cart, command Command) ([]Event, error) {
	switch {
	case command.Action == "add" && command.Product != "":
		return []Event{{"added", []string{command.Product}}}, nil
	case command.Action == "remove" && slices.Contains(c, command.Product):
		return []Event{{"removed", []string{command.Product}}}, nil
	case command.Action == "remove":
		return nil, topology.Reject("there is no %q in the cart", command.Product)
	case command.Action == "buy" && len(c) > 0:
		return []Event{{"bought", c}}, nil
	case command.Action == "buy":
		return nil, topology.Reject("the cart is empty")
	}
	return nil, topology.Reject("a command is: CUSTOMER add PRODUCT, CUSTOMER remove PRODUCT, or CUSTOMER buy")
}

// evolve returns the cart after an event.
func evolve(c Cart, e Event) Cart {
	switch e.Action {
	case "added":
		return slices.Concat(c, e.Products)
	case "removed":
		i := slices.Index(c, e.Products[0])
		return slices.Concat(c[:i], c[i+1:])
	}
	return nil
}

// parse returns the customer and the command of a line.
func parse(_, line string) (customer string, c Command) {
	words := append(strings.Fields(line), "", "", "")
	return words[0], Command{Action: words[1], Product: words[2]}
}

func carts() *topology.Topology {
	t := topology.New()
	decisions := t.From(commands).Map(parse).Repartition("by-customer").
		Decide("carts", topology.Decider[Cart, Command, Event]{Decide: decide, Evolve: evolve})
	decisions.Events().To(events)
	decisions.Rejections().To(rejections)
	return t
}

// showBestsellers is a read model: it computes something else from the same events. It reads all events at each start, so a
// change of this function also applies to the past.
func showBestsellers(ctx context.Context, r *program.Running) error {
	var sold sketch.TopK
	for event, err := range stream.Read(ctx, r.Config, events) {
		if err != nil {
			return err
		}
		if event.Value.Action == "bought" {
			for _, product := range event.Value.Products {
				sold.Add(product)
			}
			r.Show(fmt.Sprint("Bestsellers: ", sold.Top(3)))
		}
	}
	return nil
}

func main() {
	program.Main("carts", carts(), program.ReadLines(commands), program.Go(showBestsellers),
		program.PrintFunc(events, func(r *topology.Record[string, Event]) string {
			return fmt.Sprintf("%s has %s %s", r.Key, r.Value.Action, strings.Join(r.Value.Products, ", "))
		}),
		program.PrintFunc(rejections, func(r *topology.Record[string, topology.Rejection[Command]]) string {
			return "Rejected: " + r.Value.Reason
		}))
}
