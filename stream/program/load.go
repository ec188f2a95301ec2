package program

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"context"
	"encoding/csv"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/jszwec/csvutil"

	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/topology"
)

// loadBatch is the number of records that a load writes at once.
const loadBatch = 10_000

// LoadJSON writes a file with one JSON value in each line to a topic, before the app starts. The program then processes
// everything that is in its topics, and ends. As with a pipe, it starts without old data unless it uses a cluster or
// --data-dir, and [Print] prints only the final result.
//
// file points to the name of the file, so that it can be a flag. A name that ends in ".gz" is decompressed, and "" loads
// nothing. key returns the key of each record. The records keep the order of the file, and have the time of the load as their
// timestamp, so give the source a [topology.EventTime].
//
// The whole file is checked first. If a line is invalid, the program fails with its number and loads nothing of that file.
func LoadJSON[K, V any](topic topology.Topic[K, V], file *string, key func(V) K) Part {
	return load(topic, file, key, func(r io.Reader, each func(V) error) error {
		lines := bufio.NewScanner(r)
		lines.Buffer(nil, maxLine)
		n := 1
		for ; lines.Scan(); n++ {
			if len(bytes.TrimSpace(lines.Bytes())) == 0 {
				continue
			}
			var value V
			if err := json.Unmarshal(lines.Bytes(), &value); err != nil {
				return fmt.Errorf("line %d: %w", n, err)
			}
			if err := each(value); err != nil {
				return err
			}
		}
		if err := lines.Err(); err != nil {
			return fmt.Errorf("line %d: %w", n, err)
		}
		return nil
	})
}

// LoadCSV is [LoadJSON] for a CSV file whose first line has the names of the columns. V is a struct. Each exported field
// needs a column with its name, or with the name in its tag `csv:"name"`, and other columns are ignored. Times are in the
// format of RFC 3339. For a column that can be empty, use a pointer or the tag `csv:"name,omitempty"`.
func LoadCSV[K, V any](topic topology.Topic[K, V], file *string, key func(V) K) Part {
	return load(topic, file, key, func(r io.Reader, each func(V) error) error {
		rows, err := csvutil.NewDecoder(csv.NewReader(r))
		if errors.Is(err, io.EOF) {
			return errors.New("the file is empty: begin it with the names of the columns")
		}
		if err != nil {
			return err
		}
		rows.DisallowMissingColumns = true
		for {
			var value V
			if err := rows.Decode(&value); err == io.EOF {
				return nil
			} else if err != nil {
				return err
			}
			if err := each(value); err != nil {
				return err
			}
		}
	})
}

// load returns a part that writes the values of a file to a topic.
func load[K, V any](topic topology.Topic[K, V], file *string, key func(V) K, decode func(io.Reader, func(V) error) error) Part {
	write := func(ctx context.Context, r *Running) error {
		err := readFile(*file, func(in io.Reader) error { return decode(in, func(V) error { return ctx.Err() }) })
		if err != nil {
			return err
		}
		w, err := stream.NewWriter(r.Config, topic)
		if err != nil {
			return err
		}
		defer w.Close()
		var batch []*topology.Record[K, V]
		n := 0
		err = readFile(*file, func(in io.Reader) error {
			return decode(in, func(value V) (err error) {
				n++
				batch = append(batch, &topology.Record[K, V]{Key: key(value), Value: value})
				if len(batch) == loadBatch {
					err = w.WriteRecords(ctx, batch...)
					batch = nil
				}
				return err
			})
		})
		if err == nil {
			err = w.WriteRecords(ctx, batch...)
		}
		if err == nil {
			r.log.Info().Str("file", *file).Str("topic", topic.Name).Int("records", n).Msg("loaded a file")
		}
		return err
	}
	return Part{
		file:    file,
		declare: func(t *topology.Topology) { t.Declare(topic) },
		start: func(ctx context.Context, r *Running) error {
			if *file == "" {
				return nil
			}
			if err := write(ctx, r); err != nil {
				return fmt.Errorf("load %s into topic %q: %w", *file, topic.Name, err)
			}
			return nil
		},
	}
}

// readFile opens a file, and decompresses it if its name ends in ".gz".
func readFile(name string, read func(io.Reader) error) error {
	file, err := os.Open(name)
	if err != nil {
		return err
	}
	defer file.Close()
	if info, err := file.Stat(); err == nil && !info.Mode().IsRegular() {
		return errors.New("it is not a regular file, so it cannot be checked before it is loaded: save it first")
	}
	if !strings.HasSuffix(name, ".gz") {
		return read(file)
	}
	unpacked, err := gzip.NewReader(file)
	if err != nil {
		return err
	}
	return read(unpacked)
}
