package pgsource

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/leatlog/leat/topology/source"
)

func TestWarningOfOpenTransactions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		warnings := make(chan error, 2)
		began := time.Now()
		stop := new(member).warnOfOpenTransactions(t.Context(), source.Host{Warn: func(err error) { warnings <- err }})
		if warning := <-warnings; !strings.Contains(fmt.Sprint(warning), "open transactions") || time.Since(began) != answerTimeout {
			t.Errorf("got the warning %v after %v", warning, time.Since(began))
		}
		stop()
		if warning := <-warnings; warning != nil {
			t.Error("the warning has outlasted the wait: ", warning)
		}
	})
}

func TestWarningOfAContestedSlot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		running := memberAt(100, following)
		running.allowsSynchronous = true
		added := memberAt(0, elsewhere)
		db := &database{names: namesFor("shop", "app"), members: []*member{running, added}}
		l := &lead{session: &session{db: db}, stream: &replication{slot: db.names.newTemporarySlot()}}
		warnsAfter := func(d time.Duration) bool {
			if err := l.check(t.Context(), observation{isConnected: true}); err != nil {
				t.Fatal(err)
			}
			time.Sleep(d)
			return strings.Contains(fmt.Sprint(db.assess(nil)), "another program is reading")
		}
		if warnsAfter(2 * contestWarning) {
			t.Error("got a warning while the previous version runs some of the sources")
		}
		added.claim.beginRead()
		if warnsAfter(contestWarning / 2) {
			t.Error("got a warning before the server would have dropped a suspended process")
		}
		if !warnsAfter(contestWarning) {
			t.Error("got no warning")
		}
	})
}
