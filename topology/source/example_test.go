package source_test

import (
	"context"
	"fmt"
	"strconv"
	"testing"
	"time"

	"github.com/leatlog/leat/stream/streamtest"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
	"github.com/leatlog/leat/topology/source"
	"github.com/leatlog/leat/topology/source/sourcetest"
)

// list is a source whose position is the number of items that it has read.
type list []string

func (l list) Read(_ context.Context, from []byte, out source.Output[int, string]) error {
	next := 0
	if from != nil {
		var err error
		next, err = strconv.Atoi(string(from))
		if err != nil || next > len(l) {
			return fmt.Errorf("%w: the list has no item %q", source.ErrCannotResume, from)
		}
	}
	for i := next; i < len(l); i++ {
		if err := out.Emit(source.Record[int, string]{Key: i, Value: l[i]}); err != nil {
			return err
		}
		if err := out.Checkpoint([]byte(strconv.Itoa(i + 1))); err != nil {
			return err
		}
	}
	return nil
}

func Example() {
	t := topology.New()
	t.TableFromSource("drinks", list{"tea", "coffee"})
	description, err := t.Describe()
	if err != nil {
		panic(err)
	}
	fmt.Print(description)
	// Output:
	// sub-topology 0: reads drinks-source
	//   from      drinks.source  topic drinks-source; from source_test.list
	//   to-table  drinks         <- drinks.source; store drinks
	//
	// two runs over the same input can differ only by
	//   delayed or redriven records, which the app counts: drinks.source
}

func TestList(t *testing.T) {
	sourcetest.Conform(t, func(*testing.T) sourcetest.Case[int, string] {
		return sourcetest.Case[int, string]{
			New:  func() source.Source[int, string] { return list{"tea", "coffee"} },
			Want: []source.Record[int, string]{{Key: 0, Value: "tea"}, {Key: 1, Value: "coffee"}},
		}
	})
}

func TestOldOrdersFindTheSnapshot(t *testing.T) {
	receipts := topology.NewTopic("receipts", serde.For[int](), serde.String)
	top := topology.New()
	drinks := top.TableFromSource("drinks", list{})
	top.FromSource("orders", list{}).JoinTable(drinks, func(size, drink string) string { return size + " " + drink }).To(receipts)

	d := streamtest.New(t, top)
	d.SourceInput[int, string]("drinks").SendSnapshot(1, "tea")
	d.SourceInput[int, string]("orders").Send(1, "large", d.Now().Add(-time.Hour))
	d.Commit()
	if got := d.Output(receipts).Read(); len(got) != 1 || got[0].Value != "large tea" {
		t.Errorf("got %v", got)
	}
}
