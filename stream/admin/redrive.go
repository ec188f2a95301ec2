package admin

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/leatlog/leat/internal/engine/redrive"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/internal/member"
)

// RedriveOptions are the options of [Redrive].
type RedriveOptions struct {
	// DryRun only returns the report.
	DryRun bool
	// Discard marks the dead letters as done without processing them.
	Discard bool
}

// RedriveReport counts the dead letters of a [Redrive].
type RedriveReport struct {
	App   string `json:"app"`
	Topic string `json:"topic"`
	// Redriven dead letters are processed again, or were discarded.
	Redriven int64 `json:"redriven"`
	// Expired dead letters come too late for an operator, because its window has closed or its history has passed. All other operators
	// get the record once, and it stays a dead letter for that one. The number is a forecast: the operator decides when it gets the record.
	Expired int64 `json:"expired"`
	// Incomplete dead letters cannot be processed again, because neither a serde of their stream nor JSON could store their record.
	// They stay, too.
	Incomplete int64 `json:"incomplete"`
	// Others are dead letters of other apps, and records that are not dead letters.
	Others int64 `json:"others"`
	// Overwrites counts the redriven letters that lead to a place which keeps only the last value of each key, such as
	// "table prices". If a later record has written the same key there, the letter replaces that newer value.
	Overwrites map[string]int64 `json:"overwrites,omitempty"`
	// ExpiredAt counts the expired letters by the operators for which they come too late.
	ExpiredAt map[string]int64 `json:"expired_at,omitempty"`
}

// Warnings describes Overwrites and ExpiredAt for people. Use DryRun to get them before anything is replaced.
func (r *RedriveReport) Warnings() []string { return redrive.Report(*r).Warnings() }

// Redrive makes an app process the dead letters of a topic again, beginning with the operator that failed. They have the
// key, value, headers and timestamp of their first attempt. If one fails again, it returns as a dead letter with a higher
// redrive count. The app's plan topic records which dead letters were redriven, and Redrive skips these. It loses
// nothing: a letter that can no longer take effect continues to wait, until it is discarded.
//
// cfg needs AppID and the settings of the connection. AppID can be empty if all dead letters belong to one app. The app
// processes the dead letters when it runs next.
func Redrive(ctx context.Context, cfg stream.Config, topic string, options RedriveOptions) (*RedriveReport, error) {
	c, err := connect(cfg)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	if cfg.AppID == "" {
		cfg.AppID, err = redrive.WriterOf(ctx, c, topic)
		if err != nil {
			return nil, fmt.Errorf("stream: redrive topic %q: %w", topic, err)
		}
	}
	if err := member.CheckAppID(cfg.AppID); err != nil {
		return nil, err
	}
	report, err := redrive.Run(ctx, c, redrive.Options{
		App: cfg.AppID, Topic: topic, DryRun: options.DryRun, Discard: options.Discard, Codec: codec(cfg), Replication: cmp.Or(cfg.ReplicationFactor, -1), Now: time.Now,
	})
	if err != nil {
		return nil, fmt.Errorf("stream: redrive topic %q for app %q: %w", topic, cfg.AppID, err)
	}
	return new(RedriveReport(report)), nil
}
