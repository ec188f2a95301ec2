package eventsource

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"reflect"
	"strings"
	"unicode"
)

// Post returns a function for [Entity.Call] that posts the value of the call to a URL as JSON, and decodes the JSON of the response. A response
// without a body is the zero R, and for struct{} any body is ignored. client can be nil; pass one whose transport adds your credentials.
//
// The header Idempotency-Key has the ID of the [Request]. The headers traceparent, tracestate and X-Correlation-Id have its [Metadata].
//
// The statuses 400, 402, 410 and 422 are final, and the [Result] is then a [*Rejection] with a [StatusError]. Any other failure is repeated. That
// includes 401, 403 and 404, which usually mean that the configuration is wrong, and 409, with which services answer while an earlier attempt runs.
func Post[C, R any](client *http.Client, url string) func(context.Context, Request[C]) (R, error) {
	return func(ctx context.Context, r Request[C]) (result R, err error) {
		err = post(ctx, cmp.Or(client, http.DefaultClient), url, r.ID, r.Data, &result)
		return result, err
	}
}

// StatusError is a response to [Post] whose status is not 2xx.
type StatusError struct {
	Status int `json:"status"`
	// Body has the first 1,000 bytes of the response.
	Body string `json:"body"`
}

// Error returns the status and the body.
func (e StatusError) Error() string { return fmt.Sprintf("status %d: %s", e.Status, e.Body) }

func post(ctx context.Context, client *http.Client, url, id string, data, result any) error {
	body, err := marshal(data)
	if err != nil {
		return err
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, url, bytes.NewReader(body))
	if err != nil {
		return err
	}
	request.Header.Set("Content-Type", "application/json")
	request.Header.Set("Idempotency-Key", id)
	metadata := MetadataOf(ctx)
	for header, name := range metadataHeaders {
		if value := metadata[name]; value != "" && !strings.ContainsFunc(value, unicode.IsControl) { // these would fail every attempt
			request.Header.Set(header, value)
		}
	}
	response, err := client.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	body, err = io.ReadAll(io.LimitReader(response.Body, maxDecisionBytes))
	body = bytes.TrimSpace(body)
	failure := StatusError{response.StatusCode, shorten(string(body[:min(len(body), 1000)]))}
	switch status := response.StatusCode; {
	case response.Request.Method != http.MethodPost: // the answer to a GET says nothing about the call
		return fmt.Errorf("the service has redirected the call to %s: use that URL", response.Request.URL.Redacted())
	case status == http.StatusBadRequest, status == http.StatusPaymentRequired, status == http.StatusGone, status == http.StatusUnprocessableEntity:
		return Reject(failure)
	case status/100 != 2:
		return failure
	case reflect.TypeOf(result) == reflect.TypeFor[*struct{}]():
		return nil
	case err != nil || len(body) == 0:
		return err
	}
	return json.Unmarshal(body, result)
}
