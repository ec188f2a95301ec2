package eventsource

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"reflect"
	"strings"
	"unicode"

	"github.com/leatlog/leat/internal/input"
)

// Post returns a call function for [Entity.Call] that posts the call's data to url as JSON, and decodes the JSON
// response into an R. An empty response yields the zero R. If R is struct{}, the response body is ignored. A nil
// client means http.DefaultClient; to authenticate, pass a client whose transport adds your credentials.
//
// [Request.ID] is sent in the Idempotency-Key header. The traceparent, tracestate and X-Correlation-Id headers are
// set from the [Metadata].
//
// Statuses 400, 402, 410 and 422 are final, and result in a [*Rejection] that contains a [StatusError]. All other
// failures are retried. This includes 401, 403 and 404, which usually indicate a configuration error, and 409, which
// services return while an earlier attempt is still running.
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
		if value := metadata[name]; value != "" && !strings.ContainsFunc(value, unicode.IsControl) { // control characters would fail every attempt
			request.Header.Set(header, value)
		}
	}
	response, err := client.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	body, err = input.ReadAll(response.Body, "the response", maxDecisionBytes)
	body = bytes.TrimSpace(body)
	failure := StatusError{response.StatusCode, shorten(string(body[:min(len(body), 1000)]))}
	switch status := response.StatusCode; {
	case response.Request.Method != http.MethodPost: // a redirect turned the POST into a GET
		return errors.New("the service has redirected the call, which drops its data: use the URL in the service's Location header")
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
