package stream

import (
	"github.com/leatlog/leat/internal/health/status"
	"github.com/leatlog/leat/stream/report"
)

func init() {
	status.AddCheck = func(app any, check func() []report.Problem) { app.(*App).monitor.AddCheck(check) }
}
