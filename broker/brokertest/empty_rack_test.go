package brokertest_test

import (
	"testing"

	"github.com/leatlog/leat/broker/brokertest"
)

// The Kubernetes manifest passes an empty rack if the pod has no zone.
func TestEmptyRackIsReportedUnlessAnotherIsSet(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		racks []string
		warns bool
	}{{nil, false}, {[]string{""}, true}, {[]string{"north", ""}, false}} {
		var logged loggedMessages
		opts := []brokertest.Option{brokertest.InMemoryDisk(), withLogHook(logged.add)}
		for _, rack := range test.racks {
			opts = append(opts, brokertest.Set("broker.rack", rack))
		}
		brokertest.Start(t, opts...)
		if warns := logged.contain("broker.rack is empty"); warns != test.warns {
			t.Errorf("with the racks %q, warns = %t", test.racks, warns)
		}
	}
}
