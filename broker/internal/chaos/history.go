//go:build linux

package main

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"sync"
)

// outcome is the result of an operation, as far as the client knows.
type outcome string

const (
	succeeded outcome = "ok"
	failed    outcome = "failed"  // definitely had no effect
	unknown   outcome = "unknown" // may have taken effect, or may still do so
)

// kind is the type of an operation. The comments name the fields that it uses.
type kind string

const (
	produced   kind = "produce"     // one record with acks=all: Topic, Partition, Offset, Value
	transacted kind = "transaction" // Values; succeeded means committed, and failed means aborted
	consumed   kind = "consume"     // a record that a group member read: Topic, Partition, Offset, Value
	committed  kind = "commit"      // Group's Offset in Topic and Partition
	fetched    kind = "fetch"       // the Group's committed Offset, or -1
	created    kind = "create"      // Topic; Existed if it already existed
	deleted    kind = "delete"      // Topic; Missing if it did not exist
)

// operation is one line of a history.
type operation struct {
	Client    string   `json:"client"`
	Kind      kind     `json:"kind"`
	Topic     string   `json:"topic,omitempty"`
	Group     string   `json:"group,omitempty"`
	Partition int32    `json:"partition,omitempty"`
	Offset    int64    `json:"offset"`
	Value     string   `json:"value,omitempty"`
	Values    []string `json:"values,omitempty"`
	Existed   bool     `json:"existed,omitempty"`
	Missing   bool     `json:"missing,omitempty"`
	Outcome   outcome  `json:"outcome"`
	Error     string   `json:"error,omitempty"`
	Call      int64    `json:"call"`   // nanoseconds since 1970
	Return    int64    `json:"return"` // nanoseconds since 1970
}

// recorder writes the operations of a client process to a file. It is safe for
// concurrent use.
type recorder struct {
	mu   sync.Mutex
	out  *bufio.Writer
	file *os.File
}

func newRecorder(path string) (*recorder, error) {
	f, err := os.Create(path)
	if err != nil {
		return nil, err
	}
	return &recorder{out: bufio.NewWriter(f), file: f}, nil
}

func (r *recorder) record(ops ...operation) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, op := range ops {
		line, err := json.Marshal(op)
		if err != nil {
			panic(err) // every operation can be encoded
		}
		r.out.Write(line)
		r.out.WriteByte('\n')
	}
}

// Close flushes and closes the file. It also reports any earlier write error.
func (r *recorder) Close() error {
	return errors.Join(r.out.Flush(), r.file.Close())
}

// readHistory reads the file of a client process.
func readHistory(path string) ([]operation, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	var ops []operation
	decoder := json.NewDecoder(bufio.NewReader(f))
	for {
		var op operation
		switch err := decoder.Decode(&op); {
		case err == io.EOF:
			return ops, nil
		case err != nil:
			return nil, fmt.Errorf("%s, operation %d: %w", path, len(ops), err)
		}
		ops = append(ops, op)
	}
}

// failure returns the text of an error, shortened for the history.
func failure(err error) string {
	text := strings.ReplaceAll(err.Error(), "\n", " ")
	return text[:min(len(text), 200)]
}
