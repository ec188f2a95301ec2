package cli

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/spf13/cobra"
)

func brokerReady() *cobra.Command {
	var admin string
	c := &cobra.Command{
		Use:   "ready",
		Short: "Check whether a broker is ready to serve clients",
		Long: `Request /readyz from a broker's admin port, with or without TLS, and fail if the broker isn't ready.
The container image uses this command as its health check, because it contains no other HTTP client.`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			ctx, cancel := context.WithTimeout(c.Context(), 10*time.Second)
			defer cancel()
			status, answer, err := probe(ctx, "http://"+admin)
			if err != nil || status == http.StatusBadRequest { // either can mean that the port expects TLS, so retry with HTTPS
				if s, a, tlsErr := probe(ctx, "https://"+admin); tlsErr == nil {
					status = s
					answer = a
					err = nil
				}
			}
			switch {
			case err != nil:
				return fmt.Errorf("no broker answers: %w: check --admin", err)
			case status != http.StatusOK:
				return fmt.Errorf("the broker is not ready: %.500s", answer)
			}
			_, err = fmt.Fprintln(c.OutOrStdout(), "ready")
			return err
		},
	}
	c.Flags().StringVar(&admin, "admin", "127.0.0.1:9644", "`HOST:PORT` of the broker's admin listener")
	return c
}

// probe asks a broker whether it is ready. Like a Kubernetes probe, it sends no secrets, so it can skip certificate
// verification.
func probe(ctx context.Context, url string) (status int, answer []byte, err error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url+"/readyz", nil)
	if err != nil {
		return 0, nil, err
	}
	transport := &http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}
	response, err := transport.RoundTrip(request)
	if err != nil {
		return 0, nil, err
	}
	defer response.Body.Close()
	answer, err = io.ReadAll(io.LimitReader(response.Body, 4<<10))
	return response.StatusCode, answer, err
}
