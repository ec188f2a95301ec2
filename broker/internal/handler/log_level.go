package handler

import (
	"context"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"

	"github.com/rs/zerolog"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/kafka/wire"
)

// The log level is exposed as a setting of the BROKER_LOGGER resource type (KIP-412). As in Kafka, the client sends
// its request directly to the node, and the change lasts until that node stops. A node has only one logger.

const rootLogger = "root"

// levelNames maps each level that a client can set to its Kafka name.
var levelNames = map[zerolog.Level]string{zerolog.TraceLevel: "TRACE", zerolog.DebugLevel: "DEBUG", zerolog.InfoLevel: "INFO",
	zerolog.WarnLevel: "WARN", zerolog.ErrorLevel: "ERROR", zerolog.FatalLevel: "FATAL", zerolog.Disabled: "OFF"}

// LogLevel is the lowest level that a node logs. It is a [zerolog.Sampler], because the level of a zerolog.Logger cannot
// change once the logger was copied. It is safe for concurrent use.
type LogLevel struct{ level atomic.Int32 }

// Set changes the level.
func (l *LogLevel) Set(level zerolog.Level) { l.level.Store(int32(level)) }

// Sample reports whether an event of a level is logged.
func (l *LogLevel) Sample(level zerolog.Level) bool { return int32(level) >= l.level.Load() }

// checkLogger returns an error unless a resource names the logger of this node.
func (h *Handler) checkLogger(resource string) *kerr.Error {
	if h.Config.LogLevel == nil || resource != strconv.Itoa(int(h.NodeID)) {
		return wire.Errorf(kerr.InvalidRequest, "Unexpected broker id, expected %d, but received %.100s", h.NodeID, resource)
	}
	return nil
}

func (h *Handler) describeLogger(resource string) ([]metadata.DescribedConfig, *kerr.Error) {
	if err := h.checkLogger(resource); err != nil {
		return nil, err
	}
	level := levelNames[zerolog.Level(h.Config.LogLevel.level.Load())]
	key := metadata.ConfigKey{Name: rootLogger, Type: metadata.StringConfig, Doc: "Lowest level that the node logs."}
	return []metadata.DescribedConfig{key.Describe([]metadata.ConfigValue{{Name: rootLogger, Value: &level, Source: kmsg.ConfigSourceDynamicBrokerLoggerConfig}})}, nil
}

// incrementalAlterConfigs (key 44) changes the logger, and forwards the other resources (KIP-339).
func incrementalAlterConfigs(h *Handler, ctx context.Context, request *wire.Request, respond wire.Responder) {
	body := request.Body.(*kmsg.IncrementalAlterConfigsRequest)
	var results []kmsg.IncrementalAlterConfigsResponseResource
	body.Resources = slices.DeleteFunc(body.Resources, func(r kmsg.IncrementalAlterConfigsRequestResource) bool {
		if r.ResourceType != kmsg.ConfigResourceTypeBrokerLogger {
			return false
		}
		result := kmsg.IncrementalAlterConfigsResponseResource{ResourceType: r.ResourceType, ResourceName: r.ResourceName}
		if err := h.alterLogger(request, &r, body.ValidateOnly); err != nil {
			result.ErrorCode = err.Code
			result.ErrorMessage = &err.Description
		}
		results = append(results, result)
		return true
	})
	s := &wire.Screening{Request: body, Respond: respond, NothingLeft: len(results) > 0 && len(body.Resources) == 0}
	wire.Amend(s, func(r *kmsg.IncrementalAlterConfigsResponse) { r.Resources = append(r.Resources, results...) })
	s.Pass(func(respond wire.Responder) { forward(h, ctx, request, respond) })
}

func (h *Handler) alterLogger(request *wire.Request, r *kmsg.IncrementalAlterConfigsRequestResource, validateOnly bool) *kerr.Error {
	if err := h.checkLogger(r.ResourceName); err != nil || len(r.Configs) == 0 {
		return err
	}
	for _, c := range r.Configs {
		if c.Name != rootLogger {
			return wire.Errorf(kerr.InvalidConfig, "Logger %.100s does not exist: the only logger is %s.", c.Name, rootLogger)
		}
	}
	c := r.Configs[0]
	if len(r.Configs) > 1 || c.Op != kmsg.IncrementalAlterConfigOpSet || c.Value == nil {
		return wire.Errorf(kerr.InvalidRequest, "The level of the root logger cannot be removed or extended: set it to one value.")
	}
	for level, name := range levelNames {
		if !strings.EqualFold(name, *c.Value) {
			continue
		}
		if !validateOnly {
			// Audit first, because the new level might suppress the audit line.
			h.auditLocal(request, r.ResourceName, "set the log level to "+name)
			h.Config.LogLevel.Set(level)
		}
		return nil
	}
	return wire.Errorf(kerr.InvalidConfig, "Cannot set the log level to %.100q: use TRACE, DEBUG, INFO, WARN, ERROR, FATAL or OFF.", *c.Value)
}
