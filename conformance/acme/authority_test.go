//go:build integration

package acme

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/binary"
	"encoding/json"
	"io"
	"log"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"golang.org/x/net/dns/dnsmessage"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

const domain = "mqtt.lacewing.test"

// The paths of Pebble's resources.
const (
	newOrderPath = "/order-plz"
	finalizePath = "/finalize-order/"
	renewalPath  = "/renewalInfo/"
)

// An authority is Pebble behind a proxy that counts orders and injects faults.
type authority struct {
	httpAddress, tlsAddress string // where Pebble sends its challenges
	directory, caFile       string
	roots                   *x509.CertPool                                    // of the issued certificates
	status                  func(*x509.Certificate) (testkit.Response, error) // says whether Pebble has revoked it

	requests, orders atomic.Int32
	fault            atomic.Pointer[fault]
	suggestion       atomic.Pointer[string] // replaces the renewal information of certificates that Pebble knows
}

// A fault reports whether it has answered a request in place of Pebble.
type fault func(http.ResponseWriter, *http.Request) bool

func (a *authority) inject(f fault) { a.fault.Store(&f) }
func (a *authority) repair()        { a.fault.Store(nil) }

// startAuthority starts a CA whose certificates are valid for the given number of seconds. It rejects a third of all nonces.
func startAuthority(t *testing.T, validity int) *authority {
	return startAuthorityWith(t, validity, map[string]any{})
}

// startAuthorityWith is like startAuthority, with further settings of Pebble.
func startAuthorityWith(t *testing.T, validity int, settings map[string]any) *authority {
	program := testkit.Build(t, testkit.Target{
		Name: "pebble", Package: "github.com/letsencrypt/pebble/v2/cmd/pebble", Dir: filepath.Join(testkit.Root(), "tools", "gen"),
	})
	dir, ca := t.TempDir(), testkit.NewCA(t)
	server := ca.Issue(t, testkit.LeafTemplate("pebble"))
	certFile, keyFile := server.Write(t, dir)
	a := &authority{
		httpAddress: testkit.Address(t), tlsAddress: testkit.Address(t), roots: x509.NewCertPool(),
		caFile: testkit.WriteFile(t, filepath.Join(dir, "ca.pem"), ca.PEM()),
	}
	port := func(address string) json.Number { return json.Number(strings.TrimPrefix(address, "127.0.0.1:")) }
	address, management := testkit.Address(t), testkit.Address(t)
	maps.Copy(settings, map[string]any{
		"listenAddress": address, "managementListenAddress": management, "certificate": certFile, "privateKey": keyFile,
		"httpPort": port(a.httpAddress), "tlsPort": port(a.tlsAddress), "keyAlgorithm": "ecdsa",
		"profiles": map[string]any{"default": map[string]any{"validityPeriod": validity}},
	})
	config, err := json.Marshal(map[string]any{"pebble": settings})
	testkit.Must(t, err)
	cmd := exec.Command(program, "-strict", "-dnsserver", serveDNS(t), "-config", testkit.WriteFile(t, filepath.Join(dir, "pebble.json"), config))
	cmd.Env = append(os.Environ(), "PEBBLE_VA_NOSLEEP=1", "PEBBLE_WFE_NONCEREJECT=33", "PEBBLE_AUTHZREUSE=0")
	testkit.Serve(t, cmd, testkit.Listening("tcp", address))

	transport := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: ca.Pool()}}
	testkit.Retry(t, func() error {
		root, err := get(&http.Client{Transport: transport}, "https://"+management+"/roots/0")
		a.roots.AppendCertsFromPEM([]byte(root.Body))
		return err
	})
	a.status = func(c *x509.Certificate) (testkit.Response, error) {
		return get(&http.Client{Transport: transport}, "https://"+management+"/cert-status-by-serial/"+c.SerialNumber.Text(16))
	}
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "https", Host: address})
	proxy.Transport, proxy.ErrorLog = transport, log.New(io.Discard, "", 0)
	proxy.ModifyResponse = func(r *http.Response) error {
		if r.Request.URL.Path == newOrderPath && r.StatusCode == http.StatusCreated {
			a.orders.Add(1)
		}
		if body := a.suggestion.Load(); body != nil && strings.Contains(r.Request.URL.Path, renewalPath) && r.StatusCode == http.StatusOK {
			defer r.Body.Close()
			r.Header.Del("Content-Length")
			r.Body = io.NopCloser(strings.NewReader(*body))
		}
		return nil
	}
	front := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		a.requests.Add(1)
		if f := a.fault.Load(); f == nil || !(*f)(w, r) {
			proxy.ServeHTTP(w, r)
		}
	}))
	front.TLS, front.Config.ErrorLog = &tls.Config{Certificates: server.TLS()}, proxy.ErrorLog
	front.StartTLS()
	t.Cleanup(front.Close)
	a.directory = front.URL + "/dir"
	return a
}

func get(client *http.Client, url string) (testkit.Response, error) {
	request, err := testkit.NewRequest(http.MethodGet, url, nil)
	if err != nil {
		return testkit.Response{}, err
	}
	return testkit.Do(client, request)
}

// serveDNS starts a DNS server over TCP for which every name has the address 127.0.0.1.
func serveDNS(t *testing.T) string {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	testkit.Must(t, err)
	t.Cleanup(func() { l.Close() })
	go func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			go answerDNS(c)
		}
	}()
	return l.Addr().String()
}

// answerDNS answers one query. Pebble reports any failure as a failed challenge.
func answerDNS(c net.Conn) {
	defer c.Close()
	var size uint16
	if binary.Read(c, binary.BigEndian, &size) != nil {
		return
	}
	var m dnsmessage.Message
	query := make([]byte, size)
	if _, err := io.ReadFull(c, query); err != nil || m.Unpack(query) != nil {
		return
	}
	m.Response = true
	for _, q := range m.Questions {
		if q.Type == dnsmessage.TypeA {
			m.Answers = append(m.Answers, dnsmessage.Resource{
				Header: dnsmessage.ResourceHeader{Name: q.Name, Class: q.Class}, Body: &dnsmessage.AResource{A: [4]byte{127, 0, 0, 1}},
			})
		}
	}
	if answer, err := m.Pack(); err == nil {
		_, _ = c.Write(append(binary.BigEndian.AppendUint16(nil, uint16(len(answer))), answer...))
	}
}
