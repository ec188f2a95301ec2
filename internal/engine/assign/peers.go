package assign

// Endpoint holds the address of a process's liveness port, and the token that the process sends there to identify
// itself.
type Endpoint struct {
	Address, Token string
}

// Peer holds the information needed to monitor another process and, if it dies, to remove it from the group and abort
// its transactions.
type Peer struct {
	Member, Process string
	Workers         int
	Liveness        Endpoint
}

// Peers returns the members that have a liveness port. It omits members with a duplicate process ID (see [Copies]),
// because aborting their transactions would hit another member.
func Peers(members []Member) []Peer {
	copies := Copies(members)
	var out []Peer
	for _, m := range sorted(members) {
		if m.Liveness.Address != "" && !copies[m.ID] {
			out = append(out, Peer{Member: m.ID, Process: m.Process, Workers: m.Capacity, Liveness: m.Liveness})
		}
	}
	return out
}
