package stream

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"time"

	"github.com/rs/zerolog"
)

// Slog adapts l for use as Config.Logger, or anywhere else that Leat takes a zerolog.Logger:
//
//	config.Logger = stream.Slog(slog.Default())
//
// Log fields become slog attributes. l's handler decides which levels are logged, and may change its level at any
// time.
func Slog(l *slog.Logger) zerolog.Logger {
	to := slogWriter{l.Handler()}
	return zerolog.New(to).Sample(to)
}

// slogWriter converts zerolog's JSON lines to slog records.
type slogWriter struct{ handler slog.Handler }

func slogLevel(level zerolog.Level) slog.Level {
	switch level {
	case zerolog.TraceLevel, zerolog.DebugLevel:
		return slog.LevelDebug
	case zerolog.WarnLevel:
		return slog.LevelWarn
	case zerolog.ErrorLevel, zerolog.FatalLevel, zerolog.PanicLevel:
		return slog.LevelError
	}
	return slog.LevelInfo
}

// Sample implements zerolog.Sampler, so that lines at disabled levels are never formatted.
func (w slogWriter) Sample(level zerolog.Level) bool {
	return w.handler.Enabled(context.Background(), slogLevel(level))
}

// Write implements io.Writer.
func (w slogWriter) Write(line []byte) (int, error) { return w.WriteLevel(zerolog.NoLevel, line) }

// WriteLevel implements zerolog.LevelWriter.
func (w slogWriter) WriteLevel(level zerolog.Level, line []byte) (int, error) {
	if !w.Sample(level) { // check again, in case the program has replaced the logger's sampler
		return len(line), nil
	}
	record := slog.NewRecord(time.Now(), slogLevel(level), "", 0)
	if err := addFields(&record, line); err != nil {
		return 0, fmt.Errorf("stream: pass the log line %q to slog: %w", line, err)
	}
	return len(line), w.handler.Handle(context.Background(), record)
}

// addFields copies a log line's message and fields to record, preserving their order.
func addFields(record *slog.Record, line []byte) error {
	d := json.NewDecoder(bytes.NewReader(line))
	d.UseNumber() // a float64 would round large offsets
	if _, err := d.Token(); err != nil {
		return err
	}
	for d.More() {
		key, err := d.Token()
		var value any
		if err == nil {
			err = d.Decode(&value)
		}
		if err != nil {
			return err
		}
		if number, ok := value.(json.Number); ok {
			if n, err := number.Int64(); err == nil {
				value = n
			} else if f, err := number.Float64(); err == nil {
				value = f
			}
		}
		switch key {
		case zerolog.LevelFieldName:
		case zerolog.MessageFieldName:
			record.Message = fmt.Sprint(value)
		default:
			record.AddAttrs(slog.Any(fmt.Sprint(key), value))
		}
	}
	return nil
}
