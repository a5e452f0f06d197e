//go:build integration

package authldap

import (
	"bytes"
	"crypto/sha1"
	"encoding/base64"
	"fmt"
	"io"
	"net"
	"sync/atomic"
	"testing"

	"github.com/go-ldap/ldap/v3"

	"github.com/lacewing-mqtt/lacewing/internal/servertest"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/authtest"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/backend"
)

// ruleSpoiler forwards requests to the server. While it is on, it damages the DN of each search for topics, so that the
// server answers only those with an error.
type ruleSpoiler struct {
	io.Writer
	on *atomic.Bool
}

func (s ruleSpoiler) Write(request []byte) (int, error) {
	if s.on.Load() && bytes.Contains(request, []byte(publishAttribute)) {
		request = bytes.Replace(request, []byte("uid="), []byte("uid "), 1)
	}
	return s.Writer.Write(request)
}

// serveRuleSpoiler returns the address of a proxy that passes requests through a ruleSpoiler.
func serveRuleSpoiler(t *testing.T, server string, on *atomic.Bool) string {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	testkit.Must(t, err)
	t.Cleanup(func() { _ = l.Close() })
	go func() {
		for {
			in, err := l.Accept()
			if err != nil {
				return
			}
			out, err := net.Dial("tcp", server)
			if err != nil {
				_ = in.Close()
				continue
			}
			go func() { _, _ = io.Copy(in, out); _ = in.Close() }()
			go func() { _, _ = io.Copy(ruleSpoiler{out, on}, in); _ = out.Close() }()
		}
	}()
	return l.Addr().String()
}

func TestFailsClosed(t *testing.T) {
	const container, noSuperusers = "ou=device,dc=emqx,dc=io", "the plugin has no superusers"
	d := start(t)
	admin := d.admin(t)
	var spoilRules atomic.Bool
	address := serveRuleSpoiler(t, d.clear, &spoilRules)
	add := func(t *testing.T, u authtest.User) {
		sum := sha1.Sum([]byte(u.Password))
		r := ldap.NewAddRequest("uid="+ldap.EscapeDN(u.Name)+","+container, nil)
		r.Attribute("objectClass", []string{"mqttDevice", "mqttUser", "mqttSecurity"})
		r.Attribute("uid", []string{u.Name})
		r.Attribute("userPassword", []string{"{SHA}" + base64.StdEncoding.EncodeToString(sum[:])})
		r.Attribute(pubsubAttribute, u.Topics)
		testkit.Must(t, admin.Add(r))
	}
	set := func(attribute string, values ...string) func(*testing.T) {
		return func(t *testing.T) {
			r := ldap.NewModifyRequest("uid=ann,"+container, nil)
			r.Replace(attribute, values)
			testkit.Must(t, admin.Modify(r))
		}
	}
	tooMany := []string{"#"}
	for i := range backend.MaxRules {
		tooMany = append(tooMany, fmt.Sprint("t/", i))
	}
	authtest.Run(t, authtest.Plugin{
		Descriptor: Descriptor(),
		FailOpen:   "auth.ldap.acl_fail_open=true",
		Setup: func(t *testing.T, users []authtest.User) authtest.Backend {
			spoilRules.Store(false)
			old, err := admin.Search(ldap.NewSearchRequest(container, ldap.ScopeSingleLevel, ldap.NeverDerefAliases, 0, 0, false, "(uid=*)", []string{"1.1"}, nil))
			testkit.Must(t, err)
			for _, entry := range old.Entries {
				testkit.Must(t, admin.Del(ldap.NewDelRequest(entry.DN, nil)))
			}
			for _, u := range users {
				add(t, u)
			}
			line := servertest.NewLine(t, address)
			return authtest.Backend{Settings: []string{"auth.ldap.servers=" + line.Addr, "auth.ldap.acl_nomatch=deny"}, Stop: func() { line.Cut(true) }}
		},
		Faults: []authtest.Fault{
			{Case: authtest.LoginError, Name: "broker may not bind", Probe: plugins.Rejected, Settings: []string{"auth.ldap.bind_password=hunter2"}},
			{Case: authtest.LoginError, Name: "container is missing", Probe: plugins.Failed, Settings: []string{"auth.ldap.device_dn=ou=typo,dc=emqx,dc=io"}},
			{Case: authtest.LoginError, Name: "base of the filter is missing", Settings: []string{"auth.ldap.device_dn=dc=typo", "auth.ldap.filter=(uid=%u)"}},
			{
				Case: authtest.LoginError, Name: "two entries match", Settings: []string{"auth.ldap.filter=(uid=%u*)"},
				Apply: func(t *testing.T) { add(t, authtest.User{Name: "anna", Password: "wrong", Topics: []string{"#"}}) },
			},
			{Case: authtest.RulesError, Name: "search fails", Apply: func(*testing.T) { spoilRules.Store(true) }},
			{Case: authtest.MalformedLogin, Name: "no password", Apply: set("userPassword")},
			{Case: authtest.MalformedLogin, Name: "unusable values", Apply: set("userPassword", "{SSHA}", "{NONE}wrong", "wrong")},
			{Case: authtest.MalformedRule, Name: "invalid filter", Apply: set(pubsubAttribute, "#/x")},
			{Case: authtest.TooManyRules, Name: "values", Apply: set(pubsubAttribute, tooMany...)},
			{Case: authtest.UnknownPlaceholder, Name: "filter", Settings: []string{"auth.ldap.filter=(uid=${nonsense})"}},
			{Case: authtest.UnknownPlaceholder, Name: "quoted", Settings: []string{"auth.ldap.filter=(uid='%u')"}, Mention: "remove the quotes"},
			{Case: authtest.UnknownPlaceholder, Name: "device_dn", Settings: []string{"auth.ldap.device_dn=ou=${nonsense},dc=emqx,dc=io"}},
			{Case: authtest.UnknownPlaceholder, Name: "auth_dn", Settings: []string{"auth.ldap.auth_dn=cn=${nonsense},dc=emqx,dc=io"}},
			{Case: authtest.UnknownPlaceholder, Name: "bind_dn", Settings: []string{"auth.ldap.bind_dn=uid=%u," + container}, Mention: "%u"},
		},
		NotApplicable: map[authtest.Case]string{
			authtest.Superuser: noSuperusers, authtest.SuperuserError: noSuperusers, authtest.MalformedSuperuser: noSuperusers,
		},
	})
}
