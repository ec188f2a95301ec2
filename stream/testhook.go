package stream

import (
	"context"
	"errors"
	"net"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/stream/internal/testhook"
)

func init() {
	testhook.Of = func(app any) testhook.Controls { return testControls{app.(*App)} }
	testhook.Tune = func(config any) *testhook.Tuning {
		cfg := config.(*Config)
		if cfg.tuning.Now == nil {
			cfg.tuning = defaultTuning
		}
		return &cfg.tuning
	}
}

// testControls implements [testhook.Controls].
type testControls struct{ app *App }

func (c testControls) SetWatchInterval(d time.Duration) { c.app.watchInterval = d }
func (c testControls) SetFormerTimeout(d time.Duration) { c.app.formerTimeout = d }
func (c testControls) SetQueryListener(l net.Listener)  { c.app.cfg.tuning.QueryListener = l }
func (c testControls) SetPatience(d time.Duration)      { c.app.cfg.tuning.Patience = d }
func (c testControls) Failpoint(at func(step string))   { c.app.failpoint = at }
func (c testControls) Kill(cut func())                  { c.app.kill(cut) }
func (c testControls) Purge(ctx context.Context)        { c.app.process.Load().purger.purge(ctx) }

func (c testControls) RefusePeers() {
	if p := c.app.process.Load(); p != nil && p.member.Liveness != nil {
		p.member.Liveness.Close()
	}
}

func (c testControls) Reopen(topic *client.Topic) {
	for _, r := range c.app.process.Load().runners {
		r.TopicsChecked(nil, []*client.Topic{topic})
	}
}

// kill implements [testhook.Controls.Kill].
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
