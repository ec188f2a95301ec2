package longevity

import (
	"os"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream/program"
)

// TestMain lets the test binary act as the job or the service of TestSteadyLoad.
func TestMain(m *testing.M) {
	switch os.Getenv("LEAT_CHILD_APP") {
	case "job":
		program.Main("job", job())
	case "service":
		program.Main("service", service(newAccounts(time.Minute)))
	default:
		await.Together()
		slow.CollectLessOften()
		os.Exit(m.Run())
	}
}
