package stream

import "github.com/leatlog/leat/internal/engine/status"

func init() {
	status.AddCheck = func(app any, check func() []Problem) { app.(*App).monitor.AddCheck(check) }
}
