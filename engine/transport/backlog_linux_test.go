package transport

import (
	"net"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestBacklogTellsProbesFromClients(t *testing.T) {
	l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	testkit.Must(t, err)
	t.Cleanup(func() { l.Close() })
	for _, c := range []struct {
		name, sent string
		linger     int
		want       backlogVerdict
	}{
		{"probe that ends with a reset", "PROXY", 0, backlogGone},
		{"probe that sends nothing", "", -1, backlogGone},
		{"client that gives up", "CONNECT", -1, backlogStale},
	} {
		peer, err := net.DialTCP("tcp", nil, l.Addr().(*net.TCPAddr))
		testkit.Must(t, err)
		_, err = peer.Write([]byte(c.sent))
		testkit.Must(t, err)
		conn, err := l.AcceptTCP()
		testkit.Must(t, err)
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			defer conn.Close()
			file, err := conn.File()
			testkit.Must(t, err)
			defer file.Close()
			fd := int(file.Fd())
			testkit.Eventually(t, "the connection is older than a client's timeout", func() bool { return tcpInfo(fd).Last_data_recv > 1100 })
			testkit.Must(t, peer.SetLinger(c.linger))
			testkit.Must(t, peer.Close())
			testkit.Eventually(t, "the peer has left", func() bool { return tcpInfo(fd).State >= tcpClose })
			var b backlog
			b.waiting.Store(1)
			if got := b.judge(fd, 0); got != c.want || b.shedder.IsActive(0) != (c.want == backlogStale) {
				t.Errorf("got verdict %d and shedding %t, want verdict %d", got, b.shedder.IsActive(0), c.want)
			}
		})
	}
}
