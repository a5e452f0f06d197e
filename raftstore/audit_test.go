package raftstore

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func auditIDs(s *Store) (ids []string) {
	s.View().WalkAudit("", ":", false, func(e AuditEntry) bool { ids = append(ids, e.ID); return true })
	return ids
}

func TestAuditLogIsBounded(t *testing.T) {
	s := open(t, Options{})
	limit := 10 * AuditEntry{}.Size()
	add := func(prefix string, from, to int, minor bool) {
		var entries []AuditEntry
		for i := from; i < to; i++ {
			entries = append(entries, AuditEntry{ID: fmt.Sprint(prefix, i), Time: int64(i), Result: "ok", Minor: minor})
		}
		testkit.Must(t, s.AppendAudit(t.Context(), entries, limit))
	}
	expect := func(want ...string) {
		t.Helper()
		if got := auditIDs(s); !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	add("c", 1, 3, false)
	add("c", 1, 3, false) // a replay
	add("m", 3, 100, true)
	expect("c1", "c2", "m98", "m99")
	add("c", 100, 107, false)
	testkit.Must(t, s.AppendAudit(t.Context(), []AuditEntry{{ID: "c2", Time: 2, Result: "failed"}}, limit))
	if e, _ := s.View().AuditEntry(AuditKey(2) + "c2"); e.Result != "ok" || auditIDs(s)[0] != "c2" {
		t.Errorf("the oldest entry is %+v of %q, want c2 unchanged", e, auditIDs(s))
	}
	testkit.Must(t, s.ExpireAudit(t.Context(), time.UnixMicro(105)))
	s = reopen(t, s)
	expect("c105", "c106")
}

func TestRestoreKeepsTheAuditLogAndRestoresRoles(t *testing.T) {
	old, s := open(t, Options{}), open(t, Options{})
	testkit.Must(t, old.CreateUserWithRole(t.Context(), "ann", "pw", "", "viewer"))
	testkit.Must(t, old.AppendAudit(t.Context(), []AuditEntry{{ID: "old", Time: 1, Result: "ok"}}, 1<<20))
	testkit.Must(t, s.AppendAudit(t.Context(), []AuditEntry{{ID: "own", Time: 2, Result: "ok"}}, 1<<20))
	var backup bytes.Buffer
	testkit.Must(t, old.Backup(&backup))
	testkit.Must(t, s.Restore(&backup))
	s = reopen(t, s)
	u, _ := s.View().User("ann")
	e, _ := s.View().AuditEntry(AuditKey(1) + "old")
	if got := auditIDs(s); !slices.Equal(got, []string{"old", "own"}) || !e.Restored || e.Seq != 2 || u.Role != "viewer" {
		t.Errorf("got entries %q, %+v and role %q", got, e, u.Role)
	}
}

func TestLastAdminStays(t *testing.T) {
	s := open(t, Options{})
	testkit.Must(t, errors.Join(s.CreateUser(t.Context(), "a", "pw", ""), s.CreateUser(t.Context(), "b", "pw", ""), s.SetUserRole(t.Context(), "a", "viewer", nil)))
	for _, err := range []error{s.SetUserRole(t.Context(), "b", "operator", nil), s.DeleteUser(t.Context(), "b")} {
		if !errors.Is(err, ErrLastAdmin) {
			t.Errorf("got %v, want ErrLastAdmin", err)
		}
	}
}
