package impl

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// publishers count the outcomes of requests.
type publishers struct{ useful, rejected, failed atomic.Int64 }

// publish sends one request after the other, until the connection or ctx ends. It does not wait after a 503.
func (p *publishers) publish(ctx context.Context, address string) error {
	const body = `{"topic":"cmd/1","payload":"x","qos":1}`
	request := fmt.Appendf(nil, "POST /api/lacewing/v1/publish HTTP/1.1\r\nHost: x\r\nAuthorization: Basic YWRtaW46cHVibGlj\r\nContent-Length: %d\r\n\r\n%s", len(body), body)
	c, err := (&net.Dialer{}).DialContext(ctx, "tcp", address)
	if err != nil {
		return err
	}
	defer c.Close()
	for input := bufio.NewReaderSize(c, 512); ctx.Err() == nil; {
		if _, err := c.Write(request); err != nil {
			return err
		}
		response, err := http.ReadResponse(input, nil)
		if err != nil {
			return err
		}
		switch response.StatusCode {
		case http.StatusOK:
			p.useful.Add(1)
		case http.StatusServiceUnavailable:
			p.rejected.Add(1)
		default:
			p.failed.Add(1)
		}
		if _, err := io.Copy(io.Discard, response.Body); err != nil || response.Close {
			return err
		}
	}
	return nil
}

// BenchmarkCallers publishes to a broker process from more and more callers, and probes /livez on new connections meanwhile. The rate
// with the most callers should be at least 90% of the best. The variable BROKER can name another binary. Run it with -benchtime 1x.
func BenchmarkCallers(b *testing.B) {
	const window = 3 * time.Second
	n := &testkit.Node{Program: os.Getenv("BROKER"), Dir: b.TempDir(), HTTP: testkit.Address(b)}
	if n.Program == "" {
		n.Program = testkit.Lacewing(b)
	}
	n.Client = &http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: maxQueueWait}
	n.Start(b)
	testkit.Retry(b, func() error { return n.Get("/api/lacewing/v1/nodes", nil) })
	for _, callers := range []int{50, 500, 5000} {
		b.Run(fmt.Sprint("callers=", callers), func(b *testing.B) {
			var p publishers
			var running sync.WaitGroup
			defer running.Wait()
			ctx, stop := context.WithCancel(b.Context())
			defer stop()
			for range callers {
				running.Go(func() {
					for ctx.Err() == nil {
						if p.publish(ctx, n.HTTP) != nil {
							p.failed.Add(1)
						}
					}
				})
			}
			testkit.Eventually(b, "the callers have connected", func() bool { return p.useful.Load() > int64(1000+2*callers) })
			before, began := p.useful.Load(), time.Now()
			var slowest time.Duration
			for ; time.Since(began) < window; time.Sleep(window / 20) {
				asked := time.Now()
				if n.Get("/livez", nil) != nil {
					p.failed.Add(1)
				}
				slowest = max(slowest, time.Since(asked))
			}
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(float64(p.useful.Load()-before)/time.Since(began).Seconds(), "answers/s")
			b.ReportMetric(float64(p.rejected.Load()), "rejected")
			b.ReportMetric(float64(p.failed.Load()), "failed")
			b.ReportMetric(float64(slowest.Milliseconds()), "livez-max-ms")
		})
	}
}
