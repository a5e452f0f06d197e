package admin

import (
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestDefaultPasswordIsReportedUntilItIsChanged(t *testing.T) {
	c := newCluster(t, "a@x")
	testkit.Must(t, c.CreateUser(t.Context(), NewUser{Name: adminUser, Password: defaultPassword}))
	if !c.DefaultPassword() {
		t.Error("the default password is not reported")
	}
	testkit.Must(t, c.ChangePassword(t.Context(), adminUser, PasswordPair{OldPwd: new(defaultPassword), NewPwd: new("a better one")}))
	if c.DefaultPassword() {
		t.Error("the default password is still reported after it was changed")
	}
}
