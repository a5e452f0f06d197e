package impl

import (
	"errors"
	"io"
	"math"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/impl/lacewing"
)

func TestImportMustFitTheMemory(t *testing.T) {
	const mib = 1 << 20
	for memory, limit := range map[int64]int64{-mib: 64 * mib, 256 * mib: 64 * mib, 2000 * mib: 200 * mib, 64000 * mib: 1024 * mib, math.MaxInt64: 1024 * mib} {
		for _, size := range []int64{limit, limit + 1} {
			r := httptest.NewRequest("POST", lacewing.Path+"/device_users/imports", strings.NewReader("x"))
			r.ContentLength = size
			s := &Server{o: Options{SpareMemory: func() int64 { return memory }}}
			m, _ := operationsLacewing().find(r.Method, r.URL.Path)
			allowed := s.bodyLimit(m.op)
			_, err := io.ReadAll(lacewing.Upload(httptest.NewRecorder(), r, allowed))
			if _, refused := errors.AsType[*http.MaxBytesError](err); refused != (size > limit) {
				t.Errorf("%d bytes with %d MiB of spare memory: got %v", size, memory/mib, err)
			}
		}
	}
}
