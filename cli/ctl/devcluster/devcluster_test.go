package devcluster

import (
	"fmt"
	"net"
	"strings"
	"testing"

	nodeapi "github.com/lacewing-mqtt/lacewing/gen/node"
)

// A port that is taken is named before anything is started.
func TestDevPortTaken(t *testing.T) {
	l, err := net.Listen("tcp", Host+":0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	saved := portKinds
	defer func() { portKinds = saved }()
	portKinds[mqttKind].first = l.Addr().(*net.TCPAddr).Port
	d := &cluster{dir: t.TempDir()}
	err = d.prepare(3, false, nil)
	want := fmt.Sprintf("port %d (MQTT port of n1) is not available: ", portKinds[mqttKind].first)
	if err == nil || !strings.HasPrefix(err.Error(), want) || !strings.Contains(err.Error(), "--free-ports") {
		t.Errorf("got %v, want %s", err, want)
	}
	if err := d.prepare(3, true, nil); err != nil {
		t.Errorf("with free ports: %v", err)
	}
}

// Among so many ports that are chosen by chance, some would be the same.
func TestDevPortsDiffer(t *testing.T) {
	d := &cluster{dir: t.TempDir()}
	if err := d.prepare(120, true, nil); err != nil {
		t.Fatal(err)
	}
	owners := map[int]string{}
	for _, n := range d.nodes {
		for _, port := range n.ports {
			if other, taken := owners[port]; taken {
				t.Fatalf("%s and %s have port %d", other, n.short, port)
			}
			owners[port] = n.short
		}
	}
}

func TestDevClusterAwaitsItsNodes(t *testing.T) {
	d := &cluster{nodes: make([]*process, 1)}
	for _, c := range []struct {
		state *string
		want  string
	}{
		{nil, "n1 has not reported its state"},
		{new("waiting"), "n1 is waiting"},
		{new("isolated"), "n1 is isolated"},
		{new("closed"), "n1 is closed"},
		{new("serving"), ""},
		{new("draining"), ""},
	} {
		status := nodeapi.ClusterStatus{Leader: new("n1"), Members: []nodeapi.ClusterMember{{Name: "n1", Running: true, State: c.state}}}
		if got := d.explainStatus(status); got != c.want {
			t.Errorf("got %q, want %q", got, c.want)
		}
	}
}
