package broker

import (
	"reflect"
	"time"

	"github.com/rs/zerolog"

	"github.com/leatlog/leat/broker/internal/handler"
)

// setLogger installs the broker's logger, wrapping it so that clients can change its level.
func (b *Broker) setLogger(logger zerolog.Logger) {
	if reflect.ValueOf(logger).IsZero() {
		logger = zerolog.Nop() // the zero value would report its level as "debug"
	}
	b.logLevel.Set(logger.GetLevel())
	b.logger = logger.Level(zerolog.TraceLevel).Sample(&b.logLevel)
}

// perMinute returns a logger that writes at most the given number of lines per minute. Don't call b.logger.Sample
// directly, because that would replace the sampler that implements the log level.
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
