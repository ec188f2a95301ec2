package task

import "github.com/leatlog/leat/internal/plan"

// redriveInput reads dead letters that a user has sent back to the app. They have missed their turn, so they run as
// they arrive, never advance event time, and count in any window that is still open.
type redriveInput struct{ *partition }

func (in *redriveInput) readAhead() (input, error) { return in, nil }

func (in *redriveInput) peek() (plan.Turn, bool) { return in.peekStamp() }

func (in *redriveInput) head(limit int) []plan.Record { return in.buffer.first(limit) }

func (in *redriveInput) stamp(*plan.Record, int64) plan.Stamp {
	return plan.Stamp{
		Turn:     plan.Turn{Time: in.host.StreamTime(), Rank: plan.LastRank, Partition: in.number},
		Origin:   plan.Exempt,
		Redriven: true,
	}
}

func (in *redriveInput) watermark(int64) plan.Watermark { return plan.Watermark{Time: plan.NoTime} }

func (in *redriveInput) observe(*plan.InputProgress) bool { return false }

func (in *redriveInput) postponeHead(int64) bool { return false }
