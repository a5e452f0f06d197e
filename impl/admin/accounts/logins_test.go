package accounts

import (
	"context"
	"fmt"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/admin/admintest"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

func TestKnownLogins(t *testing.T) {
	c := New(admintest.New(t, "a@x").Cluster)
	ctx := admin.WithOrigin(context.Background(), netip.MustParseAddr("192.0.2.1"))
	if err := c.CreateUser(ctx, NewUser{Name: "u", Password: "right"}); err != nil {
		t.Fatal(err)
	}
	known := func(password string) bool { return c.KnownUser(ctx, "u", password) }
	if known("right") {
		t.Error("known before the first login")
	}
	if err := c.CheckUser(ctx, "u", "right"); err != nil || !known("right") || known("wrong") {
		t.Errorf("after a login: %v, known %v", err, known("right"))
	}
	if err := c.CheckUser(ctx, "u", "wrong"); admin.KindOf(err) != admin.LoginWrong || known("wrong") {
		t.Errorf("a wrong password: %v", err)
	}
	str := func(s string) *string { return &s }
	if err := c.ChangePassword(ctx, "u", PasswordPair{OldPwd: str("right"), NewPwd: str("new")}); err != nil {
		t.Fatal(err)
	}
	if known("right") {
		t.Error("the old password is still known")
	}
	if err := c.CheckUser(ctx, "u", "new"); err != nil || !known("new") {
		t.Errorf("the new password: %v", err)
	}
	if err := c.CreateUser(ctx, NewUser{Name: "another admin", Password: "right"}); err != nil {
		t.Fatal(err)
	}
	if err := c.DeleteUser(ctx, "u"); err != nil {
		t.Fatal(err)
	}
	if known("new") {
		t.Error("a deleted user is still known")
	}
	secret, err := c.CreateApp(ctx, App{ID: "app", Status: true})
	if err != nil {
		t.Fatal(err)
	}
	if c.KnownApp("app", secret) || !c.CheckApp("app", secret) || !c.KnownApp("app", secret) || c.CheckApp("app", "x") || c.KnownApp("app", "x") {
		t.Error("applications are not remembered as they should be")
	}
	off := false
	if err := c.UpdateApp(ctx, AppChange{ID: "app", Status: &off}); err != nil || c.KnownApp("app", secret) {
		t.Errorf("a locked application is still known: %v", err)
	}
	if err := c.UpdateApp(ctx, AppChange{ID: "app", Name: new("renamed")}); err != nil || c.CheckApp("app", secret) {
		t.Errorf("a change of name has let a locked application in again: %v", err)
	}
	// The table is bounded.
	for i := range maxCachedLogins + 10 {
		c.logins.remember(c.logins.mac("x", fmt.Sprint(i)), "h")
	}
	if n := len(c.logins.right); n > maxCachedLogins {
		t.Errorf("%d pairs are remembered, want at most %d", n, maxCachedLogins)
	}
}

func TestLoginsWaitForTheirTurn(t *testing.T) {
	c := New(admintest.New(t, "a@x").Cluster)
	if err := c.CreateUser(context.Background(), NewUser{Name: "u", Password: "right"}); err != nil {
		t.Fatal(err)
	}
	for range cap(c.logins.slots) { // all turns are taken
		c.logins.slots <- struct{}{}
	}
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Millisecond)
	defer cancel()
	if err := c.CheckUser(ctx, "u", "right"); admin.KindOf(err) != admin.LoginLimited {
		t.Errorf("without a turn: %v", err)
	}
}

func TestDefaultPasswordIsReportedUntilItIsChanged(t *testing.T) {
	c := New(admintest.New(t, "a@x").Cluster)
	testkit.Must(t, c.CreateUser(t.Context(), NewUser{Name: adminUser, Password: defaultPassword}))
	if !c.DefaultPassword() {
		t.Error("the default password is not reported")
	}
	testkit.Must(t, c.ChangePassword(t.Context(), adminUser, PasswordPair{OldPwd: new(defaultPassword), NewPwd: new("a better one")}))
	if c.DefaultPassword() {
		t.Error("the default password is still reported after it was changed")
	}
}

func TestWaitingLoginsUseTheCache(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		l := newLogins()
		u := raftstore.User{Name: "u", Hash: "invalid"} // so only the cache can accept a password
		for range cap(l.slots) {
			l.slots <- struct{}{}
		}
		for password, want := range map[string]bool{"right": true, "wrong": false} {
			go func() {
				if got, err := l.check(t.Context(), u, password); got != want || err != nil {
					t.Errorf("password %q: got %v (%v), want %v", password, got, err, want)
				}
			}()
		}
		synctest.Wait()
		l.remember(l.mac(u.Name, "right"), u.Hash)
		<-l.slots
		synctest.Wait()
	})
}

func TestUnchosenPasswordIsOnlyLocalAfterARename(t *testing.T) {
	c := New(admintest.New(t, "a@x").Cluster)
	for name, password := range map[string]string{"root": defaultPassword, "eve": "file:///run/secrets/admin"} {
		testkit.Must(t, c.CreateUser(t.Context(), NewUser{Name: name, Password: password, Tags: InitialUserTags}))
		if err := c.CheckUser(t.Context(), name, password); admin.KindOf(err) != admin.LoginLocal {
			t.Errorf("%s from an unknown address: got %v", name, err)
		}
	}
}
