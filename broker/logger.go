package broker

import (
	"reflect"
	"time"

	"github.com/rs/zerolog"

	"github.com/leatlog/leat/broker/internal/handler"
)

// setLogger makes a logger that of the broker, with a level that clients can change.
func (b *Broker) setLogger(logger zerolog.Logger) {
	if reflect.ValueOf(logger).IsZero() {
		logger = zerolog.Nop() // the zero value would report its level as "debug"
	}
	b.logLevel.Set(logger.GetLevel())
	b.logger = logger.Level(zerolog.TraceLevel).Sample(&b.logLevel)
}

// perMinute returns a logger that writes at most a number of lines in a minute. Use it instead of b.logger.Sample,
// which would drop the level.
func (b *Broker) perMinute(lines uint32) zerolog.Logger {
	return b.logger.Sample(&rareLines{level: &b.logLevel, rate: zerolog.BurstSampler{Burst: lines, Period: time.Minute}})
}

type rareLines struct {
	level *handler.LogLevel
	rate  zerolog.BurstSampler
}

func (s *rareLines) Sample(level zerolog.Level) bool {
	return s.level.Sample(level) && s.rate.Sample(level)
}
