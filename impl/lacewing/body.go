package lacewing

import (
	"net/http"
	"strings"

	"github.com/lacewing-mqtt/lacewing/internal/userfile"
)

// MaxBody returns the limit in bytes for the body of an authenticated request, which is usual for most operations.
func MaxBody(r *http.Request, usual int64) int64 {
	if strings.HasPrefix(r.URL.Path, Path+"/schemas/") {
		return 4 << 20 // a schema of 1 MiB in Base64, or with its quotes escaped
	}
	switch strings.TrimPrefix(r.URL.Path, Path) {
	case "/acl", "/acl/dry_run":
		return 9 << 20 // 4 MiB of rules, with every character escaped
	case "/acl/users", "/publish":
		return 8 << 20
	case "/device_users/imports":
		return userfile.MaxSize
	}
	return usual
}
