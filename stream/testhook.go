package stream

import (
	"errors"
	"net"
	"time"

	"github.com/leatlog/leat/stream/internal/testhook"
)

func init() {
	testhook.Kill = func(app any, cut func()) { app.(*App).kill(cut) }
	testhook.SetWatchInterval = func(app any, d time.Duration) { app.(*App).watchInterval = d }
	testhook.SetQueryListener = func(app any, l net.Listener) { app.(*App).cfg.tuning.QueryListener = l }
	testhook.SetPatience = func(app any, d time.Duration) { app.(*App).cfg.tuning.Patience = d }
}

// kill implements [testhook.Kill].
func (a *App) kill(cut func()) {
	p := a.process.Load() // nil while the app is connecting
	if p != nil {
		for _, r := range p.runners {
			r.Kill()
		}
	}
	if p != nil && p.rebuild != nil {
		p.rebuild.app.kill(cut)
	} else {
		cut()
	}
	if p != nil && p.member.Liveness != nil {
		p.member.Liveness.Close()
	}
	a.monitor.Fail(errors.New("killed by the test"))
	if p != nil {
		p.client.Close() // otherwise Run spends seconds trying to leave the group
	}
}
