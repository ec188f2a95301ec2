package replica

import (
	"testing"

	"github.com/leatlog/leat/broker/internal/log/vfs"
)

// A doubtful log may lack acknowledged records. The controller must hear of that, or it would let the log lead when the
// other replicas stay away. The doubt outlives restarts until then.
func TestDoubtfulLogIsReported(t *testing.T) {
	disk := vfs.NewMem()
	w := newWorld(t, disk, nil, nil)
	defer func() { w.close() }()
	restart := func() []Report {
		w.close()
		w = newWorld(t, disk, w.image, nil)
		return w.manager.Reports()
	}
	w.create("orders", 2)
	if err := w.replica("orders", 1).Log().Doubt(); err != nil {
		t.Fatal(err)
	}
	for start := range 2 {
		if got := restart(); len(got) != 1 || got[0].Partition != 1 || !got[0].Doubtful {
			t.Fatalf("start %d reports %+v, want partition 1 as doubtful", start, got)
		}
	}
	w.manager.Reported(w.manager.Reports())
	if got := restart(); len(got) != 0 {
		t.Errorf("the controller knows of the doubt, but the next start reports %+v", got)
	}
}
