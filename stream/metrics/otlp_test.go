package metrics

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"testing"

	metricspb "go.opentelemetry.io/proto/slim/otlp/metrics/v1"
	"google.golang.org/protobuf/reflect/protoreflect"
)

func TestPointsOfARequestCountInAnyOrder(t *testing.T) {
	r, to := newReceiver(t, Config{})
	post(r, otlpPath, []byte(`{"resourceMetrics": [{"scopeMetrics": [{"metrics": [{"name": "x", "gauge": {"dataPoints": [
		{"timeUnixNano": 3e6, "asInt": 3}, {"timeUnixNano": 1e6, "asInt": 1}, {"timeUnixNano": 2e6, "asInt": 2}]}}]}]}]}`), "Content-Type", jsonType)
	to.want(t, "x{} 1 1", "{} 2 2", "{} 3 3") // the first sample in the topic has the labels
}

func TestNumbersOfTheFieldsOfDataPoints(t *testing.T) {
	for number, kind := range otlpKinds {
		of := new(metricspb.Metric).ProtoReflect().Descriptor().Fields().ByNumber(protoreflect.FieldNumber(number)).Message().Fields().ByNumber(otlpPoints).Message()
		for name, got := range map[protoreflect.Name]uint32{"attributes": kind.attributes, "exemplars": kind.exemplars, "flags": kind.flags,
			"start_time_unix_nano": otlpStart, "time_unix_nano": otlpTime} {
			field := of.Fields().ByName(name)
			wrongNumber := (field == nil && got != 0) || (field != nil && got != uint32(field.Number()))
			if wrongNumber {
				t.Errorf("%s of %s does not have the number %d", name, of.Name(), got)
			}
		}
	}
}

func TestGRPC(t *testing.T) {
	r, to := newReceiver(t, Config{Token: "secret", MaxRequestBytes: 64 << 10})
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	go r.Serve(t.Context(), l, r.Handler())
	transport := &http.Transport{Protocols: new(http.Protocols)}
	transport.Protocols.SetUnencryptedHTTP2(true)
	defer transport.CloseIdleConnections()
	frame := func(compressed byte, message []byte) []byte {
		return append(binary.BigEndian.AppendUint32([]byte{compressed}, uint32(len(message))), message...)
	}
	example := exampleOTLPAsProtobuf(t)
	for i, c := range []struct {
		body    []byte
		headers []string
		failure error
		status  string
	}{
		{frame(0, example), nil, nil, "0"},
		{frame(1, gzipped(example)), []string{"Grpc-Encoding", "gzip"}, nil, "0"},
		{frame(0, example), []string{"Grpc-Encoding", "gzip"}, nil, "0"},
		{frame(0, example)[:20], nil, nil, "3"},
		{frame(0, make([]byte, 65<<10)), nil, nil, "8"},
		{frame(1, example), []string{"Grpc-Encoding", "zstd"}, nil, "12"},
		{frame(0, example), nil, errors.New("no leader"), "14"},
		{frame(0, example), []string{"Authorization", ""}, nil, "16"},
	} {
		request, err := http.NewRequest(http.MethodPost, "http://"+l.Addr().String()+grpcPath, bytes.NewReader(c.body))
		must(t, err)
		for pair := range slices.Chunk(append([]string{"Content-Type", grpcType, "Authorization", "Bearer secret"}, c.headers...), 2) {
			request.Header.Set(pair[0], pair[1])
		}
		to.mu.Lock()
		to.failure = c.failure
		to.mu.Unlock()
		response, err := transport.RoundTrip(request)
		must(t, err)
		_, _ = io.Copy(io.Discard, response.Body)
		response.Body.Close()
		status := response.Header.Get("Grpc-Status") + response.Trailer.Get("Grpc-Status")
		written := strings.Contains(to.take(), " 2 0.5")
		if response.StatusCode != http.StatusOK || status != c.status || written != (status == "0") {
			t.Errorf("request %d gets %s and the status %s %s; written: %v", i, response.Status, status, response.Header.Get("Grpc-Message"), written)
		}
	}
}
