package bankcase

import (
	"fmt"
	"math/rand/v2"
	"time"
)

// Call is a command or a read, with all its retries.
type Call struct {
	Entity, Key string
	// ID and Command are empty for a read of the state.
	ID      string
	Command any
	Expect  *int64
	// Began is before the first try, and Ended after the reply. All callers use the same clock.
	Began, Ended time.Duration
	Outcome
}

// Outcome is what a caller was told.
type Outcome struct {
	Result  Result
	Version int64
	// State is the result of a read.
	State State
}

// Result says how a call has ended.
type Result string

// The possible results. After Unknown, a command may or may not have taken effect. Failed means that the entity never
// handled it.
const (
	Unknown  Result = ""
	Accepted Result = "accepted"
	Rejected Result = "rejected"
	Conflict Result = "conflict"
	Failed   Result = "failed"
)

// accountKeys are few, so that callers and transfers compete for them.
var accountKeys = []string{"ann", "ben", "cleo", "dan", "eve"}

// Reads returns one read per account. Run them once the bank is idle.
func Reads() (calls []Call) {
	for _, key := range accountKeys {
		calls = append(calls, Call{Entity: Accounts, Key: key})
	}
	return calls
}

// Caller chooses random calls, one after the other.
type Caller struct {
	name     string
	random   *rand.Rand
	count    int
	versions map[string]int64 // the highest version seen for each account
	last     Call             // the latest command
	transfer string           // a transfer that this caller may still approve
}

// NewCaller returns a caller. Its name must be unique.
func NewCaller(name string, random *rand.Rand) *Caller {
	return &Caller{name: name, random: random, versions: map[string]int64{}}
}

// Next returns the next call. Sometimes that is the last command again, as if its reply had been lost.
func (c *Caller) Next() Call {
	c.count++
	account := func() string { return accountKeys[c.random.IntN(len(accountKeys))] }
	call := Call{Entity: Accounts, Key: account(), ID: fmt.Sprint(c.name, "-", c.count)}
	amount := 1 + c.random.Int64N(100)
	switch n := c.random.IntN(100); {
	case n < 15 && c.last.ID != "":
		return c.last
	case n < 35 && c.transfer != "":
		call.Entity = Transfers
		call.Key = c.transfer
		call.Command = Approve{}
	case n < 40 && c.transfer != "":
		return Call{Entity: Transfers, Key: c.transfer}
	case n < 50:
		c.transfer = call.ID
		call.Command = Start{call.Key, account(), amount}
		call.Entity = Transfers
		call.Key = call.ID
	case n < 65:
		return Call{Entity: Accounts, Key: call.Key}
	case n < 82:
		call.Command = Deposit{Amount: amount}
	default:
		call.Command = Withdraw{Amount: amount}
	}
	if call.Entity == Accounts && c.random.IntN(3) == 0 {
		call.Expect = new(c.versions[call.Key])
	}
	c.last = call
	return call
}

// Saw records a call's outcome, which the caller uses to choose later calls.
func (c *Caller) Saw(call Call) {
	if call.Entity == Accounts {
		c.versions[call.Key] = max(c.versions[call.Key], call.Version)
	} else if call.Command == (Approve{}) && call.Result == Accepted {
		c.transfer = ""
	}
}
