package postgres_test

import (
	"crypto/rand"
	"errors"
	"io"
	"sync"
	"testing"
	"time"

	"github.com/leatlog/leat/topology/sink"
	"github.com/leatlog/leat/topology/sink/postgres"
)

type record = sink.Record[string, int]

type count struct {
	Word string `db:",alias=text,key,default=a,b"` // as a row from Debezium can have it
	N    int    `db:"order,default=0"`             // needs quotes
}

func newCount(word string, n int) count {
	if word == "panic" {
		panic(word)
	}
	return count{word, n}
}

var partition = sink.Partition{Topic: "counts", TopicID: "first"}

// write writes a batch that advances the position by one.
func write(t *testing.T, target sink.Target[string, int], from int64, records ...record) error {
	t.Cleanup(func() { must(t, target.(io.Closer).Close()) })
	return target.Write(t.Context(), sink.Batch[string, int]{Partition: partition, From: from, To: from + 1, Records: records})
}

func TestUpsertReplacesAndDeletes(t *testing.T) {
	db := database(t)
	target := postgres.Upsert(db.URL, "public.counts", newCount, postgres.CreateTable())
	must(t, write(t, target, 0, record{Key: "a", Value: 1}, record{Key: "b", Value: 1}, record{Key: "a", Value: 2}))
	must(t, write(t, target, 1))
	must(t, write(t, target, 2, record{Key: "b", Null: true}, record{Key: "c", Null: true}, record{Key: "c", Value: 3}))
	db.Expect(t, "SELECT * FROM counts ORDER BY word", "[[a 2] [c 3]]")
	if ids, err := target.(sink.Lister).TopicIDs(t.Context(), sink.Partition{Topic: partition.Topic}); len(ids) != 1 || ids[0] != partition.TopicID {
		t.Errorf("the target knows the topic under the ids %q, error %v", ids, err)
	}
}

func TestInsertMarksProvisionalResults(t *testing.T) {
	type row struct {
		count
		Open bool `db:",provisional"`
	}
	db := database(t)
	target := postgres.Insert(db.URL, "marked", func(word string, n int) row { return row{count: count{word, n}} }, postgres.CreateTable())
	if target.(sink.FinalOnly).FinalOnly() || !postgres.Insert(db.URL, "plain", newCount).(sink.FinalOnly).FinalOnly() {
		t.Error("only a table that can mark provisional results must get them")
	}
	must(t, write(t, target, 0, record{Key: "a", Value: 1, Provisional: true}, record{Key: "b", Value: 2}))
	db.Expect(t, "SELECT * FROM marked ORDER BY word", "[[a 1 t] [b 2 f]]")
}

func TestOneWriterOfABatchSucceeds(t *testing.T) {
	db := database(t)
	type row struct{ N int }
	open := func() sink.Target[string, int] {
		return postgres.Insert(db.URL, "numbers", func(_ string, n int) row { return row{n} }, postgres.CreateTable())
	}
	var wait sync.WaitGroup
	for range 4 {
		wait.Go(func() {
			var err error
			for target, try := open(), 0; !errors.Is(err, sink.ErrFenced); try++ {
				err = write(t, target, 0, record{Value: 7})
				if try == 100 {
					t.Errorf("got %v, want ErrFenced", err)
					return
				}
			}
		})
	}
	wait.Wait()
	db.Expect(t, "SELECT * FROM numbers", "[[7]]")
	target := open()
	must(t, write(t, target, 1))
	for p, want := range map[sink.Partition]int64{partition: 2, {Topic: partition.Topic, TopicID: "second"}: 0} {
		if got, err := target.Position(t.Context(), p); got != want || err != nil {
			t.Errorf("position of %v: got %d, %v, want %d", p, got, err, want)
		}
	}
}

func TestOnlyInvalidRowsAreRejected(t *testing.T) {
	db := database(t)
	insert := postgres.Insert(db.URL, "counts", newCount)
	upsert := postgres.Upsert(db.URL, "counts", newCount)
	if err := write(t, insert, 0, record{}); err == nil || errors.Is(err, sink.ErrRejected) {
		t.Errorf("missing table: got %v", err)
	}
	db.Query(t, `CREATE TABLE counts (word text PRIMARY KEY, "order" smallint CHECK ("order" >= 0))`)
	long := "" // too long for the index, even after compression
	for len(long) < 10_000 {
		long += rand.Text()
	}
	for _, target := range []sink.Target[string, int]{insert, upsert} {
		for _, r := range []record{{Key: "\x00"}, {Key: "panic"}, {Value: -1}, {Value: 1 << 20}, {Key: long[:4000]}, {Key: long}} {
			if err := write(t, target, 0, record{Key: "valid"}, r); !errors.Is(err, sink.ErrRejected) {
				t.Errorf("%+v: got %v", r, err)
			}
		}
	}
	if err := write(t, insert, 0, record{Null: true}); !errors.Is(err, sink.ErrRejected) {
		t.Errorf("null: got %v", err)
	}
	db.Query(t, `ALTER TABLE counts ALTER "order" TYPE bigint`)
	must(t, write(t, insert, 0, record{Key: "large", Value: 1 << 20}))
	db.Expect(t, "SELECT * FROM counts", "[[large 1048576]]")
}

func TestColumnsFollowTheStruct(t *testing.T) {
	type row struct {
		count
		HTTPStatus uint16
		UserIDs    []int
		P99        time.Duration
		At         time.Time
		Share      float64
		OK         bool
		Raw        []byte
		Note       *string
		Other      int `db:"-"`
	}
	newRow := func(word string, n int) row {
		return row{count{word, n}, 200, []int{1}, time.Second, time.Unix(0, 0), 0.5, true, []byte{1}, nil, 1}
	}
	db := database(t)
	must(t, write(t, postgres.Insert(db.URL, "wide", newRow, postgres.CreateTable()), 0, record{Key: "a"}))
	must(t, write(t, postgres.Upsert(db.URL, "wide", newRow), 1, record{Key: "b"}))
	db.Expect(t, "SELECT DISTINCT http_status, user_ids, p99, at, share, ok, raw, note IS NULL FROM wide",
		`[[200 [1] 00:00:01 1970-01-01 00:00:00+00 0.5 t \x01 t]]`)
}
