package limit

import "slices"

// Shares tracks how much of a budget each client holds, and decides whether a client may take more.
//
// The rule is that a client may never hold more than it leaves free. With a budget of 100, a lone client can take 50.
// A second greedy client can then take 25, and a client that needs only 1 is still served immediately. Nobody is
// limited while half the budget is free, and the heaviest client always hits its limit first. Network switches share
// their buffers the same way (Choudhury and Hahne, "Dynamic queue length thresholds for shared-memory packet
// switches").
//
// The zero value is an unused budget. Shares is not safe for concurrent use.
type Shares[K comparable] struct {
	used int
	held map[K]int
}

// Allows reports whether client may take amount from a budget of size total. The check caps amount at a quarter of
// total, so that even a huge request can eventually be served. A single huge request can therefore overshoot the
// budget.
func (s *Shares[K]) Allows(client K, amount, total int) bool {
	amount = min(amount, total/4)
	return s.held[client]+amount <= total-s.used-amount
}

// AllowsDespiteExcess reports whether client may take amount, without penalizing it for other clients that hold more
// than their share. It is meant for resources that move here from another budget and can't be revoked, such as
// consumer groups after a failover.
//
// Suppose the budget is 100, and a client arrives already holding 120. Nothing is free, so [Shares.Allows] would
// refuse everyone. This method counts the heavy client as holding only 50, the most it could have obtained from this
// budget. If nothing was carried over, the two methods agree. The budget is therefore never exceeded by more than the
// amount carried over.
//
// Refusing a light client requires a scan of all clients.
func (s *Shares[K]) AllowsDespiteExcess(client K, amount, total int) bool {
	if s.Allows(client, amount, total) {
		return true
	}
	amount = min(amount, total/4)
	wanted := s.held[client] + amount
	if wanted > total-amount {
		return false
	}
	var heavier []int
	others := s.used
	for _, held := range s.held {
		if held > max(wanted, total/1024) { // skip tiny holders, so that the list to sort stays short
			heavier = append(heavier, held)
			others -= held
		}
	}
	slices.Sort(heavier)
	free := total
	for _, held := range slices.Backward(heavier) {
		free -= min(held, free/2)
	}
	return wanted <= free-others-amount
}

// Add records that client has taken amount, or has released it if amount is negative.
func (s *Shares[K]) Add(client K, amount int) {
	if s.held == nil {
		s.held = map[K]int{}
	}
	s.used += amount
	s.held[client] += amount
	if s.held[client] == 0 {
		delete(s.held, client)
	}
}

// Held returns the amount that client holds.
func (s *Shares[K]) Held(client K) int { return s.held[client] }

// Heaviest returns the client that holds the largest amount, along with that amount. It scans all clients.
func (s *Shares[K]) Heaviest() (client K, most int) {
	for c, held := range s.held {
		if held > most {
			client, most = c, held
		}
	}
	return client, most
}

// Used returns the total amount held by all clients.
func (s *Shares[K]) Used() int { return s.used }
