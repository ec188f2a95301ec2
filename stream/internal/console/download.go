package console

import (
	"cmp"
	"fmt"
	"net/http"
	"strings"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/internal/tool/inspect"
)

// downloadBuffer is the number of bytes that a download buffers before flushing.
const downloadBuffer = 1 << 20

// download sends complete records in the format of `leat consume --json`. It sends the records named by the "record"
// query parameters, or the whole selection if there are none.
func download(w http.ResponseWriter, r *request) error {
	t, err := r.topic(r.Context(), r.name("topic"))
	if err != nil {
		return err
	}
	f := &recordFile{w: w, topic: t}
	if picked := r.URL.Query()["record"]; len(picked) > 0 {
		err = f.addPicked(r, picked)
	} else {
		err = f.addSelection(r)
	}
	if err == nil {
		err = f.flush(0)
	}
	if err != nil && f.started {
		if r.Context().Err() == nil {
			r.console.cfg.Logger.Warn().Err(err).Str("topic", t.Name).Msg("a download from the console is incomplete")
		}
		panic(http.ErrAbortHandler) // abort, or the browser would treat the file as complete
	}
	return err
}

// recordFile is a download in progress.
type recordFile struct {
	w       http.ResponseWriter
	topic   *client.Topic
	lines   []byte
	started bool
}

func (f *recordFile) add(partition int32, r *record.Record) {
	f.lines, _ = inspect.AppendJSON(f.lines, f.topic.Name, partition, r, nil, nil) // encoding these types can't fail
}

// flush sends the buffered lines once they have reached the given size in bytes.
func (f *recordFile) flush(least int) error {
	if len(f.lines) < least {
		return nil
	}
	f.w.Header().Set("Content-Type", "application/jsonl")
	f.w.Header().Set("Content-Disposition", fmt.Sprintf("attachment; filename=%q", f.topic.Name+".jsonl"))
	err := write(f.w, f.lines)
	f.lines = f.lines[:0]
	f.started = true
	return err
}

func (f *recordFile) addPicked(r *request, picked []string) error {
	for _, text := range picked {
		partition, offset, _ := strings.Cut(text, ":")
		at, err := recordAt(f.topic, partition, offset)
		if err != nil {
			return err
		}
		at.Uncommitted = true
		err = r.withRecord(r.Context(), at, func(found *record.Record) { f.add(at.Partition, found) })
		if err = cmp.Or(err, f.flush(downloadBuffer)); err != nil {
			return err
		}
	}
	return nil
}

func (f *recordFile) addSelection(r *request) error {
	s, err := r.selection(r.Context(), f.topic)
	if err != nil {
		return err
	}
	if len(s.skipped) > 0 {
		return fmt.Errorf("%s: download the other partitions one by one", s.skipped[0])
	}
	for _, l := range s.lanes {
		for l.from < l.to {
			l.from, err = s.read(r.Context(), l.partition.Partition, l.from, l.to, func(*record.Record) {}, func(found *record.Record) bool {
				f.add(l.partition.Partition, found)
				return len(f.lines) < 8*downloadBuffer
			})
			if err = cmp.Or(err, f.flush(downloadBuffer)); err != nil {
				return err
			}
		}
	}
	return nil
}
