package raftstore

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/raftstore/internal/tree"
)

// A recordCase writes and finds one record of a kind, and says what must happen to it.
type recordCase struct {
	put func(*Store) error
	has func(*Store) bool

	isRestored, survivesRestore, blocksJoin, isLeased bool
}

func putClusterState(ctx context.Context, s *Store, plugin string) error {
	return s.do(ctx, cmdPluginState, pluginState{Cluster, plugin, true, s.limits.Plugins + 1})
}

func hasClusterState(s *Store, plugin string) bool {
	_, exists := tree.Get(s.View().s.states, pairKey(Cluster, plugin))
	return exists
}

func listRecordCases(t *testing.T) map[string]recordCase {
	ctx := t.Context()
	later := time.Now().Add(time.Hour)
	return map[string]recordCase{
		"$lock": {
			put: func(s *Store) error { _, err := s.TakeLock(ctx, Lock{Name: "a", ID: "1", Expires: later}); return err },
			has: func(s *Store) bool { return s.View().Lock("a").ID == "1" }, survivesRestore: true,
		},
		"$logout": {
			put: func(s *Store) error { return s.PutLogout(ctx, "ann", "1", later) },
			has: func(s *Store) bool { return s.View().LoggedOut("ann", "1") }, isRestored: true, survivesRestore: true, isLeased: true,
		},
		"$secret": {
			put: func(s *Store) error { return s.PutClusterSecret(ctx, "a", nil, []byte("x")) },
			has: func(s *Store) bool { v, _ := s.View().ClusterSecret("a"); return string(v) == "x" }, isRestored: true, survivesRestore: true,
		},
		"$clients": {
			put: func(s *Store) error { return s.PutClientList(ctx, Home{ID: "h"}, nil) },
			has: func(s *Store) bool { return s.View().s.countCredentials(clientListKind) > 0 }, survivesRestore: true,
		},
		"$import": {
			put: func(s *Store) error { return s.AddReceipts(ctx, nil) },
			has: func(s *Store) bool { return s.View().s.hasImports() }, isRestored: true, blocksJoin: true,
		},
		"/$upgraded": {
			put: func(s *Store) error { return putClusterState(ctx, s, upgradedName) },
			has: func(s *Store) bool { return hasClusterState(s, upgradedName) }, isRestored: true,
		},
		"/$replicates": {
			put: func(s *Store) error { return putClusterState(ctx, s, replicatesName) },
			has: func(s *Store) bool { return hasClusterState(s, replicatesName) }, isRestored: true,
		},
		"/$restoring": {
			put: func(s *Store) error { return s.EndRestore(ctx) },
			has: func(s *Store) bool { return s.View().HasBegunRestore() }, survivesRestore: true,
		},
		"$acl_file": {
			put: func(s *Store) error { return s.SetUsesACLFile(ctx, s.NodeID(), "old", true) },
			has: func(s *Store) bool { return s.View().UsesACLFile(s.NodeID(), "new") }, isRestored: true,
		},
		"*/$inherited": {
			put: func(s *Store) error { return s.InheritPlugin(ctx, s.NodeID(), "p") },
			has: func(s *Store) bool { return s.View().IsPluginInherited(s.NodeID(), "p") }, isRestored: true,
		},
		"/$import": {
			put: func(s *Store) error { return s.PutSetup(ctx, Setup{Files: map[string][]byte{"k": []byte("x")}}) },
			has: func(s *Store) bool { u, _ := s.Setup(); return string(u.Files["k"]) == "x" }, isRestored: true, blocksJoin: true,
		},
		"/load": {
			put: func(s *Store) error { return s.PutPluginLoad(ctx, "p") },
			has: func(s *Store) bool { return slices.Contains(s.View().PluginLoads(), "p") }, isRestored: true, blocksJoin: true,
		},
		"*/$file": {
			put: func(s *Store) error {
				return s.do(ctx, cmdPluginConfig, pluginConfig{s.NodeID(), "p", []Pair{{FromFile, "k"}}, nil, 9})
			},
			has: func(s *Store) bool { return len(s.View().PluginConfigs(s.NodeID())["p"]) == 1 }, isRestored: true, blocksJoin: true,
		},
		"$settings": {
			put: func(s *Store) error {
				intent, err := json.Marshal([]settingStep{{Set: &setConfig{s.NodeID(), "k", "v", 9}}})
				return errors.Join(err, s.SetConfig(ctx, intentScope, intentKey, string(intent)))
			},
			has: func(s *Store) bool { return s.View().Settings(s.NodeID())[s.NodeID()].Values["k"] == "v" }, isRestored: true, blocksJoin: true,
		},
		"connectors": {
			put: func(s *Store) error { return s.SetConfig(ctx, ConnectorScope, "k", "v") },
			has: func(s *Store) bool { return len(s.View().Config(ConnectorScope)) == 1 }, isRestored: true, blocksJoin: true,
		},
	}
}

func TestRecordKinds(t *testing.T) {
	cases := listRecordCases(t)
	if len(cases) != len(recordKinds) {
		t.Errorf("%d kinds are declared, and %d are tested", len(recordKinds), len(cases))
	}
	for _, k := range recordKinds {
		name := strings.TrimSuffix(k.scope+"/"+k.key+k.pair, "/")
		t.Run(name, func(t *testing.T) {
			c, isListed := cases[name]
			if !isListed {
				t.Fatal("the kind has no test case")
			}
			check := func(what string, got, want bool) {
				if got != want {
					t.Errorf("%s: got %t, want %t", what, got, want)
				}
			}
			s := open(t, Options{Dir: t.TempDir()})
			other := open(t, Options{Dir: t.TempDir()})
			var with, without bytes.Buffer
			testkit.Must(t, s.Backup(&without))
			pending := s.run.Load().lease.pending.Load()
			testkit.Must(t, c.put(s))
			check("waits for leases", s.run.Load().lease.pending.Load() != pending, c.isLeased)
			check("blocks a join", s.HasOwn(), c.blocksJoin)
			testkit.Must(t, s.Backup(&with))
			testkit.Must(t, other.Restore(&with))
			check("comes with a backup", c.has(other), c.isRestored)
			testkit.Must(t, s.Restore(&without))
			check("survives a restore", c.has(s), c.survivesRestore)
			testkit.Must(t, errors.Join(s.Forget(false), other.Forget(false)))
			check("survives a join", c.has(s) || c.has(other), false)
		})
	}
}
