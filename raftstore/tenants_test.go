package raftstore

import (
	"bytes"
	"errors"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestTenants(t *testing.T) {
	s, err := Open(Options{Dir: t.TempDir()})
	testkit.Must(t, err)
	defer s.Close()
	ctx := t.Context()
	wantErr := func(what string, got, want error) {
		t.Helper()
		if !errors.Is(got, want) {
			t.Errorf("%s: got %v, want %v", what, got, want)
		}
	}
	var withNone, withAcme bytes.Buffer
	testkit.Must(t, s.Backup(&withNone))
	testkit.Must(t, s.CreateTenant(ctx, "acme", 0, TenantQuotas{MaxConnections: new(5), MaxStorage: &TenantSize{"1KB", 1024}}))
	testkit.Must(t, s.UpdateTenant(ctx, "acme", TenantQuotas{MaxSessions: new(7), MaxConnections: new(0)}))
	want := Tenant{Name: "acme", MaxSessions: 7, MaxStorage: TenantSize{"1KB", 1024}}
	if got, _ := s.View().Tenant("acme"); got != want || !s.HasOwn() {
		t.Errorf("got %+v, want %+v", got, want)
	}
	testkit.Must(t, s.Backup(&withAcme))
	wantErr("a restore that drops a tenant", s.Restore(&withNone), ErrInvalid)

	for _, who := range []string{"acme:c", "acme-2:c"} {
		testkit.Must(t, s.PutBan(ctx, Ban{As: BanClientID, Who: who}))
	}
	wantErr("the same name", s.CreateTenant(ctx, "acme", 0, TenantQuotas{}), ErrExists)
	wantErr("a prefix in use", s.CreateTenant(ctx, "acme-2", 0, TenantQuotas{}), ErrPrefixInUse)
	wantErr("removing an open tenant", s.RemoveTenant(ctx, "acme"), ErrNotFound)
	testkit.Must(t, s.CloseTenant(ctx, "acme"))
	wantErr("changing a closed tenant", s.UpdateTenant(ctx, "acme", TenantQuotas{}), ErrNotFound)
	testkit.Must(t, s.RemoveTenant(ctx, "acme"))
	if v := s.View(); len(v.Tenants()) > 0 || v.TenantData("acme") != "" || v.TenantData("acme-2") == "" {
		t.Errorf("after the removal: %v, %q and %q", v.Tenants(), v.TenantData("acme"), v.TenantData("acme-2"))
	}

	version := s.View().TenantsVersion()
	testkit.Must(t, s.Restore(&withAcme))
	if got, _ := s.View().Tenant("acme"); got != want || s.View().TenantsVersion() <= version {
		t.Errorf("restored %+v with version %d after %d", got, s.View().TenantsVersion(), version)
	}
}

func TestTenantTraffic(t *testing.T) {
	s, err := Open(Options{Dir: t.TempDir()})
	testkit.Must(t, err)
	defer s.Close()
	ctx := t.Context()
	count := func(run string, messages, want int64) {
		t.Helper()
		testkit.Must(t, s.CountTenantTraffic(ctx, run, map[string]TenantTraffic{"acme": {MessagesIn: messages}, "gone": {Dropped: 1}}))
		if got := s.View().TenantTraffic("acme"); got != (TenantTraffic{MessagesIn: want}) {
			t.Errorf("after %d messages in run %s: got %+v, want %d", messages, run, got, want)
		}
	}
	testkit.Must(t, s.CreateTenant(ctx, "acme", 0, TenantQuotas{}))
	count("a", 5, 5)
	count("a", 5, 5)
	var backup bytes.Buffer
	testkit.Must(t, s.Backup(&backup))
	count("a", 7, 7)
	count("b", 1, 8)
	testkit.Must(t, s.Restore(bytes.NewReader(backup.Bytes())))
	count("b", 2, 9)
	testkit.Must(t, s.CloseTenant(ctx, "acme"))
	testkit.Must(t, s.RemoveTenant(ctx, "acme"))
	count("b", 3, 0)
	testkit.Must(t, s.Restore(&backup))
	count("c", 1, 6)
}
