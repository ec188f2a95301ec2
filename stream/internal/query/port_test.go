package query

import (
	"net"
	"testing"
)

func TestRebuildIsReachableOnItsAppsHost(t *testing.T) {
	port := Port{Listen: ":7000", Advertise: "shop-1:7000"}.ForRebuild()
	if got := port.advertised(&net.TCPAddr{Port: 41000}); port.Listen != ":0" || got != "shop-1:41000" {
		t.Errorf("the rebuild listens on %q and advertises %q", port.Listen, got)
	}
	for _, unchanged := range []Port{{}, {Listen: Off}} {
		if got := unchanged.ForRebuild(); got != unchanged {
			t.Errorf("%+v becomes %+v", unchanged, got)
		}
	}
}
