package lifecycle_test

import (
	"errors"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream/admin"
	"github.com/leatlog/leat/stream/report"
	"github.com/leatlog/leat/topology"
)

// forApp returns the same cluster as another app sees it.
func (c *cluster) forApp(id string) *cluster {
	other := *c
	other.config.AppID = id
	return &other
}

func TestRestoreChoosesAnAppOfTheSavepoint(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	c := newCluster(t).create(1, in.Name, out.Name)
	second := c.forApp("second")
	c.send("a")
	c.run(joined())
	second.run(joined())
	dir := c.save(admin.SaveOptions{Apps: []string{"second"}})
	c.send("b")
	c.run(joined())
	second.run(joined())

	for other, want := range map[string]string{"shop": "one after the other", "typo": `has no app "typo"`} {
		_, err := admin.Restore(t.Context(), second.config, dir, admin.RestoreOptions{Apps: []string{other}})
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("with %s, the restore returns %v", other, err)
		}
	}
	second.restore(dir)
	c.run(joined())
	c.expect(c.values(out.Name), "a a ab ab")
	second.run(joined())
	c.expect(c.values(out.Name), "a a ab ab ab")
	c.restore(dir)
	c.run(joined())
	c.expect(c.values(out.Name), "a a ab ab ab ab")
}

func TestSaveLeavesOutTopicsThatComeAndGo(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	c := newCluster(t).create(1, in.Name, out.Name, "temporary", "lasting")
	c.send("a")
	c.run(joined())
	var once sync.Once
	var isSurveyed atomic.Bool // the client logs from its own goroutines
	cfg := c.config
	cfg.Logger = onLog(func(message string) {
		if strings.HasPrefix(message, "save: checking") {
			isSurveyed.Store(true)
		}
		if isSurveyed.Load() && message == "save: copying a topic" {
			once.Do(func() {
				c.must(c.client.DeleteTopics(t.Context(), "temporary"))
				c.create(1, "late")
			})
		}
	})
	saved := get(admin.Save(t.Context(), cfg, t.TempDir(), admin.SaveOptions{WholeCluster: true}))(t)
	for name, isSaved := range map[string]bool{"temporary": false, "late": false, "lasting": true} {
		has := slices.ContainsFunc(saved.Topics, func(s report.SavedTopic) bool { return s.Topic == name })
		if has != isSaved || strings.Contains(strings.Join(saved.Warnings, " "), name+" is left out") == isSaved {
			t.Errorf("topic %s: the report is %v", name, saved)
		}
	}
}

func TestMoveOfSeveralAppsIsAllOrNothing(t *testing.T) {
	t.Parallel()
	c := newCluster(t).create(1, in.Name, out.Name)
	c.send("a")
	c.run(joined())
	_, err := admin.Save(t.Context(), c.config, t.TempDir(), admin.SaveOptions{Retire: true, Apps: []string{"missing"}})
	if err == nil || !strings.Contains(err.Error(), "no app was retired") {
		t.Errorf("the save returns %v", err)
	}
	c.run(joined())
}

func TestAppsThatShareDeadLettersMoveOneAfterTheOther(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	failing := func() *topology.Topology {
		top := topology.New()
		fail := func(*topology.Record[string, string]) (string, error) { return "", errors.New("a bad value") }
		top.From(in).MapValuesRecord(fail, topology.OnError(topology.DeadLetter("letters"))).To(out)
		return top
	}
	old := newCluster(t).create(1, in.Name, out.Name, "letters")
	second := old.forApp("second")
	old.send("a")
	second.run(failing())
	get(admin.Redrive(t.Context(), second.config, "letters", admin.RedriveOptions{Discard: true}))(t)
	old.send("b")
	old.run(failing())
	second.run(failing())

	c := newCluster(t)
	c.restore(old.save(admin.SaveOptions{Retire: true, WholeTopics: true}))
	old.send("c")
	unread := old.read(client.Partition{Topic: in.Name})[2]
	c.write(client.Partition{Topic: in.Name}, unread)
	second.run(failing())
	c.forApp("second").restore(second.save(admin.SaveOptions{Retire: true}))
	for _, app := range []string{"shop", "second"} {
		if got := get(admin.Redrive(t.Context(), c.forApp(app).config, "letters", admin.RedriveOptions{}))(t); got.Redriven != 2 {
			t.Errorf("app %s has %d waiting letters, want 2", app, got.Redriven)
		}
	}
}
