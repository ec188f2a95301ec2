package metrics

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
)

// grpc implements OTLP over gRPC. See https://github.com/grpc/grpc/blob/master/doc/PROTOCOL-HTTP2.md.
//
// The only RPC is a POST with one message in each direction and a status in the trailers, so we implement it
// directly. The gRPC library would need its own port and limits, and every program with a receiver would have to
// compile it.
type grpc struct{ otlp }

const (
	grpcPath = "/opentelemetry.proto.collector.metrics.v1.MetricsService/Export"
	grpcType = "application/grpc"
	// grpcPrefix is the size of a gRPC message header: a one-byte compression flag and a four-byte length.
	grpcPrefix = 5
)

func grpcOf(contentType string) (protocol, error) {
	if contentType != grpcType && contentType != grpcType+"+proto" {
		return otlp{jsonType}, fmt.Errorf("the Content-Type is %.100q: use %s, or send OTLP/HTTP to /v1/metrics", contentType, grpcType)
	}
	return grpc{otlp{protobufType}}, nil
}

func (grpc) name() string { return "otlp-grpc" }

// grpcMessage returns the message in a body, and its compression.
func grpcMessage(body []byte, h http.Header) (message []byte, encoding string, err error) {
	if len(body) < grpcPrefix || body[0] > 1 || int64(binary.BigEndian.Uint32(body[1:])) != int64(len(body)-grpcPrefix) {
		return nil, "", errors.New("the body is not a single gRPC message")
	}
	if body[0] == 0 {
		return body[grpcPrefix:], "identity", nil
	}
	if encoding = h.Get("Grpc-Encoding"); encoding != "gzip" {
		return nil, "", statusError{http.StatusUnsupportedMediaType, fmt.Errorf("the compression is %.50q: use gzip or none", encoding)}
	}
	return body[grpcPrefix:], encoding, nil
}

func (p grpc) written(w http.ResponseWriter, q *request) int {
	message := p.response(q)
	w.Header().Set("Content-Type", grpcType)
	w.Header().Set(http.TrailerPrefix+"Grpc-Status", "0")
	_, _ = w.Write(append(binary.BigEndian.AppendUint32([]byte{0}, uint32(len(message))), message...)) // fails only if the sender has disconnected
	return http.StatusOK
}

// grpcCodes maps HTTP statuses to gRPC codes. Senders retry only on code 14 (UNAVAILABLE).
var grpcCodes = map[int]int{http.StatusRequestEntityTooLarge: 8, http.StatusUnsupportedMediaType: 12, http.StatusServiceUnavailable: 14, http.StatusUnauthorized: 16}

// failed reports the error in a gRPC Trailers-Only response.
func (grpc) failed(w http.ResponseWriter, status int, err error) {
	const invalidArgument = 3
	w.Header().Set("Content-Type", grpcType)
	w.Header().Set("Grpc-Accept-Encoding", "gzip")
	w.Header().Set("Grpc-Status", strconv.Itoa(cmp.Or(grpcCodes[status], invalidArgument)))
	w.Header().Set("Grpc-Message", url.PathEscape(err.Error()))
}
