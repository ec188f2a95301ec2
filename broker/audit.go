package broker

import (
	"context"
	"fmt"
	"os"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"

	"github.com/leatlog/leat/broker/internal/access/audit"
)

// openAudit opens the audit log.
func (b *Broker) openAudit(context.Context) error {
	logger := b.logger
	if b.cfg.tuning.AuditLog != "" {
		file, err := os.OpenFile(b.cfg.tuning.AuditLog, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600)
		if err != nil {
			return fmt.Errorf("open audit.log.file: %w", err)
		}
		b.started("audit file", func(context.Context) error { return file.Close() })
		logger = zerolog.New(auditFile{file, b.logger}).Hook(zerolog.HookFunc(func(e *zerolog.Event, _ zerolog.Level, _ string) {
			e.Str("time", time.Now().UTC().Format(time.RFC3339Nano))
		}))
	}
	b.audit = audit.New(logger)
	b.started("audit log", neverFails(b.audit.Flush))
	return b.metrics.registry.Register(prometheus.NewCounterFunc(prometheus.CounterOpts{Namespace: "leat", Name: "authorization_denied_total",
		Help: "Number of operations that were denied because the client lacks the permission."}, func() float64 { return float64(b.audit.Denials()) }))
}

// auditFile writes to audit.log.file. If a write fails, the line goes to the broker's log instead.
type auditFile struct {
	file     *os.File
	fallback zerolog.Logger
}

func (f auditFile) Write(line []byte) (int, error) {
	if _, err := f.file.Write(line); err != nil {
		f.fallback.Error().Err(err).Bytes("line", line).Msg("cannot write to audit.log.file: check its disk")
	}
	return len(line), nil
}
