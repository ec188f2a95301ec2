package longevity

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strings"
	"sync"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/testenv/secured"
	"github.com/leatlog/leat/stream/admin"
	"github.com/leatlog/leat/stream/eventsource"
	"github.com/leatlog/leat/stream/personal"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
	"github.com/leatlog/leat/topology/sink/sinktest"
)

// The model knows no entities, vaults or redrives. So this file gives the app a further branch that has them all, and
// checks it without the model. Members join an entity under a name that is sealed in a vault. Their visits are counted in
// a sink, and some visits fail until a bug is fixed.

type (
	Member struct{ Name personal.Data[string] }
	Join   Member
	Joined Member
)

// serviceLife is a life with that branch.
type serviceLife struct {
	*life
	name    string
	members *eventsource.Entity[Member]
	counted *sinktest.Target[string, int64]
	// broken has the values of the visits that fail at present.
	broken sync.Map

	// visits counts each member's visits, and erased has the members whose names are erased.
	visits map[string]int64
	erased map[string]bool
	round  int
}

func (s *serviceLife) visitsTopic() string  { return s.name + "-visits" }
func (s *serviceLife) lettersTopic() string { return s.name + "-letters" }
func (s *serviceLife) vaultTopic() string   { return s.name + "-keys" }

func (s *serviceLife) addTo(top *topology.Topology) {
	eventsource.Add(top, s.members)
	check := func(r *topology.Record[string, string]) (string, error) {
		if _, isBroken := s.broken.Load(r.Value); isBroken {
			return "", fmt.Errorf("the visit %s is broken", r.Value)
		}
		return r.Value, nil
	}
	top.From(topology.NewTopic(s.visitsTopic(), serde.String, serde.String)).
		MapValuesRecord(check, topology.Named(s.name+"-check"), topology.OnError(topology.DeadLetter(s.lettersTopic()))).
		GroupByKey().Count(s.name+"-count").ToSink(s.name+"-counted", s.counted)
}

// withService returns a step that adds the branch, and uses it before and after another step.
func withService(other func(*life)) func(*life) {
	return func(l *life) {
		l.names++
		s := &serviceLife{
			life: l, name: fmt.Sprint(l.prefix, "club", l.names), counted: &sinktest.Target[string, int64]{},
			visits: map[string]int64{}, erased: map[string]bool{},
		}
		s.members = eventsource.New[Member](s.name).
			Command(func(_ Member, d *eventsource.Decision, c Join) error { return d.Record(Joined(c)) }).
			Event(func(_ Member, e Joined) Member { return Member(e) })
		s.deployBranch()
		s.serve()
		other(l)
		s.serve()
		s.removeBranch()
	}
}

func (s *serviceLife) deployBranch() {
	for _, topic := range []string{s.visitsTopic(), s.lettersTopic()} {
		s.must(s.client.CreateTopics(s.t.Context(), client.NewTopic{Name: topic, Partitions: 1, Replication: -1, Config: keepsAll}))
	}
	next := s.program
	next.Extend = s.addTo
	s.vaults = append(s.vaults, s.vaultTopic())
	created, err := admin.CreateTopics(s.t.Context(), s.build(next), s.adminConfig("create-topics"), admin.CreateTopicsOptions{})
	s.must(err)
	for _, topic := range created.Topics { // like any input, the entity's commands get the broker's hostile defaults
		forever := map[string]string{"retention.ms": "-1", "retention.bytes": "-1"}
		s.must(s.client.AlterConfigs(s.t.Context(), client.TopicResource(topic), forever))
	}
	s.settings.Query.Listen = "127.0.0.1:0"
	s.must(s.deploy(next))
}

// removeBranch deploys the program without the branch, and prunes its topics.
func (s *serviceLife) removeBranch() {
	s.keepPlanForAMove()
	next := s.program
	next.Extend = func(top *topology.Topology) { top.Dropped(s.name + "-count") }
	s.settings.Query.Listen = "off"
	s.must(s.deploy(next))
	s.program.Extend = nil
	if out := s.leat(s.operator(), "app", "prune", s.app, "--include-recent"); !strings.Contains(out, s.name+"-count-changelog") {
		s.t.Fatalf("the prune has overlooked the branch's store:\n%s", out)
	}
}

// serve lets two members join and visit, erases one of them, and checks everything that the branch has done so far.
func (s *serviceLife) serve() {
	s.round++
	staying, leaving := fmt.Sprint("staying", s.round), fmt.Sprint("leaving", s.round)
	s.visits[staying] = 0
	s.visits[leaving] = 0
	cfg := s.config("service", newLine(0))
	vault, err := personal.OpenVault(s.t.Context(), cfg, s.vaultTopic())
	s.must(err)
	defer vault.Close()
	members := s.members.Client(cfg, s.processes[0].App)
	defer members.Close()

	for _, id := range []string{staying, leaving} {
		name, err := vault.Seal(s.t.Context(), id, strings.ToUpper(id))
		s.must(err)
		ctx, cancel := context.WithTimeout(s.t.Context(), longestWait)
		_, err = members.Send(ctx, id, Join{name})
		cancel()
		s.must(err)
	}
	s.must(vault.Erase(s.t.Context(), leaving))
	s.erased[leaving] = true
	for id := range s.visits {
		s.checkMember(members, vault, id)
	}

	pages := s.openConsole()
	defer pages.Close()
	s.visitAndRedrive(pages)
	for path, want := range map[string]string{
		"/entities":           s.name,
		"/entities/" + s.name: "Join",
		"/entities/" + s.name + "/key?key=" + staying: "Joined",
		"/stores/" + s.name + "-count":                staying,
	} {
		s.await("the console's page "+path+" shows "+want, func() bool { return pages.shows(path, want) })
	}
	s.leat(s.operator(), "entity", "parked", s.name)
	s.leat(s.operator(), "app", "describe", s.app)
}

// checkMember checks that a member has joined once, and that the name is readable unless it is erased.
func (s *serviceLife) checkMember(members *eventsource.Client[Member], vault *personal.Vault, id string) {
	member, version, err := members.State(s.t.Context(), id)
	s.must(err)
	name, err := vault.Open(s.t.Context(), member.Name)
	isRight := name == strings.ToUpper(id)
	if s.erased[id] {
		isRight = errors.Is(err, personal.ErrErased)
	}
	if version != 1 || !isRight {
		s.t.Fatalf("member %s has the version %d and the name %q: %v", id, version, name, err)
	}
}

// visitAndRedrive writes a good and a broken visit for each member, and redrives the broken ones after a fix.
func (s *serviceLife) visitAndRedrive(pages ownConsole) {
	broken := fmt.Sprint("number", s.round)
	s.broken.Store(broken, true)
	partitions := int32(len(s.partitionsOf(s.visitsTopic())))
	lettersBefore := len(s.read(s.lettersTopic(), nil))
	producer := s.newProducer()
	defer producer.Close()
	for id := range s.visits {
		for _, value := range []string{broken, "good"} {
			r := keyedRecord(s.visitsTopic(), partitions, id, time.Now().UnixMilli())
			r.Value = []byte(value)
			s.send(producer, r)
		}
		s.visits[id]++
	}
	s.awaitVisits()
	s.await("the broken visits are dead letters", func() bool { return len(s.read(s.lettersTopic(), nil)) == lettersBefore+len(s.visits) })
	s.await("the console shows the dead letters", func() bool { return strings.Contains(pages.page("/dead-letters"), broken+" is broken") })

	s.broken.Delete(broken)
	switch by := []string{"the console", s.user, secured.Admin}[s.IntN(3)]; by {
	case s.user, secured.Admin:
		s.leat(by, "app", "redrive", s.lettersTopic(), "--yes")
	default:
		pages.redrive(s.lettersTopic())
	}
	for id := range s.visits {
		s.visits[id]++
	}
	s.awaitVisits()
}

func (s *serviceLife) awaitVisits() {
	s.await("the sink has counted each visit once", func() bool {
		got := map[string]int64{}
		for _, r := range s.counted.Records() {
			got[r.Key] = r.Value
		}
		s.differs = fmt.Errorf("the sink has %v, and should have %v", got, s.visits)
		return maps.Equal(got, s.visits)
	})
}
