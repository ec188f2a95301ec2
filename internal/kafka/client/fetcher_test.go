package client_test

import (
	"testing"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/testenv/await"
)

func TestCursorsOfOnePartitionAreIndependent(t *testing.T) {
	c := connect(t, nil)
	p := client.Partition{Topic: newTopic(t, c, 1, nil)}
	produceN(t, c, p.Topic, 10)
	f := c.NewFetcher(client.FetcherConfig{BufferBytes: 1})
	inbox := client.NewInbox()
	defer f.Close()
	f.Open(p, 0, client.ResetFail, client.NewInbox()) // never releases its buffer
	next := make(map[*client.Cursor]int64)
	for _, from := range []int64{0, 0, 4, 10} {
		next[f.Open(p, from, client.ResetFail, inbox)] = from
	}
	readTo := func(end int64) {
		t.Helper()
		await.True(t, "all cursors reach the end", func() bool {
			for _, fetched := range inbox.Take(nil) {
				if _, open := next[fetched.Cursor]; !open || fetched.Err != nil {
					t.Fatalf("a result with the error %v for a cursor that is open: %v", fetched.Err, open)
				}
				for !fetched.Done() {
					var records client.Records
					if err := fetched.Decode(&records, 1); err != nil {
						t.Fatal(err)
					}
					for _, r := range records.Records {
						if r.Offset != next[fetched.Cursor] {
							t.Fatalf("got offset %d, want %d", r.Offset, next[fetched.Cursor])
						}
						next[fetched.Cursor]++
					}
				}
				fetched.Release()
			}
			for _, offset := range next {
				if offset < end {
					return false
				}
			}
			return true
		})
	}
	readTo(10)

	// Neither the end of one reader nor its failure affects the others.
	failed := client.NewInbox()
	f.Open(p, 99, client.ResetFail, failed)
	<-failed.Ready()
	for cursor := range next {
		cursor.Close()
		delete(next, cursor)
		break
	}
	produceN(t, c, p.Topic, 10)
	readTo(20)
}
