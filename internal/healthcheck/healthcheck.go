// Package healthcheck asks a node whether it is ready or live, for "lacewing ctl health" and for the small program that the image runs instead.
package healthcheck

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"
	"time"
)

// A Check is the state that a node must have.
type Check string

// The checks.
const (
	Ready Check = "ready" // it accepts clients, or is a working tiebreaker
	Live  Check = "live"  // it runs, and is not stuck
)

var paths = map[Check]string{Ready: "/readyz/role", Live: "/livez"}

const (
	// variable selects the check where the command line is fixed, as in the HEALTHCHECK of the image.
	variable = "LACEWING_HEALTH_CHECK"
	// timeout ends the check of a node that accepts connections, but does not answer.
	timeout   = 8 * time.Second
	maxReason = 1024 // in bytes
)

// FromEnvironment returns the check that LACEWING_HEALTH_CHECK selects.
func FromEnvironment() (Check, error) {
	switch value := Check(strings.ToLower(strings.TrimSpace(os.Getenv(variable)))); value {
	case "", Ready:
		return Ready, nil
	case Live:
		return Live, nil
	default:
		return "", fmt.Errorf("%s is %q; set it to ready or live", variable, value)
	}
}

// Probe returns nil if the node at the URL base passes the check.
func (c Check) Probe(ctx context.Context, base string, transport *http.Transport) error {
	defer transport.CloseIdleConnections()
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, base+paths[c], nil)
	if err != nil {
		return c.Failure(err)
	}
	response, err := transport.RoundTrip(request)
	if err != nil {
		return c.Failure(err)
	}
	defer response.Body.Close() // opened for reading only
	switch response.StatusCode {
	case http.StatusOK:
		return nil
	case http.StatusNotFound:
		return c.Failure(errors.New("the address does not have this health check"))
	}
	reason, _ := io.ReadAll(io.LimitReader(response.Body, maxReason)) // the status decides
	return c.Failure(errors.New(strings.TrimPrefix(strings.TrimSpace(string(reason)), "not ready: ")))
}

// Failure returns the error of a check that has failed for the given cause.
func (c Check) Failure(cause error) error { return fmt.Errorf("the node is not %s: %w", c, cause) }
