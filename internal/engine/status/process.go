package status

import (
	"strings"

	"github.com/leatlog/leat/internal/engine/assign"
	"github.com/leatlog/leat/internal/kafka/client"
)

// Process is what the group of an app knows about a member. The member has chosen everything but App and Host.
type Process struct {
	App  string `json:"app"`
	ID   string `json:"id"`
	Host string `json:"host"`
	// Address is HOST:PORT of its query port, after [TLSPrefix] if that uses TLS. It is "" if there is none.
	Address  string         `json:"address,omitempty"`
	Version  assign.Version `json:"version"`
	Workers  int            `json:"workers"`
	Tasks    []string       `json:"tasks"`
	Standbys []string       `json:"standbys"`
}

// ProcessOf reads the metadata of a member. There is none during a rebalance, and other releases may use another format. Then
// the process has no address and no tasks.
func ProcessOf(app string, m client.GroupMember) Process {
	p := Process{App: app, ID: m.ID, Host: strings.TrimPrefix(m.Host, "/"), Tasks: []string{}, Standbys: []string{}}
	if joined, err := assign.DecodeMember(m.Joined); err == nil {
		p.ID = joined.Process
		p.Address = joined.Address
		p.Workers = joined.Capacity
		p.Version = joined.Version
	}
	if told, err := assign.DecodeTold(m.Assigned); err == nil {
		for _, id := range told.Tasks {
			p.Tasks = append(p.Tasks, id.String())
		}
		for _, s := range told.Standbys {
			p.Standbys = append(p.Standbys, s.Task.String())
		}
	}
	return p
}
