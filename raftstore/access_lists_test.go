package raftstore

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/raftstore/internal/tree"
)

// listOf returns a list that allows publishing to the given topics.
func listOf(username string, topics ...string) *AccessList {
	l := &AccessList{Username: username}
	for _, topic := range topics {
		l.Rules = append(l.Rules, AccessRule{Permission: "allow", Action: "publish", Topic: topic})
	}
	return l
}

func describeLists(v View) (text string) {
	v.EachAccessList(0, func(l *AccessList) bool {
		text += l.Username + ":"
		for _, r := range l.Rules {
			text += r.Topic
		}
		text += " "
		return true
	})
	return strings.TrimSpace(text)
}

func TestEditAccessLists(t *testing.T) {
	s := open(t, Options{Limits: Limits{Credentials: 3}})
	full := listOf("ann", slices.Repeat([]string{"z"}, MaxListRules)...)
	for i, c := range []struct {
		edit  ListEdit
		lists []*AccessList
		err   error
		want  string
	}{
		{CreateLists, []*AccessList{listOf("ann", "a"), listOf(AllClients, "x")}, nil, "ann:a"},
		{CreateLists, []*AccessList{listOf("bob", "b"), listOf("ann", "c")}, ErrExists, "ann:a"},
		{ReplaceLists, []*AccessList{listOf("Bob", "b"), listOf("ann", "c", "d")}, nil, "Bob:b ann:cd"},
		{ReplaceLists, []*AccessList{listOf("eve")}, ErrLimit, "Bob:b ann:cd"},
		{ReplaceLists, []*AccessList{listOf("ann", "\xff")}, ErrInvalid, "Bob:b ann:cd"},
		{PrependRules, []*AccessList{listOf("ann", "d"), listOf("ann", "e")}, nil, "Bob:b ann:edc"},
		{PrependRules, []*AccessList{full}, ErrLimit, "Bob:b ann:edc"},
		{RemoveTopics, []*AccessList{listOf("ann", "d"), listOf("Bob", "b"), listOf("eve", "x")}, nil, "ann:ec"},
		{DeleteLists, []*AccessList{listOf("ann"), listOf("Bob")}, ErrNotFound, "ann:ec"},
		{DeleteAllLists, nil, nil, ""},
	} {
		if err := s.EditAccessLists(t.Context(), c.edit, c.lists...); !errors.Is(err, c.err) || describeLists(s.View()) != c.want {
			t.Fatalf("edit %d: got %v and %q, want %v and %q", i, err, describeLists(s.View()), c.err, c.want)
		}
	}
}

func TestListsAndSuperusersAreStored(t *testing.T) {
	s := open(t, Options{})
	c, err := NewCredential("auth_username", "ann", "sha256", "first")
	testkit.Must(t, err)
	testkit.Must(t, s.PutDeviceUser(t.Context(), c, IfAbsent, ""))
	c.Superuser = true
	testkit.Must(t, s.PutDeviceUser(t.Context(), c, IfPresent, ""))
	c.Superuser = false
	testkit.Must(t, s.PutCredential(t.Context(), c, IfPresent)) // a new password keeps the flag
	testkit.Must(t, s.EditAccessLists(t.Context(), ReplaceLists, listOf("Ann", "a", "b")))
	var backup bytes.Buffer
	testkit.Must(t, s.Backup(&backup))
	restored := open(t, Options{})
	testkit.Must(t, restored.Restore(&backup))
	for _, s := range []*Store{reopen(t, s), reopen(t, restored)} {
		v := s.View()
		stored, _ := v.Credential("auth_username", "ann")
		if !stored.Superuser || describeLists(v) != "Ann:ab" || len(v.AccessListsFolded("ANN")) != 1 || v.AccessListsChanged() == 0 {
			t.Errorf("got superuser %t and lists %q", stored.Superuser, describeLists(v))
		}
		testkit.Must(t, s.DeleteCredential(t.Context(), "auth_username", "ann"))
		if got := s.View().Demotions(); got != 1 {
			t.Errorf("got %d demotions, want 1", got)
		}
	}
}

func TestTreeDiff(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	var now tree.Map[int]
	for i := range 20000 {
		now = tree.Put(now, fmt.Sprint(i), 0)
	}
	for round := range 300 {
		before, touched, edits := now, map[string]bool{}, 1+random.IntN(5)
		for range edits {
			key := fmt.Sprint(random.IntN(25000))
			touched[key] = true
			if random.IntN(2) == 0 {
				now = tree.Put(now, key, round+1)
			} else {
				now = tree.Delete(now, key)
			}
		}
		want := slices.DeleteFunc(slices.Sorted(maps.Keys(touched)), func(key string) bool {
			a, inA := tree.Get(before, key)
			b, inB := tree.Get(now, key)
			return a == b && inA == inB
		})
		var got []string
		compared := 0
		tree.Diff(now, before, func(a, b int) bool { compared++; return a == b }, func(key string) { got = append(got, key) })
		if !slices.Equal(got, want) || compared > 100*edits {
			t.Fatalf("round %d: got %q after %d comparisons, want %q", round, got, compared, want)
		}
	}
}
