// Package buckettest checks that an implementation of [bucket.Bucket] keeps the interface's promises.
package buckettest

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/leatlog/leat/internal/bucket"
)

// Run tests an empty bucket.
func Run(t *testing.T, b bucket.Bucket) {
	ctx := t.Context()
	expect := func(what string, got, want error) {
		t.Helper()
		if !errors.Is(got, want) {
			t.Fatalf("%s: got %v, want %v", what, got, want)
		}
	}
	create := func(name, content string) error {
		return b.Create(ctx, name, io.NewSectionReader(strings.NewReader(content), 0, int64(len(content))))
	}
	expectList := func(after string, want ...bucket.Object) {
		t.Helper()
		if got, err := b.List(ctx, "packs/", after); err != nil || !slices.Equal(got, want) {
			t.Fatalf("after %q: got %v, %v, want %v", after, got, err, want)
		}
	}

	expectList("")
	expect("create", create("packs/2", "second"), nil)
	expect("create", create("packs/1", "first"), nil)
	expect("create in another folder", create("vaults/1", "other"), nil)
	expect("create again", create("packs/1", "changed"), fs.ErrExist)
	first, second := bucket.Object{Name: "packs/1", Size: 5}, bucket.Object{Name: "packs/2", Size: 6}
	expectList("", first, second)
	expectList("packs/0", first, second)
	expectList("packs/1", second)

	content, err := b.ReadAll(ctx, "packs/1")
	expect("read", err, nil)
	part := make([]byte, 3)
	expect("read a range", b.ReadAt(ctx, "packs/2", part, 3), nil)
	if string(content) != "first" || string(part) != "ond" {
		t.Fatalf("read %q and %q", content, part)
	}
	expect("read across the end", b.ReadAt(ctx, "packs/2", part, 4), io.ErrUnexpectedEOF)
	expect("read behind the end", b.ReadAt(ctx, "packs/2", part, 9), io.ErrUnexpectedEOF)
	expect("read a range of a missing object", b.ReadAt(ctx, "packs/3", part, 0), fs.ErrNotExist)
	_, err = b.ReadAll(ctx, "packs/3")
	expect("read a missing object", err, fs.ErrNotExist)

	expect("delete", b.Delete(ctx, []string{"packs/1", "packs/3"}), nil)
	expectList("", second)
	if keeps, err := b.KeepsDeleted(ctx); keeps || err != nil {
		t.Fatalf("KeepsDeleted returns %v, %v", keeps, err)
	}

	var winners atomic.Int64
	var writers sync.WaitGroup
	for n := range 8 {
		writers.Go(func() {
			if create("manifests/1", fmt.Sprint(n)) == nil {
				winners.Add(1)
			}
		})
	}
	writers.Wait()
	if winners.Load() != 1 {
		t.Fatalf("%d writers have created the same object", winners.Load())
	}
}
