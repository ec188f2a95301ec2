package brokertest_test

import (
	"testing"

	"github.com/leatlog/leat/broker/brokertest"
)

func TestAnyNameOfATest(t *testing.T) {
	t.Run("a, b = 100% (c & {d})", func(t *testing.T) { brokertest.Start(t).Restart() })
}
