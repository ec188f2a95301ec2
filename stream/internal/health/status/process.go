package status

import (
	"strings"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/stream/internal/engine/assign"
	"github.com/leatlog/leat/stream/internal/lifecycle/transition"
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
	Role     Role           `json:"role"`
	// Phase is the phase of the app's handover, as the process was last told.
	Phase transition.Phase `json:"-"`
}

// Role is a process's part in a deploy.
type Role string

// Only serving processes have tasks. The others run another version, whose task IDs mean something else.
const (
	Serving Role = "serving"
	// Preparing and Prepared processes want to take over.
	Preparing Role = "preparing"
	Prepared  Role = "prepared"
	// Superseded processes have handed the app over.
	Superseded Role = "superseded"
	// Leaving processes of another version have been told to stop.
	Leaving Role = "leaving"
)

// otherRoles has the roles of processes that don't run the recorded program.
var otherRoles = map[transition.Status]Role{
	transition.Preparing: Preparing, transition.Rehearsing: Preparing, transition.Prepared: Prepared,
	transition.Admitted: Superseded, transition.Stopping: Leaving,
}

// ProcessOf decodes a group member's metadata. The metadata is missing during a rebalance, and another release may
// use a different format. In both cases, the result has no address and no tasks, and counts as serving.
func ProcessOf(app string, m client.GroupMember) Process {
	p := Process{App: app, ID: m.ID, Host: strings.TrimPrefix(m.Host, "/"), Tasks: []string{}, Standbys: []string{}, Role: Serving}
	joined, err := assign.DecodeMember(m.Joined)
	if err == nil {
		p.ID = joined.Process
		p.Address = joined.Address
		p.Workers = joined.Capacity
		p.Version = joined.Version
	}
	if told, err := assign.DecodeTold(m.Assigned); err == nil {
		p.Phase = told.Census.Phase
		if told.Program != told.Census.Program {
			p.Role = otherRoles[joined.Status]
		}
		for _, id := range told.Tasks {
			p.Tasks = append(p.Tasks, id.String())
		}
		for _, s := range told.Standbys {
			p.Standbys = append(p.Standbys, s.Task.String())
		}
	}
	return p
}
