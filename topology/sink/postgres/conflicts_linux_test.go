package postgres_test

import (
	"errors"
	"fmt"
	"io"
	"testing"

	"github.com/leatlog/leat/topology/sink"
	"github.com/leatlog/leat/topology/sink/postgres"
)

func TestUpsertDefersOnlyRowsThatConflict(t *testing.T) {
	db := database(t)
	swap := []record{{Key: "a", Value: 2}, {Key: "b", Value: 1}}
	newcomer := []record{{Key: "c", Value: 1}, {Key: "d", Value: 4}, {Key: "a", Null: true}}
	for name, c := range map[string]struct {
		constraint     string
		records        []record
		deferred, rows string
	}{
		"unique":             {`counts ADD UNIQUE ("order")`, newcomer, "[0]", "[[b 2] [d 4]]"},
		"exclusion":          {`counts ADD EXCLUDE ("order" WITH =)`, newcomer, "[0]", "[[b 2] [d 4]]"},
		"swap":               {`counts ADD UNIQUE ("order")`, swap, "[0 1]", "[[a 1] [b 2]]"},
		"deferrable swap":    {`counts ADD UNIQUE ("order") DEFERRABLE`, swap, "[]", "[[a 2] [b 1]]"},
		"missing parent":     {`counts ADD FOREIGN KEY ("order") REFERENCES other`, newcomer, "[1]", "[[b 2] [c 1]]"},
		"checked at commit":  {`counts ADD FOREIGN KEY ("order") REFERENCES other INITIALLY DEFERRED`, newcomer, "[1]", "[[b 2] [c 1]]"},
		"remaining children": {`other ADD FOREIGN KEY (word) REFERENCES counts ON DELETE RESTRICT`, newcomer, "[2]", "[[a 1] [b 2] [c 1] [d 4]]"},
	} {
		t.Run(name, func(t *testing.T) {
			db.Query(t, `DROP TABLE IF EXISTS counts, other, leat_positions;
				CREATE TABLE counts (word text PRIMARY KEY, "order" int); INSERT INTO counts VALUES ('a', 1), ('b', 2);
				CREATE TABLE other (id int PRIMARY KEY, word text); INSERT INTO other VALUES (1, 'a'), (2, 'b');
				ALTER TABLE `+c.constraint)
			target := postgres.Upsert(db.URL, "counts", newCount)
			defer target.(io.Closer).Close()
			b := sink.Batch[string, int]{Partition: partition, To: int64(len(c.records))}
			for i, r := range c.records {
				r.Offset = int64(i)
				b.Records = append(b.Records, r)
			}
			var deferred []int64
			b.Defer = func(offset int64, _ error) error {
				deferred = append(deferred, offset)
				return nil
			}
			must(t, target.Write(t.Context(), b))
			if fmt.Sprint(deferred) != c.deferred {
				t.Errorf("deferred the offsets %v, want %s", deferred, c.deferred)
			}
			db.Expect(t, "SELECT * FROM counts ORDER BY word", c.rows)

			b.From = b.To
			b.Records = []record{{Key: "\x00"}}
			if err := target.Write(t.Context(), b); !errors.Is(err, sink.ErrRejected) {
				t.Errorf("an invalid row: got %v", err)
			}
		})
	}
}
