package checkpoint

import (
	"errors"
	"math"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/leatlog/leat/internal/plan"
)

// The tests in this file find the fields by reflection, so they cover a new field without being edited.

// filled returns a value in which every field is set. next supplies the numbers.
func filled[T any](next func() int64) T {
	var fill func(v reflect.Value)
	fill = func(v reflect.Value) {
		switch v.Kind() {
		case reflect.Pointer:
			v.Set(reflect.New(v.Type().Elem()))
			fill(v.Elem())
		case reflect.Struct:
			for _, field := range v.Fields() {
				fill(field)
			}
		case reflect.Slice:
			v.Set(reflect.MakeSlice(v.Type(), 1, 1))
			fill(v.Index(0))
		case reflect.Array:
			fill(v.Index(0))
		case reflect.Bool:
			v.SetBool(true)
		case reflect.String:
			v.SetString("\x00\xff:")
		default:
			v.Set(reflect.ValueOf(next()).Convert(v.Type()))
		}
	}
	var value T
	fill(reflect.ValueOf(&value).Elem())
	return value
}

func counter() func() int64 {
	var n int64
	return func() int64 {
		n++
		return n
	}
}

func TestFieldsAreTagged(t *testing.T) {
	checkTags(t, reflect.TypeFor[Checkpoint]())
	checkTags(t, reflect.TypeFor[Sink]())
}

var cborTag = regexp.MustCompile(`^[1-9]\d*,keyasint,omitzero$`)

func checkTags(t *testing.T, schema reflect.Type) {
	_, isArray := schema.FieldByName("_")
	used := map[string]bool{}
	for field := range schema.Fields() {
		tag := field.Tag.Get("cbor")
		hasOwnNumber := cborTag.MatchString(tag) && !used[tag]
		if !isArray && !hasOwnNumber {
			t.Errorf(`%v.%s needs the tag cbor:"N,keyasint,omitzero" with an unused number`, schema, field.Name)
		}
		used[tag] = true

		element := field.Type
		for element.Kind() == reflect.Pointer || element.Kind() == reflect.Slice {
			element = element.Elem()
		}
		hasUnit := slices.Contains([]string{"time", "offset", "number"}, field.Tag.Get("unit"))
		if element.Kind() == reflect.Int64 && !hasUnit {
			t.Errorf(`%v.%s needs the tag unit:"time", unit:"offset" or unit:"number"`, schema, field.Name)
		}
		if element.Kind() == reflect.Struct {
			checkTags(t, element)
		}
	}
}

func TestEveryFieldSurvivesEncoding(t *testing.T) {
	for _, want := range []Checkpoint{{}, Initial(), filled[Checkpoint](counter()), {Input: Input{Clock: &Clock{}}}} {
		got, err := Decode(encode(t, want))
		if err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("got %+v, %v, want %+v", got, err, want)
		}
	}
	want := filled[Sink](counter())
	if got, err := DecodeSink(encode(t, want)); err != nil || got != want {
		t.Errorf("got %+v, %v, want %+v", got, err, want)
	}
}

func valuesIn(c Checkpoint, wantedUnit string) map[string]int64 {
	values := map[string]int64{}
	eachValue(reflect.ValueOf(c), "", "", func(name, unit string, v reflect.Value) {
		if unit == wantedUnit {
			values[name] = v.Int()
		}
	})
	return values
}

func TestEveryOffsetIsTranslated(t *testing.T) {
	original := filled[Checkpoint](counter())
	addedPartition := original.Input.Split.From
	translated := original.Translate(addedPartition, Copy{Offset: func(_ int32, n int64) int64 { return n + 1000 }})

	before := valuesIn(original, "offset")
	for name, got := range valuesIn(translated, "offset") {
		const unknown = -1
		if got != before[name]+1000 && got != unknown {
			t.Errorf("%s is %d in the copy, want %d: handle it in translate.go", name, got, before[name]+1000)
		}
	}
	if !reflect.DeepEqual(valuesIn(translated, "time"), valuesIn(original, "time")) {
		t.Error("Translate has changed a time")
	}
	if !reflect.DeepEqual(original, filled[Checkpoint](counter())) {
		t.Error("Translate has modified the original")
	}
}

func TestAddedPartitionGetsNoOffsetOfItsParent(t *testing.T) {
	parent := Commit{Offset: 70, Checkpoint: filled[Checkpoint](counter())}
	heir := Rescale{From: 2, To: 4}.SplitInput(parent, 3, 100)
	for name, offset := range valuesIn(heir.Checkpoint, "offset") {
		if offset != 0 && !strings.HasPrefix(name, "Input.Split.") {
			t.Errorf("%s is %d in a partition that starts empty: clear it in SplitInput", name, offset)
		}
	}
}

// TestWorstCaseFits sets all fields at once, with numbers of the greatest width. That includes partition numbers and
// counts, which are the only way in which the size depends on partitions.
func TestWorstCaseFits(t *testing.T) {
	const (
		// These limits of one sub-topology are stated in docs/reference/dsl.md.
		stores      = 32
		outputs     = 16
		punctuators = 16

		backfillKey = 200 // longestCursor in topology/internal/run
		latestPath  = 300 // maxSavedPath in package task
		// A path begins with up to 512 bytes from another app, or with a shorter timer key. Each upstream repartition
		// adds 1 to 9 bytes, and each operator in which the record has waited adds about 20.
		releasedPath = 512 + 200
	)
	c := filled[Checkpoint](func() int64 { return 0x7171717171717171 })
	c.TopicID = [16]byte([]byte("0123456789abcdef"))
	c.Task.StreamTime = math.MaxInt64
	c.Task.LatestTurn.Path = strings.Repeat("p", latestPath)
	c.Task.Marks = slices.Repeat(c.Task.Marks, punctuators)
	c.Task.Promises = slices.Repeat(c.Task.Promises, outputs)
	c.Work.Holding = slices.Repeat(c.Work.Holding, stores)
	c.Work.Deployed.Next = strings.Repeat("k", backfillKey)
	c.Input.Sorter.Released.Turn.Path = strings.Repeat("p", releasedPath)
	c.Input.Failures[0].Count = 1e8
	c.Input.Failures[0].Generation = 60_000
	c.Input.Failures = slices.Repeat(c.Input.Failures, mostSpans)
	c.Changelogs = slices.Repeat(c.Changelogs, stores)

	c.Timeline.Points = slices.Repeat(c.Timeline.Points, mostPoints)

	repartition := c // only a repartition topic has writers, and only an input has a timeline's points
	repartition.Timeline = Timeline{Gap: c.Timeline.Gap}
	repartition.Input.Unsorted = nil
	repartition.Input.Split = Split{}
	encode(t, repartition)
	c.Input.Writers = nil

	rescaled := c // an input has either a sorter or a past
	rescaled.Input.Sorter = nil
	rescaled.Input.Split.Past = slices.Repeat(c.Input.Split.Past, maxPast)
	encode(t, rescaled)
	c.Input.Split.Past = nil

	reset := c // only a copy has a shift, and only an original has an offset until which its records are needed
	reset.Input.Shift = 0
	encode(t, reset)
	c.Timeline.NeededUntil = -1
	t.Logf("%d of %d bytes", len(encode(t, c)), MaxSize)

	for range 100 {
		c.Task.Promises = c.Task.Promises.With("more", plan.Watermark{Time: noon})
	}
	if _, err := c.Encode(); !errors.Is(err, ErrTooLarge) {
		t.Errorf("got %v, want ErrTooLarge", err)
	}
}
