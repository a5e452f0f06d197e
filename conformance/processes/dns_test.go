//go:build linux && integration

package processes

import (
	"crypto/tls"
	"fmt"
	"io"
	"maps"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"golang.org/x/net/dns/dnsmessage"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/clustertest"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestDiscoveryBySRVRecords(t *testing.T) {
	t.Parallel()
	cl := clustertest.Processes.New(t, 3, clustertest.OneCopy, "cluster.discovery=dns", "cluster.dns.name=nodes.cluster.test", "cluster.dns.type=srv", "cluster.static.seeds=")
	var ports []string
	for _, n := range cl.Nodes {
		_, port, err := net.SplitHostPort(n.Settings["cluster.listen"])
		testkit.Must(t, err)
		ports = append(ports, port)
	}
	cl.NameServer = nameServer(t, ports)
	cl.Start(cl.Nodes...)
	cl.AwaitMembers(3, cl.Nodes...)
	cl.Nodes[2].AddUser("found")
	if !cl.Nodes[0].HasUser("found") {
		t.Error("the metadata are not shared")
	}
}

// Each node has two addresses and a certificate for its name. The second address of the third node is unreachable.
// The cluster port uses a new certificate after a reload.
func TestDiscoveryByARecordsWithTLS(t *testing.T) {
	t.Parallel()
	cl := clustertest.Processes.New(t, 3, clustertest.OneCopy, "cluster.discovery=dns", "cluster.dns.name=all.cluster.test", "cluster.static.seeds=")
	port := strconv.Itoa(testkit.Port(t))
	ca := testkit.NewCA(t)
	var certs []string
	for i, n := range cl.Nodes {
		host := fmt.Sprintf("h%d.cluster.test", i+1)
		certs = append(certs, t.TempDir())
		maps.Copy(n.Settings, writeCertificate(t, ca, certs[i], host))
		n.Name = "lacewing@" + host
		n.Settings["node.name"], n.Settings["cluster.listen"] = n.Name, net.JoinHostPort(n.Host, port)
		if i < 2 {
			relay(t, fmt.Sprintf("127.0.1.%d:%s", i+1, port), n.Settings["cluster.listen"])
		}
	}
	cl.NameServer = nameServer(t, []string{port, port, port})
	cl.Start(cl.Nodes...)
	cl.AwaitMembers(3, cl.Nodes...)

	shown := func() string {
		pair, err := tls.LoadX509KeyPair(certs[1]+"/certfile.pem", certs[1]+"/keyfile.pem")
		testkit.Must(t, err)
		c, err := tls.Dial("tcp", cl.Nodes[0].Settings["cluster.listen"], &tls.Config{InsecureSkipVerify: true, Certificates: []tls.Certificate{pair}})
		testkit.Must(t, err)
		defer c.Close()
		return c.ConnectionState().PeerCertificates[0].SerialNumber.String()
	}
	old := shown()
	writeCertificate(t, ca, certs[0], "h1.cluster.test")
	cl.Nodes[0].MustCall("POST", "/api/node/reload?what=certificates", nil)
	if now := shown(); now == old {
		t.Error("the cluster port shows its old certificate after it was read again")
	}
	testkit.Must(t, os.WriteFile(certs[0]+"/certfile.pem", []byte("no certificate"), 0o600))
	if a, err := cl.Nodes[0].Call("POST", "/api/node/reload?what=certificates", nil); err != nil || a.Status != 409 || !strings.Contains(a.Body, "cluster port") {
		t.Errorf("an invalid certificate: %v %d %s, want 409 that names the cluster port", err, a.Status, a.Body)
	}
	cl.AwaitMembers(3, cl.Nodes...)
}

// nameServer starts a DNS server with an SRV record for each port. The targets are h1, h2 and so on. As on a dual-stack network,
// each has two addresses, 127.0.0.N and 127.0.1.N. The name "all" has the addresses of all hosts.
func nameServer(t *testing.T, ports []string) string {
	t.Helper()
	c, err := net.ListenPacket("udp", "127.0.0.1:0")
	testkit.Must(t, err)
	done := make(chan struct{})
	go func() {
		defer close(done)
		b := make([]byte, 1024)
		for {
			n, from, err := c.ReadFrom(b)
			if err != nil {
				return
			}
			var m dnsmessage.Message
			if m.Unpack(b[:n]) != nil || len(m.Questions) != 1 {
				continue
			}
			m.Response, m.Authoritative, m.Additionals = true, true, nil
			q := m.Questions[0]
			head := dnsmessage.ResourceHeader{Name: q.Name, Class: dnsmessage.ClassINET, TTL: 1, Type: q.Type}
			host, _, _ := strings.Cut(q.Name.String(), ".")
			switch {
			case q.Type == dnsmessage.TypeSRV:
				for i, p := range ports {
					port, _ := strconv.Atoi(p)
					target := dnsmessage.MustNewName("h" + strconv.Itoa(i+1) + ".cluster.test.")
					m.Answers = append(m.Answers, dnsmessage.Resource{Header: head, Body: &dnsmessage.SRVResource{Port: uint16(port), Target: target}})
				}
			case q.Type == dnsmessage.TypeA:
				for i := range ports {
					if host != "all" && host != "h"+strconv.Itoa(i+1) {
						continue
					}
					for net := range byte(2) {
						m.Answers = append(m.Answers, dnsmessage.Resource{Header: head, Body: &dnsmessage.AResource{A: [4]byte{127, 0, net, byte(i + 1)}}})
					}
				}
			}
			if out, err := m.Pack(); err == nil {
				c.WriteTo(out, from) // the resolver retries
			}
		}
	}()
	t.Cleanup(func() { c.Close(); <-done })
	return c.LocalAddr().String()
}

// relay makes a node answer at a second address too.
func relay(t *testing.T, at, to string) {
	t.Helper()
	l, err := net.Listen("tcp", at)
	testkit.Must(t, err)
	t.Cleanup(func() { l.Close() })
	go func() {
		for {
			in, err := l.Accept()
			if err != nil {
				return
			}
			go func() {
				defer in.Close()
				out, err := net.Dial("tcp", to)
				if err != nil {
					return
				}
				defer out.Close()
				go func() { io.Copy(out, in); out.Close() }()
				io.Copy(in, out)
			}()
		}
	}()
}

// writeCertificate writes a new certificate for a host into dir, and returns the settings that use it.
func writeCertificate(t *testing.T, ca *testkit.Cert, dir, host string) map[string]string {
	t.Helper()
	template := testkit.LeafTemplate("")
	template.IPAddresses, template.DNSNames = nil, []string{host}
	cert := ca.Issue(t, template)
	settings := map[string]string{}
	for name, text := range map[string][]byte{"keyfile": cert.KeyPEM(), "certfile": cert.PEM(), "cacertfile": ca.PEM()} {
		settings["cluster.tls."+name] = testkit.WriteFile(t, filepath.Join(dir, name+".pem"), text)
	}
	return settings
}
