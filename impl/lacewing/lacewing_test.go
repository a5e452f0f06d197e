package lacewing

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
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
		logged  bool
	}{
		"the client disconnected":                {disconnected, canceled, false},
		"the node canceled its own work":         {t.Context(), canceled, true},
		"another error after the client is gone": {disconnected, errors.New("disk failed"), true},
	} {
		t.Run(name, func(t *testing.T) {
			var log strings.Builder
			request := httptest.NewRequestWithContext(c.request, http.MethodGet, Path+"/alerts", nil)
			errorHandler(slog.New(slog.NewTextHandler(&log, nil)))(c.err, echo.New().NewContext(request, httptest.NewRecorder()))
			if logged := strings.Contains(log.String(), "level=ERROR"); logged != c.logged {
				t.Errorf("logged an error: %v, want %v", logged, c.logged)
			}
		})
	}
}
