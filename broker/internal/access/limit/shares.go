package limit

import "slices"

// Shares counts how much of a budget each client holds, and decides which clients can have more.
//
// The rule is that a client never holds more than it leaves free. Take a budget of 100. A client that is alone can have 50.
// A second one that also wants all it can get then has 25, and a client that needs 1 still gets it at once. So nothing
// is limited while half of the budget is free, and the heaviest client always reaches its limit first. Network switches
// divide their buffers like this (Choudhury and Hahne, "Dynamic queue length thresholds for shared-memory packet switches").
//
// The zero value is an unused budget. It is not safe for concurrent use.
type Shares[K comparable] struct {
	used int
	held map[K]int
}

// Allows reports whether a client can take an amount of a budget of total. The amount counts as at most a quarter of the
// total, so that nothing is too large to ever be served. One such amount can therefore exceed the budget.
func (s *Shares[K]) Allows(client K, amount, total int) bool {
	amount = min(amount, total/4)
	return s.held[client]+amount <= total-s.used-amount
}

// AllowsDespiteExcess is like [Shares.Allows], for what clients can bring along from another budget and never have to give back.
//
// Say a client arrives with 120 at a budget of 100. Nothing is free, so Allows refuses every other client too. Here a heavier
// client counts only with what it could have got from this budget, which is 50. If all clients got here what they
// hold, both methods decide alike. So the budget is never exceeded by more than was brought along.
//
// It looks at all clients before it refuses a light one.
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
		if held > max(wanted, total/1024) { // the second bound keeps the list short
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

// Add counts an amount that a client takes. A negative amount gives back.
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

// Held returns what a client holds.
func (s *Shares[K]) Held(client K) int { return s.held[client] }

// Heaviest returns a client that holds the most, and what it holds. It looks at all clients.
func (s *Shares[K]) Heaviest() (client K, most int) {
	for c, held := range s.held {
		if held > most {
			client, most = c, held
		}
	}
	return client, most
}

// Used returns what all clients hold together.
func (s *Shares[K]) Used() int { return s.used }
