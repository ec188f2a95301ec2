package appsim

import (
	"fmt"
	"time"

	"github.com/leatlog/leat/broker/brokersim"
	"github.com/leatlog/leat/internal/kafka/record"
)

// appHost is a machine that runs one app process at a time, injects faults into it and restarts it. Once the cluster
// has healed, the process is left alone.
type appHost struct {
	app    *streamApp
	client *brokersim.Client
	name   string
	static bool // its processes are static members, with the name as their instance id
	spare  bool // the host repeatedly joins and leaves the app

	disk    *appDisk
	disks   int         // number of disks so far
	process *appProcess // the latest one, or nil while the host is removed
}

func (h *appHost) live() {
	c := h.app.c
	s := h.app.c.s
	h.replaceDisk()
	for {
		if h.spare && s.Chance(600) {
			h.process = nil
			for s.Sleep(s.Between(time.Second, 30*time.Second)); c.Healed(); {
				s.Sleep(time.Hour)
			}
			c.stats.ProcessesAdded++
		}
		if s.Chance(150) {
			c.stats.StateWiped++
			h.replaceDisk()
		}
		for h.app.away {
			s.Sleep(100 * time.Millisecond)
		}
		h.app.group.ExpectMembers(1)
		h.process = h.start()
		for !h.disturb(h.process) {
		}
		h.app.group.ExpectMembers(-1)
	}
}

// replaceDisk gives the host an empty disk. A dynamic member stores its ID on disk, so the next process can't abort
// its predecessor's transactions, which stay open until they time out.
func (h *appHost) replaceDisk() {
	h.disks++
	h.disk = &appDisk{process: h.name, stores: map[string]*storeFile{}}
	if !h.static {
		h.disk.process = fmt.Sprintf("%s.%d", h.name, h.disks)
	}
}

// disturb lets a process run for a while, and then injects a fault. It reports whether the host
// needs a new process.
func (h *appHost) disturb(p *appProcess) (ended bool) {
	c := h.app.c
	s := h.app.c.s
	for end := s.Elapsed() + s.Between(time.Second, 25*time.Second); (s.Elapsed() < end || c.Healed()) && !p.gone; {
		s.Sleep(200 * time.Millisecond)
	}
	if p.gone {
		p.life.End()
		return true
	}
	if s.Random.IntN(3) > 0 {
		p.catchInCommit()
	}
	switch s.Random.IntN(5) {
	case 0, 1:
		c.Say("process %s dies", p.name)
		c.stats.ProcessesKilled++
		p.life.End()
		s.Sleep(s.Between(0, 3*time.Second))
	case 2, 3:
		c.Say("process %s is paused", p.name)
		c.stats.ProcessesPaused++
		p.life.Pause()
		s.Sleep(s.Between(100*time.Millisecond, 2*brokersim.SessionTimeout))
		if s.Random.IntN(3) > 0 {
			p.life.Resume()
			return false
		}
		// The process will have been replaced when it resumes. It still holds the disk's lock, so the replacement needs a new
		// disk.
		c.After(s.Between(0, 3*time.Second), p.life.Resume)
		c.After(6*time.Second, p.life.Kill)
		h.replaceDisk()
	default:
		c.Say("process %s is stopped", p.name)
		c.stats.ProcessesStopped++
		p.life.Resume()
		p.stopping = true
		for end := s.Elapsed() + 2*stopTimeout; !p.gone && s.Elapsed() < end; {
			s.Sleep(50 * time.Millisecond)
		}
		p.life.End()
	}
	return true
}

// catchInCommit waits until the process is in the middle of a commit: either paused at a failpoint, or just past one
// with requests in flight. It gives up if no commit starts soon.
func (p *appProcess) catchInCommit() {
	s := p.s
	steps := s.Random.IntN(7)
	exactly := s.Chance(600)
	s.Park(func(wake func()) {
		s.After(3*time.Second, wake)
		p.atFailpoint = func(step string) {
			steps--
			if steps >= 0 {
				return
			}
			p.atFailpoint = nil
			wake()
			if exactly {
				p.app.c.Say("process %s is at the failpoint %q", p.name, step)
				p.app.c.stats.FailpointsHit++
				p.life.Pause()
				s.Sleep(0)
			}
		}
	})
	p.atFailpoint = nil
	if !exactly {
		s.Sleep(s.Between(0, 10*time.Millisecond))
	}
}

// abandonTransactions imitates a task's previous owner that wakes up, writes to a changelog, and dies before the
// group rejects its offsets. The transaction stays open until it times out, which holds the last stable offset below
// records that the current owner has committed. Ordinary process faults can cause this too, but only rarely.
func (a *streamApp) abandonTransactions(x *brokersim.Client) {
	c := a.c
	s := a.c.s
	_, _, changelogs := a.plan.Topics(appName)
	for id := appName + "-zombie"; !c.Healed(); s.Sleep(s.Between(2*time.Second, 15*time.Second)) {
		producerID, epoch := x.InitTransactions(id)
		var batches []*brokersim.Batch
		for _, tp := range brokersim.PartitionsOf(changelogs) {
			if s.Chance(500) && !c.Healed() {
				b := record.NewBuilder(record.CodecNone)
				b.SetProducer(producerID, epoch, 0)
				b.SetTransactional()
				b.Append(s.Time().UnixMilli(), []byte("a row that is never committed"), []byte("?"), nil)
				batches = append(batches, &brokersim.Batch{TopicPartition: tp, Data: b.Build(nil)})
			}
		}
		left, _ := x.Deliver(&id, batches)
		c.stats.ChangelogsBlocked += len(batches) - len(left)
	}
}
