//go:build integration

package acme

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

const (
	ninetyDays = 90 * 86400
	mqttTLS    = "listener.ssl.external"
	consoleTLS = "dashboard.listener.https"
)

// newNodes returns nodes that order from a. Pebble sends the HTTP challenge to the first one.
func newNodes(t *testing.T, a *authority, size int) []*testkit.Node {
	nodes := testkit.NewNodes(t, "acme", size, map[string]string{
		"acme.domains": domain + ", Second.Lacewing.Test.", "acme.email": "ops@lacewing.test", "acme.directory": a.directory, "acme.cacertfile": a.caFile,
		"mqtt.allow_anonymous": "true",
	})
	for _, n := range nodes {
		n.Settings[mqttTLS], n.Settings[consoleTLS], n.Settings["acme.listener"] = testkit.Address(t), testkit.Address(t), testkit.Address(t)
		t.Cleanup(func() {
			if t.Failed() {
				t.Log(n.Name, n.Log.Tail(4000))
			}
		})
	}
	nodes[0].Settings["acme.listener"] = a.httpAddress
	return nodes
}

// dial connects without a server name, as many devices do. It verifies nothing.
func dial(address string, key x509.PublicKeyAlgorithm) (*tls.Conn, error) {
	cfg := &tls.Config{InsecureSkipVerify: true}
	if key == x509.RSA {
		cfg.MaxVersion, cfg.CipherSuites = tls.VersionTLS12, []uint16{tls.TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256}
	}
	return tls.DialWithDialer(&net.Dialer{Timeout: testkit.Timeout}, "tcp", address, cfg)
}

// awaitIssued waits until a listener serves a certificate from a, other than old, and returns it.
func (a *authority) awaitIssued(t *testing.T, address string, key x509.PublicKeyAlgorithm, old *x509.Certificate) (leaf *x509.Certificate) {
	t.Helper()
	testkit.Retry(t, func() error {
		c, err := dial(address, key)
		if err != nil {
			return err
		}
		defer c.Close()
		chain := c.ConnectionState().PeerCertificates
		if leaf = chain[0]; leaf.Equal(old) || leaf.PublicKeyAlgorithm != key {
			return fmt.Errorf("got the %v certificate %v", leaf.PublicKeyAlgorithm, leaf.SerialNumber)
		}
		intermediates := x509.NewCertPool()
		for _, c := range chain[1:] {
			intermediates.AddCert(c)
		}
		_, err = leaf.Verify(x509.VerifyOptions{Roots: a.roots, Intermediates: intermediates, DNSName: domain})
		return err
	})
	return leaf
}

// awaitOutput waits until the output of a ctl command has all of the given parts.
func awaitOutput(t *testing.T, n *testkit.Node, command string, parts ...string) {
	t.Helper()
	testkit.Retry(t, func() error {
		time.Sleep(250 * time.Millisecond) // each attempt starts a process
		out, err := n.Ctl(strings.Fields(command)...).CombinedOutput()
		if slices.ContainsFunc(parts, func(part string) bool { return !strings.Contains(string(out), part) }) {
			return errors.Join(err, fmt.Errorf("ctl %s lacks one of %q: %s", command, parts, out))
		}
		return nil
	})
}

func nextRenewal(t *testing.T, n *testkit.Node) time.Time {
	t.Helper()
	var list struct {
		Items []struct {
			Next time.Time `json:"next_renewal"`
		}
	}
	testkit.Retry(t, func() error { return n.Get("/api/lacewing/v1/certificates", &list) })
	return list.Items[0].Next
}

func exchange(t *testing.T, c net.Conn, send, want string) {
	t.Helper()
	testkit.Must(t, c.SetDeadline(time.Now().Add(testkit.Timeout)))
	_, err := io.WriteString(c, send)
	testkit.Must(t, err)
	got := make([]byte, len(want))
	if _, err := io.ReadFull(c, got); err != nil || string(got) != want {
		t.Fatalf("got %q (%v), want %q", got, err, want)
	}
}

func problem(w http.ResponseWriter, status int, kind, detail string) bool {
	w.Header().Set("Content-Type", "application/problem+json")
	w.WriteHeader(status)
	fmt.Fprintf(w, `{"type": "urn:ietf:params:acme:error:%s", "detail": %q}`, kind, detail)
	return true
}

func inMaintenance(w http.ResponseWriter, _ *http.Request) bool {
	return problem(w, http.StatusServiceUnavailable, "serverInternal", "down for maintenance")
}

func TestCertificateIsObtainedAndRestored(t *testing.T) {
	t.Parallel()
	a := startAuthority(t, ninetyDays)
	a.inject(func(http.ResponseWriter, *http.Request) bool { panic(http.ErrAbortHandler) })
	n := newNodes(t, a, 1)[0]
	n.Start(t)
	awaitOutput(t, n, "alarms", "acme_failed", "self-signed one is served", "read acme.directory")
	client, err := dial(n.Settings[mqttTLS], x509.ECDSA)
	testkit.Must(t, err)
	defer client.Close()
	exchange(t, client, "\x10\x0d\x00\x04MQTT\x04\x02\x00\x00\x00\x01a", "\x20\x02\x00\x00")

	start, end := time.Now().Add(20*24*time.Hour), time.Now().Add(21*24*time.Hour)
	a.suggestion.Store(new(fmt.Sprintf(`{"suggestedWindow": {"start": %q, "end": %q}}`, start.Format(time.RFC3339), end.Format(time.RFC3339))))
	a.repair()
	testkit.Run(t, n.Ctl("reload", "certificates"))
	rsa := a.awaitIssued(t, n.Settings[mqttTLS], x509.RSA, nil)
	ecdsa := a.awaitIssued(t, n.Settings[mqttTLS], x509.ECDSA, nil)
	if console := a.awaitIssued(t, n.Settings[consoleTLS], x509.ECDSA, nil); !console.Equal(ecdsa) || ecdsa.VerifyHostname("second.lacewing.test") != nil {
		t.Errorf("the listeners serve %v and %v, for %q", ecdsa.SerialNumber, console.SerialNumber, ecdsa.DNSNames)
	}
	exchange(t, client, "\xc0\x00", "\xd0\x00")
	testkit.Eventually(t, "the renewal is in the suggested window", func() bool {
		next := nextRenewal(t, n)
		return next.After(start.Add(-time.Minute)) && next.Before(end)
	})
	start, end = start.Add(10*24*time.Hour), end.Add(10*24*time.Hour)
	a.suggestion.Store(new(fmt.Sprintf(`{"suggestedWindow": {"start": %q, "end": %q}}`, start.Format(time.RFC3339), end.Format(time.RFC3339))))
	testkit.Run(t, n.Ctl("reload", "certificates"))
	testkit.Eventually(t, "a reload has moved both renewals to the new window", func() bool {
		next := nextRenewal(t, n)
		return next.After(start.Add(-time.Minute)) && next.Before(end)
	})
	awaitOutput(t, n, "certificates", "NEXT RENEWAL", "Pebble", nextRenewal(t, n).Local().Format(time.DateOnly))
	awaitOutput(t, n, "alarms", "no active alarms")
	if text := testkit.Run(t, n.Ctl("export")) + n.Log.String(); strings.Contains(text, "PRIVATE KEY") || strings.Contains(text, "$secret") || strings.Contains(text, "account_key") {
		t.Errorf("the export or the log has a key: %s", text)
	}
	backup := filepath.Join(t.TempDir(), "metadata.backup")
	testkit.Run(t, n.Ctl("backup", backup))
	n.Kill()

	a.inject(inMaintenance)
	other := newNodes(t, a, 1)[0]
	other.Start(t)
	awaitOutput(t, other, "alarms", "down for maintenance")
	testkit.Run(t, other.Ctl("restore", backup))
	if got := a.awaitIssued(t, other.Settings[mqttTLS], x509.RSA, nil); !got.Equal(rsa) || a.orders.Load() != 2 {
		t.Errorf("after the restore: got certificate %v and %d orders, want %v and 2", got.SerialNumber, a.orders.Load(), rsa.SerialNumber)
	}
	awaitOutput(t, other, "alarms", "no active alarms")
}

func TestShortLivedCertificateIsRenewedByTLSChallenge(t *testing.T) {
	t.Parallel()
	a := startAuthority(t, 20)
	n := newNodes(t, a, 1)[0]
	n.Settings["acme.listener"] = "off"
	// The listener that answers has its own certificate, and requires one from its clients.
	files := testkit.Certificates(t)
	for key, value := range map[string]string{
		"": a.tlsAddress, ".certfile": filepath.Join(files, "cert.pem"), ".keyfile": filepath.Join(files, "key.pem"),
		".cacertfile": filepath.Join(files, "ca.pem"), ".verify": "verify_peer", ".fail_if_no_peer_cert": "true",
	} {
		n.Settings["listener.ssl.own"+key] = value
	}
	n.Start(t)
	first := a.awaitIssued(t, n.Settings[mqttTLS], x509.ECDSA, nil)
	a.awaitIssued(t, n.Settings[mqttTLS], x509.RSA, nil)
	second := a.awaitIssued(t, n.Settings[mqttTLS], x509.ECDSA, first)

	a.inject(inMaintenance)
	awaitOutput(t, n, "alarms", "seconds left", "down for maintenance")
	awaitOutput(t, n, "alarms", "critical", "down for maintenance")
	a.repair()
	a.awaitIssued(t, n.Settings[mqttTLS], x509.ECDSA, second)
}

func TestFailuresAreQuotedAndRestartsDoNotOrder(t *testing.T) {
	t.Parallel()
	a := startAuthority(t, ninetyDays)
	n := newNodes(t, a, 1)[0]
	n.Settings["acme.listener"] = testkit.Address(t) // not where the CA looks
	n.Start(t)
	awaitOutput(t, n, "alarms", "urn:ietf:params:acme:error:connection", domain, "next attempt")

	a.inject(func(w http.ResponseWriter, r *http.Request) bool {
		w.Header().Set("Retry-After", "86400")
		return problem(w, http.StatusTooManyRequests, "rateLimited", "too many failed authorizations")
	})
	testkit.Run(t, n.Ctl("reload", "certificates"))
	awaitOutput(t, n, "alarms", "too many failed authorizations")
	a.repair()
	before := a.requests.Load()
	testkit.Run(t, n.Ctl("reload", "certificates"))
	for range 2 {
		n.Kill()
		n.Start(t)
		awaitOutput(t, n, "alarms", "too many failed authorizations")
	}
	if wait, more := time.Until(nextRenewal(t, n)), a.requests.Load()-before; wait < 23*time.Hour || more != 0 {
		t.Errorf("the next attempt is in %v, after %d more requests; want a day and none", wait, more)
	}
}

func TestClusterContinuesTheOrderOfALostLeader(t *testing.T) {
	t.Parallel()
	a := startAuthority(t, ninetyDays)
	nodes := newNodes(t, a, 3)
	nodes[0].Settings["acme.listener"] = testkit.Address(t)
	var follower atomic.Pointer[url.URL]
	balancer := httptest.NewUnstartedServer(&httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) { r.SetURL(follower.Load()) }})
	testkit.Must(t, balancer.Listener.Close())
	var err error
	balancer.Listener, err = net.Listen("tcp", a.httpAddress)
	testkit.Must(t, err)
	balancer.Start()
	defer balancer.Close()

	released := make(chan struct{})
	var held atomic.Bool
	a.inject(func(_ http.ResponseWriter, r *http.Request) bool {
		hold := strings.HasPrefix(r.URL.Path, finalizePath) && !held.Swap(true)
		select {
		case <-released:
		case <-t.Context().Done():
		}
		if hold {
			_, _ = io.Copy(io.Discard, r.Body) // the server then notices when the node dies
			<-r.Context().Done()
		}
		return hold
	})
	for _, n := range nodes {
		n.Start(t)
	}
	leader := awaitLeader(t, nodes)
	follower.Store(&url.URL{Scheme: "http", Host: nodes[(leader+1)%3].Settings["acme.listener"]})
	close(released)
	testkit.Eventually(t, "the first order is being finalized", held.Load)
	leader = awaitLeader(t, nodes)
	nodes[leader].Kill()
	follower.Store(&url.URL{Scheme: "http", Host: nodes[(leader+1)%3].Settings["acme.listener"]})

	survivor := nodes[(leader+1)%3].Settings[mqttTLS]
	rsa, ecdsa := a.awaitIssued(t, survivor, x509.RSA, nil), a.awaitIssued(t, survivor, x509.ECDSA, nil)
	nodes[leader].Start(t)
	for _, n := range nodes {
		if !a.awaitIssued(t, n.Settings[mqttTLS], x509.RSA, nil).Equal(rsa) || !a.awaitIssued(t, n.Settings[consoleTLS], x509.ECDSA, nil).Equal(ecdsa) {
			t.Errorf("%s serves another certificate", n.Name)
		}
	}
	if got := a.orders.Load(); got != 2 {
		t.Errorf("got %d orders, want one for each key type", got)
	}
}

func TestFollowerWithOtherDomainsRaisesTheAlarm(t *testing.T) {
	t.Parallel()
	a := startAuthority(t, ninetyDays)
	a.inject(inMaintenance)
	nodes := newNodes(t, a, 2)
	for i, n := range nodes {
		n.Settings["acme.domains"] = fmt.Sprintf("node%d.lacewing.test", i)
		n.Start(t)
	}
	leader := awaitLeader(t, nodes)
	awaitOutput(t, nodes[leader], "alarms", "down for maintenance")
	follower := nodes[1-leader]
	awaitOutput(t, follower, "alarms", "acme_failed", "settings differ, so the leader orders no certificate for "+follower.Settings["acme.domains"])
	testkit.Eventually(t, "the follower logs the cause", func() bool { return strings.Contains(follower.Log.String(), "differs from the leader's") })
	var list struct {
		Items []struct {
			Node string
			Next *time.Time `json:"next_renewal"`
		}
	}
	testkit.Retry(t, func() error { return follower.Get("/api/lacewing/v1/certificates", &list) })
	for _, item := range list.Items {
		if item.Node == follower.Name && item.Next != nil {
			t.Errorf("the follower announces a renewal at %v", item.Next)
		}
	}
}

// awaitLeader returns the index of the leader once all nodes are running.
func awaitLeader(t *testing.T, nodes []*testkit.Node) (leader int) {
	t.Helper()
	testkit.Retry(t, func() error {
		var list struct {
			Items []struct {
				Node   string
				Leader bool
			}
		}
		for _, n := range nodes {
			if err := errors.Join(testkit.Listening("tcp", n.Settings["acme.listener"])(), n.Get("/api/lacewing/v1/nodes", &list)); err != nil {
				return err
			}
		}
		for _, item := range list.Items {
			if leader = slices.IndexFunc(nodes, func(n *testkit.Node) bool { return n.Name == item.Node }); item.Leader && len(list.Items) == len(nodes) {
				return nil
			}
		}
		return fmt.Errorf("no leader among %v", list.Items)
	})
	return leader
}
