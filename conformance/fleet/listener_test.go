//go:build linux && integration

package fleet

import (
	"context"
	"errors"
	"fmt"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/load"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// The service listener exists only in the runtime settings.
const (
	serviceListener = "listener.tcp.service"
	servicePort     = "1884"
)

// listenerLog has the state of the service listener, and the counts of its checks. Only the goroutine of the test uses it.
type listenerLog struct {
	admits                                    bool
	changes, disconnected, unaffected, checks int
}

func (l *listenerLog) String() string {
	return fmt.Sprintf("%d listener changes, which disconnected %d clients of the service listener and left %d connected; %d checks of it passed",
		l.changes, l.disconnected, l.unaffected, l.checks)
}

// changeListener makes the change that precedes the fault with the given number. No change may disconnect a device. In this order,
// the first added node and the first wiped node have to open the service listener.
func (r *run) changeListener(number int) {
	changes := []struct {
		key, value string
		admits     bool
	}{
		{serviceListener, servicePort, true},
		{"listener.ssl.external.max_connections", fmt.Sprint(*devices*10 + number), true},
		{serviceListener + ".access.1", "deny all", false},
		{serviceListener + ".access.1", "allow all", true},
		{serviceListener, "off", false},
	}
	change := changes[number%len(changes)]
	clients := map[*node]*load.Conn{}
	for _, n := range r.nodes {
		if c, err := n.connectToService(r.login(modestTenants[0], 0)); err == nil { // checkListener reports a wrong result
			defer c.Close()
			clients[n] = c
		}
	}
	r.logf("set %s to %s", change.key, change.value)
	if err := r.nodes[number%len(r.nodes)].ctl("config", "set", change.key, change.value); err != nil {
		r.operator.Broken("%v", err)
		return
	}
	r.listener.changes++
	r.listener.admits = change.admits
	for n, c := range clients {
		switch {
		case change.admits && c.Publish("service", "", false) == nil:
			r.listener.unaffected++
		case !change.admits && r.awaitDisconnect(c):
			r.listener.disconnected++
		default:
			r.operator.Broken("%s: after the change of %s, want a client of the service listener to be connected: %t", n.Name, change.key, change.admits)
		}
	}
	r.checkListener(r.nodes...)
}

// awaitDisconnect reports whether the node ends a connection that has no subscription.
func (r *run) awaitDisconnect(c *load.Conn) bool {
	ctx, cancel := context.WithTimeout(r.t.Context(), load.Timeout)
	defer cancel()
	_, _ = c.Await(ctx) // a DISCONNECT, or the end of the connection
	return ctx.Err() == nil
}

func (n *node) connectToService(login load.Login) (*load.Conn, error) {
	login.TLS = nil
	c, _, err := load.Connect(n.IP+":"+servicePort, 5, load.Hello{ID: fmt.Sprint("technician-", n.host), Login: login, Clean: true})
	return c, err
}

// checkListener checks that the service listener of each node follows the last change, and never admits an anonymous client.
func (r *run) checkListener(nodes ...*node) {
	for _, n := range nodes {
		err := errors.Join(r.checkServiceLogin(n, r.login(modestTenants[0], 0), r.listener.admits), r.checkServiceLogin(n, load.Login{}, false))
		if err != nil {
			r.operator.Broken("the service listener of %s: %v", n.Name, err)
		} else {
			r.listener.checks++
		}
	}
}

// checkServiceLogin retries only after "server unavailable", because the node has reported that it is ready.
func (r *run) checkServiceLogin(n *node, login load.Login, wantAdmitted bool) error {
	return testkit.Poll(r.t.Context(), statusTimeout, func() error {
		c, err := n.connectToService(login)
		if err == nil {
			_ = c.Bye() // only the admission counts
		}
		switch {
		case load.IsUnavailable(err):
			return err
		case err != nil && wantAdmitted:
			return testkit.Final(err)
		case err == nil && !wantAdmitted:
			r.admissions.wrong.Add(1)
			return testkit.Final(fmt.Errorf("it has admitted the user %q", login.User))
		}
		return nil
	})
}
