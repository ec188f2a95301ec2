package jsonplan

import (
	"bytes"
	"encoding/json"
	"hash/crc32"
	"math/big"
	"math/rand/v2"
	"net/netip"
	"reflect"
	"strings"
	"testing"

	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/topology/internal/stringblock"
)

// comparison checks one type's plan against encoding/json.
type comparison struct {
	*testing.T
	typ  reflect.Type
	plan *Plan
}

func compare(t *testing.T, typ reflect.Type) comparison {
	return comparison{T: t, typ: typ, plan: New(typ, json.DefaultOptionsV1())}
}

// decode compares the decoded values, and then their encodings. It returns false if the plan gave up on decoding.
func (c comparison) decode(src []byte) bool {
	got := reflect.New(c.typ).Interface()
	reused := bytes.Clone(src)
	if !c.plan.Decode(reused, got, stringblock.New(32)) {
		return false
	}
	clear(reused) // as the engine does
	want := reflect.New(c.typ).Interface()
	if err := json.Unmarshal(src, want); err != nil || !reflect.DeepEqual(got, want) {
		c.Fatalf("%v: decoding %.300q gave %#v, want %#v, %v", c.typ, src, got, want, err)
	}
	c.encode(got, want) // which also tells -0 from 0
	return true
}

// encode compares the plan's encoding of one pointer with encoding/json's of another. It returns false if the plan gave up.
func (c comparison) encode(forPlan, forStandard any) bool {
	const prefix = "prefix,"
	got, ok := c.plan.Append([]byte(prefix), forPlan)
	var want []byte
	var err error
	if ok {
		want, err = json.Marshal(forStandard)
	}
	if err != nil || string(got) != prefix+string(want) {
		c.Fatalf("%v: encoding gave %.300q, want %.300q, %v", c.typ, got, want, err)
	}
	return ok
}

// random compares a generated document and a generated value, and reports which of them the plan has handled.
func (c comparison) random(r *rand.Rand) (decoded, encoded bool) {
	pointer := randomValue(r, c.typ, 4).Addr().Interface()
	return c.decode(randomDocument(r, c.typ)), c.encode(pointer, pointer)
}

// FuzzPlan compares a generated type's plan with encoding/json, on the fuzzer's document and on generated input.
func FuzzPlan(f *testing.F) {
	f.Add(uint16(0), uint64(0), []byte(eventJSON))
	r := rand.New(rand.NewPCG(1, 2))
	for n := range 64 {
		f.Add(uint16(n), r.Uint64(), randomDocument(r, typeNumber(n)))
	}
	f.Fuzz(func(t *testing.T, n uint16, seed uint64, src []byte) {
		compare(t, typeNumber(int(n))).decode(src)

		// The fuzzer changes numbers only in small steps, so it would visit few types by itself.
		r := rand.New(rand.NewPCG(seed, uint64(crc32.ChecksumIEEE(src))))
		c := compare(t, typeNumber(r.IntN(1<<16)))
		for range 4 {
			c.random(r)
		}
	})
}

func TestGeneratedTypes(t *testing.T) {
	slow.Extra(t)
	r := rand.New(rand.NewPCG(3, 4))
	var inputs, decodings, encodings int
	for n := range 2000 {
		c := compare(t, typeNumber(n))
		rounds := 20
		if n < len(declaredTypes) {
			rounds = 1000
		}
		for range rounds {
			inputs++
			decoded, encoded := c.random(r)
			if decoded {
				decodings++
			}
			if encoded {
				encodings++
			}
		}
	}
	if min(decodings, encodings) < inputs/5 {
		t.Errorf("too few comparisons: of %d inputs, the plans decoded %d and encoded %d", inputs, decodings, encodings)
	}
}

func TestOddValuesInEveryKindOfField(t *testing.T) {
	for _, leaf := range append(leafValues, struct{ S, K, A int }{}, map[string]int{}, []int{}) {
		for _, tag := range []reflect.StructTag{`json:"v"`, `json:"v,string"`, `json:"-"`} {
			c := compare(t, reflect.StructOf([]reflect.StructField{{Name: "V", Type: reflect.TypeOf(leaf), Tag: tag}}))
			for _, value := range oddJSON {
				c.decode([]byte(`{"v":` + value + `}`))
			}
		}
	}
}

// The decoder stores scalars through their addresses. A store of the wrong width, or at the wrong offset, would change a
// neighbor. The members arrive in reverse order too, so that the next store can't repair the damage.
func TestStoresLeaveNeighborsAlone(t *testing.T) {
	for _, leaf := range leafValues {
		typ := reflect.TypeOf(leaf)
		embedded := reflect.StructOf([]reflect.StructField{{Name: "B", Type: reflect.TypeFor[int8]()}, {Name: "V", Type: typ}})
		c := compare(t, reflect.StructOf([]reflect.StructField{
			{Name: "A", Type: reflect.TypeFor[int8]()},
			{Name: "Embedded", Type: embedded, Anonymous: true},
			{Name: "C", Type: reflect.TypeFor[int8]()},
		}))
		for _, value := range oddJSON {
			c.decode([]byte(`{"A":1,"B":2,"V":` + value + `,"C":3}`))
			c.decode([]byte(`{"C":3,"V":` + value + `,"B":2,"A":1}`))
		}
	}
}

func TestValueOfAnotherTypeIsNotOverwritten(t *testing.T) {
	var other struct{ A, B int }
	defer func() {
		if recover() == nil {
			t.Errorf("a plan for another type decoded %v", other)
		}
	}()
	New(reflect.TypeFor[device](), json.DefaultOptionsV1()).Decode([]byte(`{"os":"a"}`), &other, nil)
}

func TestDamagedEvents(t *testing.T) {
	c := compare(t, reflect.TypeFor[event]())
	for at := range len(eventJSON) {
		damaged := []byte(eventJSON)
		c.decode(damaged[:at])
		for replacement := range 256 {
			damaged[at] = byte(replacement)
			c.decode(damaged)
		}
	}
	for _, rest := range oddJSON {
		c.decode([]byte(eventJSON + rest))
	}
	c.decode([]byte(`{"tags":["a"],"tags":[],"tags":[null]}`))
}

func TestDeepNesting(t *testing.T) {
	c := compare(t, reflect.TypeFor[tree]())
	for _, depth := range []int{maxDepth - 1, 9999, 10000, 1_000_000} {
		arrays := strings.Repeat("[", depth) + strings.Repeat("]", depth)
		c.decode([]byte(`{"unknown":` + arrays + `}`))
		c.decode([]byte(`{"Any":` + arrays + `}`))
		c.decode([]byte(strings.Repeat(`{"Next":`, depth) + "{}" + strings.Repeat("}", depth)))
		deep := &tree{Any: json.RawMessage(arrays)}
		c.encode(deep, deep)
	}
	cycle := &tree{}
	cycle.Next = cycle
	c.encode(cycle, cycle)
}

// The comparisons would also pass if plans gave up on everything.
func TestOrdinaryRecordsTakeTheFastPath(t *testing.T) {
	type visit struct {
		event
		Address netip.Addr
		Parent  *visit
		Labels  map[string]string
	}
	c := compare(t, reflect.TypeFor[visit]())
	for _, src := range []string{
		eventJSON,
		`{ "User": "Zoë \"Z\"", "unknown": [1.5e3, {"a": null}], "id": null }` + "\n",
		`{"address":"10.0.0.1","parent":{"tags":[]},"labels":{"b":"<","a":""}}`,
	} {
		var v visit
		if !c.decode([]byte(src)) || !c.plan.Decode([]byte(src), &v, nil) || !c.encode(&v, &v) {
			t.Errorf("the plan gave up on %s", src)
		}
	}
}

func TestFractionsAreNotDelegated(t *testing.T) {
	type line struct{ Price, Discount *big.Rat }
	c := compare(t, reflect.TypeFor[line]())
	if c.plan.Delegates() || !c.decode([]byte(`{"Price":"-199/100","Discount":null}`)) {
		t.Error("the plan left a fraction to encoding/json")
	}
}

type untouchable struct{}

func (*untouchable) UnmarshalJSON([]byte) error { panic("called for an invalid document") }

func TestInvalidDocumentReachesNoMethod(t *testing.T) {
	compare(t, reflect.TypeFor[struct{ A untouchable }]()).decode([]byte(`{"A":1,`))
}

func BenchmarkEvent(b *testing.B) {
	plan := New(reflect.TypeFor[event](), json.DefaultOptionsV1())
	src := []byte(eventJSON)
	buffer := make([]byte, 0, len(src))
	var e event
	plan.Decode(src, &e, nil)
	run := func(name string, step func()) {
		b.Run(name, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				step()
			}
		})
	}
	allocator := stringblock.New(256) // as in a task with a store
	run("decode/plan", func() { plan.Decode(src, new(event), allocator) })
	run("decode/standard", func() { _ = json.Unmarshal(src, new(event)) })
	run("encode/plan", func() { plan.Append(buffer, &e) })
	run("encode/standard", func() { _, _ = json.Marshal(&e) })
}
