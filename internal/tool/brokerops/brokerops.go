// Package brokerops gives the leat command and package program access to broker operations that aren't in the
// public API.
//
// Package broker implements the operations, and sets the function variables when it is initialized.
package brokerops

import "io"

var (
	// Settings describes the broker's settings, except for the topic defaults.
	Settings func() []Setting
	// RepairLog salvages the valid records of the damaged partition in dir, and writes the missing offsets to report.
	RepairLog func(dir string, options RepairOptions, report io.Writer) error
	// PlanQuorumRecovery locks the surviving nodes' data directories, and picks the most complete metadata.
	PlanQuorumRecovery func(dataDirs ...string) (QuorumRecovery, error)
)

// Setting describes a setting that broker.Config.Set changes.
type Setting struct {
	Name        string
	Description string
	Default     string // "" if there is none
	Allowed     string // describes the allowed values; "" if there is no restriction
}

// RepairOptions are the options of [RepairLog]. The zero value repairs a partition that has no other replica.
type RepairOptions struct {
	// From names directories with other copies of the partition, such as those of other brokers or of a backup. Missing
	// records are taken from them. They may be damaged too, and no broker may be using them.
	From []string
	// AcceptLoss lets the repair proceed even if it gives up records that other replicas may still have.
	AcceptLoss bool
	// DryRun reports what would be repaired, without changing any files.
	DryRun bool
}

// QuorumRecovery is a plan to form a new metadata quorum after a majority of the voters has been lost for good.
type QuorumRecovery interface {
	// Report describes the survivors, the new quorum and what may have been lost.
	Report() string
	// Check returns an error if the old quorum may not be lost after all.
	Check() error
	// Apply writes the new quorum to the data directories.
	Apply() error
	// Close unlocks the data directories.
	Close() error
}
