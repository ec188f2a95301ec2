package sinktest_test

import (
	"testing"

	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

func TestNullKeyDiffersFromEmptyKey(t *testing.T) {
	r := newRig(t)
	w, err := stream.NewWriter(r.config, topology.NewTopic(input.Name, serde.Bytes, serde.String))
	r.must(err)
	defer w.Close()
	type record = topology.Record[[]byte, string]
	r.must(w.WriteRecords(t.Context(), &record{Key: nil, Value: "a"}, &record{Key: []byte{}, Value: "b"}))
	to := new(target)
	r.start(to)
	r.expect(to, "ab")
	if got := to.Records(); !got[0].NullKey || got[1].NullKey {
		t.Errorf("the target has %+v", got)
	}
}
