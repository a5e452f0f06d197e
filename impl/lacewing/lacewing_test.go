package lacewing

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"syscall"
	"testing"

	"github.com/labstack/echo/v4"
)

func TestDisconnectedClientIsNotLoggedAsError(t *testing.T) {
	disconnected, cancel := context.WithCancel(t.Context())
	cancel()
	canceled := fmt.Errorf("list alerts: %w", context.Canceled)
	for name, c := range map[string]struct {
		request context.Context
		err     error
		started bool // the response has begun
		logged  bool
	}{
		"the client disconnected":                {disconnected, canceled, false, false},
		"the client left during the response":    {disconnected, syscall.EPIPE, true, false},
		"the node failed during the response":    {t.Context(), errors.New("disk failed"), true, true},
		"the node canceled its own work":         {t.Context(), canceled, false, true},
		"another error after the client is gone": {disconnected, errors.New("disk failed"), false, true},
	} {
		t.Run(name, func(t *testing.T) {
			var log strings.Builder
			request := httptest.NewRequestWithContext(c.request, http.MethodGet, Path+"/alerts", nil)
			call := echo.New().NewContext(request, httptest.NewRecorder())
			if c.started {
				call.Response().WriteHeader(http.StatusOK)
			}
			errorHandler(slog.New(slog.NewTextHandler(&log, nil)))(c.err, call)
			if logged := strings.Contains(log.String(), "level=ERROR"); logged != c.logged {
				t.Errorf("logged an error: %v, want %v", logged, c.logged)
			}
		})
	}
}
