package jsonl

import (
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/leatlog/leat/topology/sink"
)

var first = sink.Partition{Topic: "t", TopicID: "id"}

// take returns the contents of the complete files in order and deletes them, as another program may do.
func take(t *testing.T, dir string) (files []string) {
	t.Helper()
	names, _ := filepath.Glob(filepath.Join(dir, "*.jsonl"))
	for _, name := range names {
		content, err := os.ReadFile(name)
		if err := errors.Join(err, os.Remove(name)); err != nil {
			t.Fatal(err)
		}
		files = append(files, string(content))
	}
	return files
}

func TestProvisionalResultsAreMarked(t *testing.T) {
	dir := t.TempDir()
	to := Dir[string, int](dir)
	records := []sink.Record[string, int]{{Key: "a", Value: 1, Provisional: true}, {Key: "a", Value: 2, Offset: 1}}
	if err := errors.Join(to.Write(t.Context(), sink.Batch[string, int]{Partition: first, To: 2, Records: records}), to.(io.Closer).Close()); err != nil {
		t.Fatal(err)
	}
	if text := strings.Join(take(t, dir), ""); !strings.Contains(text, `"value":1,"provisional":true}`) || !strings.Contains(text, `"value":2}`) {
		t.Errorf("the file has\n%s", text)
	}
}

// A process is killed, and the next one finds a topic with another id, as after a move or a reset.
func TestFileOfAFormerTopicIsCompleted(t *testing.T) {
	dir := t.TempDir()
	second := sink.Partition{Topic: first.Topic, TopicID: "other"}
	for _, p := range []sink.Partition{first, {Topic: "t.x", TopicID: "third"}, {Topic: "t", TopicID: "fourth", Number: 10}} {
		if err := Dir[string, int](dir).Write(t.Context(), sink.Batch[string, int]{Partition: p, To: 1, Records: []sink.Record[string, int]{{Key: "a"}}}); err != nil {
			t.Fatal(err)
		}
	}
	next := Dir[string, int](dir)
	if ids, err := next.(sink.Lister).TopicIDs(t.Context(), second); !slices.Equal(ids, []string{first.TopicID}) || err != nil {
		t.Errorf("the ids are %q, %v", ids, err)
	}
	if position, err := next.Position(t.Context(), second); position != 0 || err != nil {
		t.Errorf("the position is %d, %v", position, err)
	}
	if files := take(t, dir); len(files) != 1 || !strings.Contains(files[0], first.String()) {
		t.Errorf("the complete files are %q", files)
	}
}

func TestFilesRollBySizeAndAge(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		type record = sink.Record[string, float64]
		const text = `{"id":"t.id.0.%d","time":"0001-01-01T00:00:00Z","key":"a","value":%s}` + "\n"
		line := func(offset int) string { return fmt.Sprintf(text, offset, "1") }
		one := func(offset int64) record { return record{Key: "a", Value: 1, Offset: offset} }
		dir := filepath.Join(t.TempDir(), "new")
		to := Dir[string, float64](dir, MaxBytes(int64(3*len(line(0)))), MaxAge(time.Hour))
		write := func(want error, from, end int64, records ...record) {
			t.Helper()
			if err := to.Write(t.Context(), sink.Batch[string, float64]{Partition: first, From: from, To: end, Records: records}); !errors.Is(err, want) {
				t.Fatalf("got %v, want %v", err, want)
			}
		}
		expect := func(position int64, want ...string) {
			t.Helper()
			if got, err := to.Position(t.Context(), first); got != position || err != nil {
				t.Fatalf("the position is %d, %v, want %d", got, err, position)
			}
			if got := take(t, dir); !slices.Equal(got, want) {
				t.Fatalf("the files are %q, want %q", got, want)
			}
		}
		write(nil, 0, 1, one(0))
		write(sink.ErrFenced, 0, 2, one(0), one(1))
		write(sink.ErrRejected, 1, 3, one(1), record{Value: math.NaN()})
		expect(1)
		write(nil, 1, 7, one(1), one(2), one(3), one(4), one(5), one(6))
		expect(7, line(0)+line(1)+line(2), line(3)+line(4)+line(5))

		time.Sleep(59 * time.Minute)
		write(nil, 7, 8, record{Key: "a", Null: true, Offset: 7})
		expect(8)
		time.Sleep(time.Minute)
		expect(8, line(6)+fmt.Sprintf(text, 7, "null"))

		write(nil, 8, 9)
		write(nil, 9, 11, one(9))
		if err := to.(io.Closer).Close(); err != nil {
			t.Fatal(err)
		}
		expect(11, line(9))
	})
}

func TestLimitsMustBePositive(t *testing.T) {
	for _, option := range []Option{MaxBytes(0), MaxAge(-time.Second)} {
		if Dir[string, string]("out", option).(target[string, string]).Validate() == nil {
			t.Error("an invalid limit is accepted")
		}
	}
}

// process writes the lines "0" to "9" in batches from the stored position on, as an app would, and closes the partition.
func process(p *partition, batch int64) error {
	now := time.UnixMilli(0)
	position, err := p.position(now)
	for ; err == nil && position < 10; position += batch {
		var text []byte
		var ends []lineEnd
		for n := position; n < min(position+batch, 10); n++ {
			text = fmt.Appendln(text, n)
			ends = append(ends, lineEnd{len(text), n + 1})
		}
		err = p.write(position, min(position+batch, 10), text, ends, now)
	}
	if err != nil {
		return err
	}
	return p.close()
}

// A process stops at each step of its work, and another one takes over. The first one is dead, or continues afterwards.
func TestExactlyOnceAtEveryStep(t *testing.T) {
	t.Parallel()
	for _, dies := range []bool{true, false} {
		for stop, steps := 1, 1; stop <= steps; stop++ {
			dir := t.TempDir()
			old := newPartition(dir, "p", limits{bytes: 12, age: time.Hour})
			var files []string
			steps = 0
			old.failpoint = func() {
				steps++
				if steps != stop {
					return
				}
				files = take(t, dir)
				if err := process(newPartition(dir, "p", limits{bytes: 10, age: time.Hour}), 3); err != nil {
					t.Errorf("step %d: the successor: %v", stop, err)
				}
				if dies {
					steps++ // there may be more
					panic(old)
				}
			}
			func() {
				defer func() {
					if r := recover(); r != nil && r != old {
						panic(r)
					}
				}()
				if err := process(old, 4); errors.Is(err, sink.ErrFenced) {
					steps++
				} else if err != nil {
					t.Errorf("step %d: %v", stop, err)
				}
			}()
			if got := strings.Join(append(files, take(t, dir)...), ""); got != "0\n1\n2\n3\n4\n5\n6\n7\n8\n9\n" {
				t.Errorf("stopped at step %d, dead: %v: the files have %q", stop, dies, got)
			}
			if left, _ := os.ReadDir(old.private); dies && len(left) != 1 {
				t.Errorf("after a crash at step %d, these files are left: %v", stop, left)
			}
		}
	}
}

func TestShortenedFileIsAnError(t *testing.T) {
	dir := t.TempDir()
	l := limits{bytes: 100, age: time.Hour}
	now := time.UnixMilli(0)
	p := newPartition(dir, "p", l)
	if err := errors.Join(p.write(0, 1, []byte("a\n"), []lineEnd{{2, 1}}, now), os.Truncate(filepath.Join(p.private, p.own), 1)); err != nil {
		t.Fatal(err)
	}
	for _, p := range []*partition{p, newPartition(dir, "p", l)} {
		if err := p.write(1, 2, []byte("b\n"), []lineEnd{{2, 2}}, now); err == nil || !strings.Contains(err.Error(), "restore it") {
			t.Errorf("got %v", err)
		}
	}
}
