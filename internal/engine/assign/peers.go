package assign

// Endpoint is the liveness port of a process, and the token with which the process greets there.
type Endpoint struct {
	Address, Token string
}

// Peer is what a process needs to watch another one, to remove it from the group and to abort its transactions.
type Peer struct {
	Member, Process string
	Workers         int
	Liveness        Endpoint
}

// Peers returns the members that can be watched. It omits [Copies], whose Process names the transactions of another member.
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
