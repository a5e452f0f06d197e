//go:build linux && integration

package fleet

import (
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/load"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// admissionLog counts the attempts of clients that no node may admit.
type admissionLog struct {
	attempts, denied, wrong atomic.Int64

	enrolled int      // only the goroutine of the test uses it
	deleted  sync.Map // the logins, by username
}

func (l *admissionLog) String() string {
	return fmt.Sprintf("%d attempts of deleted and anonymous devices, of which %d were denied and %d admitted", l.attempts.Load(), l.denied.Load(), l.wrong.Load())
}

// enrollDevice adds a user and logs in on each node, so that each has the login in its cache.
func (r *run) enrollDevice() load.Login {
	r.admissions.enrolled++
	login := r.login(modestTenants[0], devicesPerTenant()+r.admissions.enrolled)
	testkit.Must(r.t, r.nodes[0].ctl("users", "add", login.User, login.Password))
	for _, n := range r.nodes {
		testkit.Must(r.t, r.awaitAdmission(n, login).Bye())
	}
	return login
}

func (r *run) awaitAdmission(n *node, login load.Login) (c *load.Conn) {
	testkit.Must(r.t, testkit.Poll(r.t.Context(), recoveryTimeout, func() (err error) {
		c, _, err = load.Connect(r.direct[n.host], 5, load.Hello{ID: fmt.Sprint("doomed-", r.admissions.enrolled), Login: login, Clean: true})
		return err
	}))
	return c
}

// deleteDevice deletes the user of a connected device, which must be disconnected. The device keeps trying from then on.
func (r *run) deleteDevice(login load.Login) {
	c := r.awaitAdmission(r.nodes[0], login)
	defer c.Close()
	testkit.Must(r.t, r.nodes[0].ctl("users", "delete", login.User))
	r.admissions.deleted.Store(login.User, login)
	r.logf("%s is deleted", login.User)
	if !r.awaitDisconnect(c) {
		r.admissions.wrong.Add(1)
		r.operator.Broken("%s is still connected after its deletion", login.User)
	}
}

// startDeletedDevices makes the deleted devices and an anonymous one try each node until the load ends. They bypass the health
// checks of the load balancer, so they also reach a node that is empty, joining or retired.
func (r *run) startDeletedDevices() {
	r.admissions.deleted.Store("", load.Login{TLS: r.tls})
	for _, n := range r.members(r.spare) {
		r.every(time.Second, func() {
			for _, login := range r.admissions.deleted.Range {
				r.expectRefusal(n, login.(load.Login))
			}
		})
	}
}

// expectRefusal makes one attempt to connect to n, which must fail.
func (r *run) expectRefusal(n *node, login load.Login) {
	if !n.IsResponsive() {
		return
	}
	r.admissions.attempts.Add(1)
	switch c, _, err := load.Connect(r.direct[n.host], 5, load.Hello{ID: fmt.Sprint("unwanted-", n.host), Login: login, Clean: true}); {
	case err == nil:
		r.admissions.wrong.Add(1)
		r.operator.Broken("%s has admitted the user %q", n.Name, login.User)
		_ = c.Close() // the admission has been reported
	case load.IsDenied(err):
		r.admissions.denied.Add(1)
	}
}
