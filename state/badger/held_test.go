package badger

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/leatlog/leat/internal/testenv/storetest"
	"github.com/leatlog/leat/state"
)

// The backend can report what a store holds, whether or not the store is open.
func TestHeld(t *testing.T) {
	dir := t.TempDir()
	b, _ := open(t, dir)
	e := openStore(t, b)
	if p, ok := b.Held("0_0", storetest.Spec.Name); ok {
		t.Errorf("a store without a checkpoint holds %v", p)
	}
	want := state.Position{Offset: 17, LeaderEpoch: 3}
	must(t, e.Checkpoint(want))
	if p, ok := b.Held("0_0", storetest.Spec.Name); !ok || p != want {
		t.Errorf("held is %v, %v while it is open", p, ok)
	}
	must(t, e.Close())
	if p, ok := b.Held("0_0", storetest.Spec.Name); !ok || p != want {
		t.Errorf("held is %v, %v", p, ok)
	}
	must(t, os.WriteFile(filepath.Join(dir, "0_0", storetest.Spec.Name, checkpointName), []byte("LEATCKP"), 0o644))
	if p, ok := b.Held("0_0", storetest.Spec.Name); ok {
		t.Errorf("a damaged checkpoint holds %v", p)
	}
}

func TestRenameAndRemove(t *testing.T) {
	b, _ := open(t, t.TempDir())
	e := openStore(t, b)
	want := state.Position{Offset: 17}
	must(t, e.Checkpoint(want))
	if err := b.Rename("0_0", storetest.Spec.Name, "aside"); !errors.Is(err, state.ErrOpen) {
		t.Errorf("renaming an open store returns %v", err)
	}
	must(t, e.Close())
	must(t, b.Rename("0_0", storetest.Spec.Name, "aside"))
	for _, name := range []string{"", ".", "..", "../0_0"} {
		if b.Remove("0_0", name) == nil {
			t.Errorf("a store named %q was removed", name)
		}
	}
	if p, _ := b.Held("0_0", "aside"); p != want {
		t.Errorf("the renamed store holds %v", p)
	}
	must(t, b.Remove("0_0", "aside"))
	if p, ok := b.Held("0_0", "aside"); ok {
		t.Errorf("the removed store holds %v", p)
	}
}
