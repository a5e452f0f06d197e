//go:build linux && integration

package processes

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/clustertest"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// TestRollingRestart restarts each node in turn, with default settings and the manual's load balancer configurations,
// while clients with persistent sessions receive messages. No session and no acknowledged message may be lost.
func TestRollingRestart(t *testing.T) {
	for _, name := range []string{"haproxy SIGTERM", "haproxy SIGKILL", "haproxy SIGSTOP", "nginx SIGTERM"} {
		t.Run(name, func(t *testing.T) {
			balancer, signal, _ := strings.Cut(name, " ")
			key, value, _ := strings.Cut(strings.TrimSpace(manualBlock(t, "ini")), " = ")
			t.Parallel()
			cl := clustertest.Processes.New(t, 3, clustertest.OneCopy, key+"="+value, "mqtt.allow_anonymous=true")
			for _, b := range cl.Nodes {
				for _, tuned := range []string{"cluster.heartbeat", "cluster.start_wait", "cluster.link.suback_wait"} {
					delete(b.Settings, tuned)
				}
				b.Settings["management.listener.http"] = fmt.Sprint(b.Host, ":", testkit.Port(t))
			}
			cl.Start(cl.Nodes...)
			cl.AwaitMembers(3, cl.Nodes...)
			address, balancerLog := startBalancer(t, cl, balancer)
			load := startLoad(t, address)
			for i, b := range cl.Nodes {
				other := cl.Others(b)[0]
				logged := len(other.Log.String())
				awaitLog := func(text string) {
					testkit.Eventually(t, text, func() bool {
						return strings.Contains(other.Log.String()[logged:], fmt.Sprintf("msg=%q node=%s peer_node=%s", text, other.Name, b.Name))
					})
				}
				down, up := "node is down", "node is up again"
				switch signal {
				case "SIGTERM":
					down, up = "node has shut down gracefully", "node has restarted"
					cl.Stop(b)
					load.awaitDelivery() // the sessions were handed over, so nobody waits for the node
				case "SIGKILL":
					cl.Kill(b)
				case "SIGSTOP":
					testkit.Must(t, b.Process.Pause())
					// Its clients stay connected until the load balancer notices, which can be later than the other nodes do.
					testkit.Eventually(t, "the load balancer closes the connections", func() bool {
						log, server := balancerLog.String(), fmt.Sprint("Server mqtt/n", i+1)
						return strings.LastIndex(log, server+" is DOWN") > strings.LastIndex(log, server+" is UP")
					})
				}
				awaitLog(down)
				load.awaitPublished(10)
				if signal == "SIGSTOP" {
					testkit.Must(t, b.Process.Resume())
				} else {
					cl.Start(b)
				}
				awaitLog(up)
				cl.AwaitMembers(3, cl.Nodes...)
				load.awaitDelivery()
			}
			load.check()
			waits := false
			for _, b := range cl.Nodes {
				waits = waits || b.Metric("lacewing_sessions_home_waits_total") != "0"
				if n := b.Metric("lacewing_messages_lost_total"); n != "0" {
					t.Errorf("%s counts %s lost messages", b.Name, n)
				}
			}
			if signal != "SIGTERM" && !waits {
				t.Error("no client had to wait for its home node, so the test proved nothing")
			}
		})
	}
}

// manualBlock returns the code block of the given language in the manual's page on load balancers.
func manualBlock(t *testing.T, language string) string {
	page, err := os.ReadFile(filepath.Join(testkit.Root(), "docs", "guides", "load-balancers.md"))
	testkit.Must(t, err)
	_, block, found := strings.Cut(string(page), "```"+language+"\n")
	if !found {
		t.Fatalf("the page has no %s block", language)
	}
	block, _, _ = strings.Cut(block, "```")
	return block
}

// startBalancer runs haproxy or nginx in front of the cluster and returns its address and its log.
func startBalancer(t *testing.T, cl *clustertest.Cluster, program string) (string, *testkit.Log) {
	dir, address := t.TempDir(), testkit.Address(t)
	pairs := []string{"10.0.0.9:1883", address}
	for i, b := range cl.Nodes {
		host, port, err := net.SplitHostPort(b.Settings["management.listener.http"])
		testkit.Must(t, err)
		pairs = append(pairs, fmt.Sprintf("10.0.0.%d:1883", i+1), b.MQTT, fmt.Sprintf("10.0.0.%d port 8080", i+1), host+" port "+port)
	}
	conf, file := strings.NewReplacer(pairs...).Replace(manualBlock(t, program)), filepath.Join(dir, "balancer.conf")
	args := []string{"-db", "-n", "2000", "-f", file}
	if program == "nginx" {
		conf = "load_module /usr/lib/nginx/modules/ngx_stream_module.so; daemon off; master_process off; pid nginx.pid;\n" + conf
		args = []string{"-p", dir, "-e", "stderr", "-c", file}
	}
	testkit.WriteFile(t, file, []byte(conf))
	p := testkit.Serve(t, exec.Command(testkit.Program(t, program), args...), testkit.Listening("tcp", address))
	return address, &p.Output
}
