package brokersim

import (
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// A chore is a short story in which an administrator changes something, and checks that the change holds (I16).
//
// A request without an answer may take effect at any later time. So a chore never retries: it gives up, and the next
// chore uses a new group and a new transactional ID.
type chore struct {
	*administration
	c      *Cluster
	client *Client
	name   string // of the chore's group and transactional ID
}

// chores lists the stories. Reordering the list changes the run that each seed produces.
var chores = []func(*chore){
	(*chore).addPartition, (*chore).alterConfig, (*chore).moveLeader, (*chore).cancelMove, (*chore).harmInternalTopic,
	(*chore).changeOffsets, (*chore).changeOffsets, (*chore).removeMember,
	(*chore).fenceProducer, (*chore).abortTransaction,
}

// administration runs the chores, and keeps what they were promised.
type administration struct {
	c        *Cluster
	auditor  *Client
	begun    int
	running  int
	watches  []*watch
	promises []*promise
}

// promise is something that a coordinator has acknowledged, and that every later coordinator must honor.
type promise struct {
	what string
	// probe asks the current coordinator. Its request must be one that a stale coordinator can't answer.
	probe func(*Client) verdict
}

// verdict is the result of a promise's probe.
type verdict int

const (
	unanswered verdict = iota
	kept
	broken
)

func (c *Cluster) startAdministration() {
	a := &c.administration
	a.c = c
	a.auditor = c.NewClient()
	patient := []func(*chore){(*chore).deleteAtFormerCoordinator} // mostly waits, so it would hold the other chores up
	for _, list := range [][]func(*chore){chores, chores, patient, patient, patient} {
		x := c.NewClient()
		c.outside.Go(func() { a.doChores(x, list) })
	}
	c.outside.Go(a.audit)
}

func (a *administration) doChores(x *Client, list []func(*chore)) {
	s := a.c.s
	for {
		s.Sleep(s.Between(50*time.Millisecond, time.Second))
		if a.c.healed {
			return
		}
		a.begun++
		a.running++
		list[s.Random.IntN(len(list))](&chore{administration: a, c: a.c, client: x, name: fmt.Sprintf("chore-%d-%d", x.address, a.begun)})
		a.running--
	}
}

// audit probes random promises until the faults end. Half of the probes go to the latest promises.
func (a *administration) audit() {
	s := a.c.s
	for !a.c.healed {
		recent := a.promises
		if s.Chance(500) {
			recent = recent[max(0, len(recent)-3):]
		}
		if len(recent) > 0 {
			a.check(recent[s.Random.IntN(len(recent))])
		}
		s.Sleep(s.Between(20*time.Millisecond, 300*time.Millisecond))
	}
}

// auditAll probes every promise on the healed cluster.
func (a *administration) auditAll() {
	for _, p := range a.promises {
		for deadline := a.c.s.now + healTime; !a.check(p); a.c.s.Sleep(100 * time.Millisecond) {
			if a.c.s.now > deadline {
				a.c.Fail("I16: no coordinator tells whether %s", p.what)
				return
			}
		}
	}
}

// check probes a promise once, and reports whether there was an answer.
func (a *administration) check(p *promise) bool {
	switch p.probe(a.auditor) {
	case unanswered:
		return false
	case broken:
		a.c.Fail("I16: it was acknowledged that %s, but that no longer holds", p.what)
	case kept:
		a.c.stats.PromisesKept++
	}
	return true
}

// promise stores a promise. A power failure that is waiting for an acknowledgement strikes now.
func (h *chore) promise(by int32, what string, probe func(*Client) verdict) {
	h.c.Say("node %d has acknowledged that %s", by, what)
	h.promises = append(h.promises, &promise{what, probe})
	h.c.struck(h.c.nodes[by])
}

// tell sends a request to a coordinator once. It returns the response, and the first error in it.
func (x *Client) tell(of coordinated, request kmsg.Request) (kmsg.Response, error) {
	response, err := x.askCoordinator(of, request)
	if err != nil {
		return nil, err
	}
	return response, x.coordinatorError(of, errorCode(response))
}

// mustRefuse returns the verdict for a request that must never succeed.
func mustRefuse(err error) verdict {
	switch {
	case err == nil:
		return broken
	case again(err):
		return unanswered
	}
	return kept
}

// send sends a request to a node once, and returns the first error in the response.
func (x *Client) send(node int32, request kmsg.Request) error {
	response, err := x.ask(node, request)
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(errorCode(response))
}
