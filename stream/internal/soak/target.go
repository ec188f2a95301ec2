//go:build linux

package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"

	"github.com/leatlog/leat/topology/sink"
	"github.com/leatlog/leat/topology/sink/sinktest"
)

// The target of the sink is in the parent process, so that it outlives the processes of the app, like a database.

type sinkBatch = sink.Batch[string, string]

// statusOf has the HTTP status of each error of the target.
var statusOf = map[error]int{nil: http.StatusOK, sink.ErrFenced: http.StatusConflict, sink.ErrRejected: http.StatusUnprocessableEntity}

// pickyTarget returns a target that rejects some orders.
func pickyTarget(p picky) *sinktest.Target[string, string] {
	return &sinktest.Target[string, string]{Fail: func(b sinkBatch) error {
		for _, r := range b.Records {
			if p.refusal("stored", r.Value) != nil {
				return sink.ErrRejected
			}
		}
		return nil
	}}
}

// serveTarget answers a [remoteTarget]. Each request has a batch, and each response the position of its partition.
func serveTarget(target sink.Target[string, string]) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		var b sinkBatch
		if err := json.NewDecoder(r.Body).Decode(&b); err != nil {
			w.WriteHeader(http.StatusBadRequest)
			return
		}
		if r.URL.Path == "/write" {
			w.WriteHeader(statusOf[target.Write(r.Context(), b)])
		}
		position, _ := target.Position(r.Context(), b.Partition) // it is in memory
		fmt.Fprint(w, position)
	}
}

// remoteTarget is the URL of serveTarget. It implements sink.Target.
type remoteTarget string

func (t remoteTarget) Position(ctx context.Context, p sink.Partition) (int64, error) {
	return t.post(ctx, "/position", sinkBatch{Partition: p})
}

func (t remoteTarget) Write(ctx context.Context, b sinkBatch) error {
	_, err := t.post(ctx, "/write", b)
	return err
}

func (t remoteTarget) post(ctx context.Context, path string, b sinkBatch) (position int64, err error) {
	body, err := json.Marshal(b)
	if err != nil {
		return 0, err
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, string(t)+path, bytes.NewReader(body))
	if err != nil {
		return 0, err
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return 0, err
	}
	defer response.Body.Close()
	for result, status := range statusOf {
		if status == response.StatusCode {
			err := json.NewDecoder(response.Body).Decode(&position)
			return position, errors.Join(result, err)
		}
	}
	return 0, fmt.Errorf("the target answers %s", response.Status)
}
