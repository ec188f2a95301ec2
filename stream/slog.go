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

// Slog returns a logger that passes its lines to l, for Config.Logger and for the other loggers of Leat, such as that of a broker:
//
//	config.Logger = stream.Slog(slog.Default())
//
// The fields of a line become attributes. The handler of l decides which levels are logged, and can change that at any time.
func Slog(l *slog.Logger) zerolog.Logger {
	to := slogWriter{l.Handler()}
	return zerolog.New(to).Sample(to)
}

// slogWriter turns the lines of zerolog, which are JSON objects, into records of slog.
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

// Sample implements zerolog.Sampler, which zerolog asks before it formats a line.
func (w slogWriter) Sample(level zerolog.Level) bool {
	return w.handler.Enabled(context.Background(), slogLevel(level))
}

// Write implements io.Writer.
func (w slogWriter) Write(line []byte) (int, error) { return w.WriteLevel(zerolog.NoLevel, line) }

// WriteLevel implements zerolog.LevelWriter.
func (w slogWriter) WriteLevel(level zerolog.Level, line []byte) (int, error) {
	if !w.Sample(level) { // the program can replace or disable the sampler
		return len(line), nil
	}
	record := slog.NewRecord(time.Now(), slogLevel(level), "", 0)
	if err := addFields(&record, line); err != nil {
		return 0, fmt.Errorf("stream: pass the log line %q to slog: %w", line, err)
	}
	return len(line), w.handler.Handle(context.Background(), record)
}

// addFields adds the message and the fields of a line to a record, in their order.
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
