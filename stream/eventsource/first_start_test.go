package eventsource_test

import (
	"testing"

	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/stream/eventsource"
)

func TestAppCreatesTheTopicsOfItsEntity(t *testing.T) {
	type (
		Ring struct{}
		Rang struct{}
	)
	c := newCluster(t)
	bells := eventsource.New[int]("bells", eventsource.Partitions(3)).
		Command(func(_ int, d *eventsource.Decision, _ Ring) error { return d.Record(Rang{}) }).
		Event(func(n int, _ Rang) int { return n + 1 })
	names := []string{"bells-commands", "bells-replies", "bells-events"}
	app := c.newApp(bells)
	c.must(app.Check(c.ctx))
	if found, err := c.admin.Topics(c.ctx, names...); err != nil || len(found) > 0 {
		t.Fatalf("Check has created %d topics (%v)", len(found), err)
	}

	client, _ := c.startApp(bells, app)
	await.True(t, "the app is ready", func() bool { return app.Ready() == nil })
	_, err := client.Send(c.ctx, "big", Ring{})
	c.must(err)
	found, err := c.admin.Topics(c.ctx, names...)
	c.must(err)
	for _, name := range names {
		if found[name] == nil || len(found[name].Partitions) != 3 {
			t.Errorf("topic %s is %+v, want 3 partitions", name, found[name])
		}
	}
	settings, err := c.admin.TopicConfigs(c.ctx, "bells-replies")
	c.must(err)
	if retention := settings["bells-replies"]["retention.ms"].Value; retention != "3600000" {
		t.Errorf("replies are kept for %s ms", retention)
	}
}
