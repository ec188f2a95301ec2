package processor

import (
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/entityinfo"
	"github.com/leatlog/leat/topology/internal/graph"
)

// agentRunner connects a [plan.Agent] with its task.
type agentRunner struct {
	c     *Context
	node  int
	store string
	start func() (plan.Agent, error)
	agent plan.Agent
	holds bool
}

// runAgent registers a store's agent with the task, on behalf of processor n.
func runAgent(c *Context, n *graph.Node, store string, start func() (plan.Agent, error)) *agentRunner {
	a := &agentRunner{c: c, node: n.ID, store: store, start: start}
	c.i.Register(a)
	for _, source := range c.i.Paths.Sources.Before(n) {
		c.i.BeforeRecords(source, a.approach)
	}
	return a
}

// Open implements [run.Stateful], as do Punctuate and Flush.
func (a *agentRunner) Open() (err error) {
	a.c.i.Ctx.WakeAt(0)
	a.agent, err = a.start()
	return a.c.Fail(err)
}

func (a *agentRunner) Punctuate() error {
	return a.c.i.Timers.WorkOff(func() (bool, error) { return a.step(a.agent.Punctuate) })
}

func (a *agentRunner) Flush() (err error) {
	a.holds, err = a.agent.Flush()
	return a.c.Fail(err)
}

// Holding implements [run.Holder].
func (a *agentRunner) Holding() (string, bool, error) { return a.store, a.holds, nil }

// AgentDue returns [plan.Agent.ClockDue]. [run.Instance.ClockDue] calls it.
func (a *agentRunner) AgentDue() (int64, error) {
	if a.agent == nil { // Open has failed
		return 0, nil
	}
	return a.agent.ClockDue()
}

// AgentFigures returns the agent's statistics. [run.Instance.Agents] calls it.
func (a *agentRunner) AgentFigures() plan.AgentFigures { return a.agent.Figures() }

// TakeDecisions returns the decisions that the agent has recorded since the last call. See [plan.Observable].
func (a *agentRunner) TakeDecisions() entityinfo.Decisions {
	if a.agent == nil { // Open has failed
		return nil
	}
	return a.agent.TakeDecisions()
}

// approach lets the agent finish any work that must precede a record. It returns false if the
// task interrupts it first.
func (a *agentRunner) approach(r *plan.Record) (done bool, err error) {
	for {
		worked, err := a.step(func() (bool, error) { return a.agent.Approach(r) })
		if err != nil || !worked || a.c.i.Ctx.Interrupted() {
			return err == nil && !worked, err
		}
	}
}

// step runs one step of the agent. As for a wall-time timer, there is no current key, and results carry the wall time.
func (a *agentRunner) step(f func() (bool, error)) (worked bool, err error) {
	c := a.c
	err = c.i.Timers.Aside(a.node, func() (err error) {
		c.i.Stamp = c.i.Time.Unordered()
		c.beginWithoutRecord(c.WallTime())
		worked, err = f()
		if c.changed {
			c.i.Ctx.Changed()
		}
		_ = c.Fail(err) // Fail keeps the first error in c.failed
		return c.failed
	})
	return worked, err
}
