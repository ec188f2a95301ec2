package sim

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/leatlog/leat/internal/app/plan"
	"github.com/leatlog/leat/internal/app/statekey"
	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// The app that runs on some clusters, and its topics.
const (
	appName     = "shop"
	orderTopic  = "orders"
	copyTopic   = "copies"
	countTopic  = "counts"
	streamCount = 2 // processes
)

// streamApp copies orders and counts them by colour.
type streamApp struct {
	*watchedGroup
	plan *plan.Physical
	rows statekey.Reader[string, int64]
}

func newStreamApp() (*streamApp, error) {
	orders := topology.NewTopic(orderTopic, serde.String, serde.String)
	t := topology.New()
	in := topology.From(t, orders)
	topology.To(in, topology.NewTopic(copyTopic, serde.String, serde.String))
	byColour := topology.GroupBy("by-colour", in, serde.String, colourOf)
	counted := topology.Count("colours", byColour)
	topology.To(counted.Stream(), topology.NewTopic(countTopic, serde.String, serde.Int64))
	compiled, err := t.Build()
	if err != nil {
		return nil, err
	}
	rows, err := counted.Rows()
	return &streamApp{plan: plan.Open(compiled), rows: statekey.ReaderOf(rows)}, err
}

// colourOf returns the colour of an order. The number of the order follows it.
func colourOf(order string) string {
	colour, _, _ := strings.Cut(order, " ")
	return colour
}

// sources are the topics that the app reads.
func (a *streamApp) sources() (names []string) {
	for _, sub := range a.plan.SubTopologies {
		for _, s := range sub.Sources {
			names = append(names, s.FullName(appName))
		}
	}
	return names
}

// written are the topics that the app writes, in transactions.
func (a *streamApp) written() (names []string) {
	for _, sub := range a.plan.SubTopologies {
		for _, s := range sub.Sinks {
			names = append(names, s.FullName(appName))
		}
		for _, spec := range sub.Stores {
			names = append(names, plan.ChangelogTopic(appName, spec.Name))
		}
	}
	return names
}

func (a *streamApp) subTopologyOf(topic string) *plan.SubTopology {
	n := slices.IndexFunc(a.plan.SubTopologies, func(s plan.SubTopology) bool { return s.Sources[0].FullName(appName) == topic })
	return &a.plan.SubTopologies[n]
}

// processTopics returns the topics of the app, none on a cluster without it.
func (c *Cluster) processTopics() []string {
	if c.cfg.Seed%2 == 0 {
		return nil
	}
	app, err := newStreamApp()
	if err != nil {
		c.fail("I7: %v", err)
		return nil
	}
	c.app = app
	return append([]string{orderTopic}, app.written()...)
}

func (c *Cluster) startApp() {
	if c.app == nil {
		return
	}
	c.app.watchedGroup = c.watchGroup(appName, streamCount, c.app.sources()...)
	for n := range streamCount {
		c.outside.Go((&streamHost{app: c.app, client: c.newClient(), id: fmt.Sprintf("%s-%d", appName, n)}).live)
	}
	c.outside.Go((&customer{client: c.newClient()}).run)
}

// streamHost runs a process of the app again and again.
type streamHost struct {
	app    *streamApp
	client *client
	id     string // transactional
}

// live injects faults into each process. After healing the process stays.
func (h *streamHost) live() {
	c, s := h.client.c, h.client.c.s
	p := h.app.startProcess(h.client, h.id)
	for {
		for end := s.now + s.between(time.Second, 40*time.Second); (s.now < end || c.healed) && !p.gone; {
			s.sleep(200 * time.Millisecond)
		}
		if p.gone { // another process has its instance id
			c.end(p.life)
			p = h.app.startProcess(h.client, h.id)
			continue
		}
		if s.random.IntN(3) > 0 { // in the middle of a commit
			s.park(func(wake func()) {
				p.committing = wake
				s.after(3*time.Second, wake)
			})
			s.sleep(s.between(0, 30*time.Millisecond))
		}
		old := p
		switch s.random.IntN(4) {
		case 0, 1:
			c.say("process %s with member %s dies", h.id, p.id)
			c.stats.ProcessorsKilled++
			c.end(p.life)
			s.sleep(s.between(0, 3*time.Second))
		case 2:
			c.say("process %s with member %s is paused", h.id, p.id)
			c.stats.ProcessorsPaused++
			p.life.pause()
			s.sleep(s.between(100*time.Millisecond, 2*memberSession))
			if s.random.IntN(2) == 0 {
				p.life.resume()
				continue
			}
			// Another process has its place when it resumes.
			c.outside.after(s.between(0, 3*time.Second), old.life.resume)
			c.outside.after(6*time.Second, old.life.kill)
		default:
			c.say("process %s with member %s leaves", h.id, p.id)
			c.stats.ProcessorsStopped++
			p.leaving = true
			for end := s.now + 10*time.Second; !p.gone && s.now < end; {
				s.sleep(20 * time.Millisecond)
			}
			c.end(p.life)
		}
		p = h.app.startProcess(h.client, h.id)
	}
}

// customer writes each order once: it repeats a batch until it is acknowledged.
type customer struct {
	client *client
	orders int
}

func (x *customer) run() {
	c, s := x.client.c, x.client.c.s
	p := &producer{client: x.client, sequences: map[topicPartition]int32{}}
	p.begin()
	for ; ; s.sleep(s.between(20*time.Millisecond, 400*time.Millisecond)) {
		if c.healed {
			continue
		}
		key := fmt.Sprintf("customer %d", s.random.IntN(6))
		tp := topicPartition{orderTopic, keyPartition([]byte(key))}
		b := record.NewBuilder(record.CodecNone)
		b.SetProducer(p.id, 0, p.sequences[tp])
		for range 1 + s.random.IntN(4) {
			x.orders++
			colour := []string{"red", "green", "blue", "black", "white"}[s.random.IntN(5)]
			b.Append(s.time().UnixMilli(), []byte(key), []byte(fmt.Sprintf("%s %d", colour, x.orders)), nil)
		}
		p.sequences[tp] += int32(b.Count())
		for left := []outgoing{{tp, b.Build(nil)}}; len(left) > 0; s.sleep(s.between(time.Millisecond, 50*time.Millisecond)) {
			left, _ = x.client.deliver(nil, left)
		}
	}
}
