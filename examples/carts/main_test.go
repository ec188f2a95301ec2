package main

import (
	"slices"
	"testing"

	"github.com/leatlog/leat/stream/streamtest"
)

func TestCarts(t *testing.T) {
	d := streamtest.New(t, carts())
	in := d.Input(commands)
	for _, line := range []string{"ann add tea", "ann add pen", "bob buy", "ann remove tea", "ann remove tea", "ann buy", "ann buy", "help"} {
		in.Send("", line, d.Now())
	}
	var happened, rejected []string
	for _, r := range d.Output(events).Read() {
		happened = append(happened, r.Key+" "+r.Value.Action+" "+r.Value.Products[0])
	}
	for _, r := range d.Output(rejections).Read() {
		rejected = append(rejected, r.Key+" "+r.Value.Command.Action)
	}
	if want := []string{"ann added tea", "ann added pen", "ann removed tea", "ann bought pen"}; !slices.Equal(happened, want) {
		t.Errorf("events %q, want %q", happened, want)
	}
	if want := []string{"bob buy", "ann remove", "ann buy", "help "}; !slices.Equal(rejected, want) {
		t.Errorf("rejections %q, want %q", rejected, want)
	}
}
