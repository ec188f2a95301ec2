package status

import (
	"strings"

	"github.com/leatlog/leat/internal/engine/assign"
	"github.com/leatlog/leat/internal/kafka/client"
)

// Process describes a member of an app's group. All fields except App and Host are supplied by the member, and are
// untrusted.
type Process struct {
	App  string `json:"app"`
	ID   string `json:"id"`
	Host string `json:"host"`
	// Address is the query port's HOST:PORT, prefixed with [TLSPrefix] if the port uses TLS. It is "" if there is no
	// query port.
	Address  string         `json:"address,omitempty"`
	Version  assign.Version `json:"version"`
	Workers  int            `json:"workers"`
	Tasks    []string       `json:"tasks"`
	Standbys []string       `json:"standbys"`
}

// ProcessOf decodes a group member's metadata. The metadata is missing during a rebalance, and another release may
// use a different format. In both cases, the result has no address and no tasks.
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
