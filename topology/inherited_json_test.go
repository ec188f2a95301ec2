package topology_test

import (
	"encoding/json"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/leatlog/leat/stream/streamtest"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// legacyPrice reads the whole euros of old producers as cents. Its own JSON would be multiplied again.
type legacyPrice struct {
	Version int
	Cents   int64
}

func (p *legacyPrice) UnmarshalJSON(data []byte) error {
	type plain legacyPrice
	err := json.Unmarshal(data, (*plain)(p))
	if p.Version == 77 {
		p.Cents *= 100
	}
	return err
}

// passState sends a record through a repartition topic and a store, and returns the values that come out, as text.
func passState[V any](t *testing.T, values topology.Serde[V], record string, change func(V) V, opts ...topology.RepartitionOption) []string {
	from := topology.NewTopic("from", serde.String, values)
	top := topology.New()
	top.From(from).MapValues(change).Repartition("again", opts...).
		Delay("later", func(r *topology.Record[string, V]) time.Time { return r.Time.Add(time.Second) }).
		MapValues(func(v V) string { return fmt.Sprintf("%v", v) }).To(out)
	d := streamtest.New(t, top)
	for _, after := range []time.Duration{0, time.Minute} {
		if err := d.Input(from).SendRaw([]byte("k"), []byte(record), d.Now().Add(after)); err != nil {
			t.Fatal(err)
		}
		d.Restart()
	}
	var got []string
	for _, r := range d.Output(out).Read() {
		got = append(got, r.Value)
	}
	return got
}

func TestValuesOfAJSONTopicComeBackFromStateAsTheyWere(t *testing.T) {
	type fields = map[string]any
	addID := func(f fields) fields { return fields{"id": int64(1<<53 + 1), "n": f["n"]} }
	expect := func(got []string, want string) {
		t.Helper()
		if !slices.Equal(got, []string{want}) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	expect(passState(t, serde.JSON[fields](), `{"n":1.5}`, addID), "map[id:9007199254740993 n:1.5]")
	expect(passState(t, serde.Pointer(serde.JSON[fields]()), `{"n":1.5}`, func(f *fields) *fields { return new(addID(*f)) }), "&map[id:9007199254740993 n:1.5]")
	expect(passState(t, serde.JSON[legacyPrice](), `{"Version":77,"Cents":3}`, func(p legacyPrice) legacyPrice { return p }), "{77 300}")
	expect(passState(t, serde.JSON[fields](), `{"n":1.5}`, addID, topology.ValueSerde(serde.JSON[fields]())), "map[id:9.007199254740992e+15 n:1.5]")
}
