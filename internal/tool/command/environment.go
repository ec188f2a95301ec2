package command

import (
	"context"
	"os"

	"github.com/leatlog/leat/internal/kafka/client"
)

// Environment replaces a command's network and environment variables, so that a test can inspect an app in virtual time.
type Environment struct {
	// Dial connects to brokers and query ports. If it is nil, the command uses TCP.
	Dial   client.Dialer
	Getenv func(name string) string
}

type environmentKey struct{}

// WithEnvironment returns a context that makes commands use e. Pass it to cobra.Command.ExecuteContext.
func WithEnvironment(ctx context.Context, e Environment) context.Context {
	return context.WithValue(ctx, environmentKey{}, e)
}

// EnvironmentOf returns the environment that [WithEnvironment] has set, or else the real one.
func EnvironmentOf(ctx context.Context) Environment {
	if e, ok := ctx.Value(environmentKey{}).(Environment); ok {
		return e
	}
	return Environment{Getenv: os.Getenv}
}
